//! Two control planes and the link between their etcds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision, printable};
use etcd_sync_core::scope::Scope;
use serde_json::Value;

use super::options::PlaneOptions;
use super::plane::ControlPlane;
use crate::cases::Case;
use crate::compare::{await_until, dump};
use crate::daemon::{Daemon, run_command};
use crate::etcd::ClusterOptions;
use crate::exact::{Keys, WAIT_TIMEOUT, default_scope};
use crate::link::Link;

#[derive(Clone, Debug, Default)]
pub struct PairOptions {
    pub primary_etcd: ClusterOptions,
    pub standby_etcd: ClusterOptions,
    pub primary: PlaneOptions,
    pub standby: PlaneOptions,
}

impl PairOptions {
    /// Default options, but with a different Service CIDR and advertise address for the standby.
    pub fn new() -> PairOptions {
        let standby = PlaneOptions {
            service_cidr: "10.97.0.0/16".to_owned(),
            advertise_address: "192.0.2.2".to_owned(),
            ..PlaneOptions::default()
        };
        PairOptions { standby, ..PairOptions::default() }
    }
}

/// A live primary and a live standby.
#[derive(Debug)]
pub struct KubePair {
    pub primary: Arc<ControlPlane>,
    pub standby: Arc<ControlPlane>,
    pub link: Link,
}

impl KubePair {
    /// Starts both etcds and control planes, but no synchronizer.
    pub async fn start(options: PairOptions) -> Result<KubePair> {
        let link = Link::start(options.primary_etcd, options.standby_etcd).await?;
        let (primary, standby) = tokio::try_join!(
            ControlPlane::start("primary", &link.primary, options.primary),
            ControlPlane::start("standby", &link.standby, options.standby),
        )?;
        let primary = Arc::new(primary);
        let standby = Arc::new(standby);
        Ok(KubePair { primary, standby, link })
    }

    /// Returns a case that has a link of its own, so that its synchronizer starts with a first sync. The objects of
    /// earlier cases stay in both clusters, and their synchronizers must have ended.
    pub fn with_new_link<'a>(&'a self, name: &'static str, work: impl Future<Output = Result<()>> + 'a) -> Case<'a> {
        Case::new(name, async move {
            self.link.standby.etcdctl(&["del", "--prefix", "/etcd-sync/"]).await?;
            work.await
        })
    }

    /// Adds the last lines of all logs to an error.
    pub fn explain<T>(&self, daemon: Option<&Daemon>, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|error| {
            let daemon = daemon.map_or_else(String::new, Daemon::tail);
            anyhow!("{error:#}\n--- etcd-sync ---\n{daemon}\n{}{}", self.primary.tail(), self.standby.tail())
        })
    }

    /// Starts a synchronizer and waits until it is streaming.
    pub async fn sync(&self, more: &[&str]) -> Result<Daemon> {
        let daemon = self.daemon(more)?;
        let done = daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await.map(drop);
        self.explain(None, done)?;
        Ok(daemon)
    }

    /// Starts a synchronizer without waiting.
    pub fn daemon(&self, more: &[&str]) -> Result<Daemon> {
        Daemon::start(&self.flags(more)?, &[])
    }

    /// The flags for both clusters and their encryption, followed by `more`.
    pub fn flags(&self, more: &[&str]) -> Result<Vec<String>> {
        let mut flags = self.link.flags(more);
        if self.primary.options().encryption.is_some() {
            flags.push(format!("--encryption-config={}", self.primary.encryption_file()?.display()));
        }
        Ok(flags)
    }

    /// Waits until the standby has everything the primary has at this moment.
    pub async fn caught_up(&self) -> Result<()> {
        let head = self.link.primary.revision().await?;
        self.link.await_checkpoint_reaches(head, WAIT_TIMEOUT).await
    }

    /// The report of `etcd-sync check`.
    pub async fn check(&self, more: &[&str]) -> Result<Value> {
        let mut args = vec!["check".to_owned()];
        args.extend(self.flags(more)?);
        args.extend(["-o".to_owned(), "json".to_owned(), "--limit=0".to_owned()]);
        let output = run_command(&args).await?;
        serde_json::from_str(&output.stdout).with_context(|| format!("no report: {}", output.stderr))
    }

    /// Waits until `etcd-sync check` finds no missed or surplus keys, and all objects in scope have equal UIDs on both
    /// API servers. Only controllers may write to the primary meanwhile.
    pub async fn await_same(&self, timeout: Duration) -> Result<()> {
        self.await_same_except(timeout, |_| false).await
    }

    /// Like [`KubePair::await_same`], but allows local keys that match `may_be_local`.
    pub async fn await_same_except(&self, timeout: Duration, may_be_local: impl Fn(&str) -> bool) -> Result<()> {
        await_until("both API servers serve the same objects", timeout, || async {
            let report = self.check(&[]).await?;
            let missed = strings(&report["localMissedKeys"]);
            let details = report["details"].as_array().context("a report has details")?.iter();
            // Ignore orphans, which depend on which cluster finishes deleting a namespace first.
            let surplus = details.filter(|one| one["difference"] == "surplus" && one["why"] != "orphan");
            let surplus =
                surplus.filter(|one| one["why"] != "local" || !one["key"].as_str().is_some_and(&may_be_local));
            let surplus: Vec<&Value> = surplus.collect();
            let differences = self.identity_differences(&may_be_local).await?;
            let same = missed.is_empty() && surplus.is_empty() && differences.is_empty();
            Ok((!same).then(|| format!("check: missed {missed:?}, surplus {surplus:?}; served: {differences:?}")))
        })
        .await
    }

    /// Compares the API servers' objects by name and UID. Ignores deferred objects, and standby-only keys that match
    /// `may_be_local`.
    async fn identity_differences(&self, may_be_local: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let scope = default_scope()?;
        let (mut primary, mut standby) =
            tokio::try_join!(self.primary.api().identities(), self.standby.api().identities())?;
        primary.retain(|key, _| scope.in_scope(key.as_bytes()));
        standby.retain(|key, _| scope.in_scope(key.as_bytes()));
        let mut differences = Vec::new();
        for (key, uid) in &primary {
            match standby.get(key) {
                Some(other) if other == uid => {}
                Some(_) => differences.push(format!("{key} has another UID")),
                None if self.link.standby.get(self.link.keys.waiting_entry(key.as_bytes())).await?.is_some() => {}
                None => differences.push(format!("{key} is missed")),
            }
        }
        let surplus = standby.keys().filter(|key| !primary.contains_key(*key) && !may_be_local(key));
        differences.extend(surplus.map(|key| format!("{key} is surplus")));
        Ok(differences)
    }

    /// The standby's keys that are out of scope, with their values.
    pub async fn out_of_scope(&self) -> Result<Keys> {
        let scope = default_scope()?;
        let mut keys = self.standby_keys().await?;
        keys.retain(|key, _| !scope.in_scope(key));
        Ok(keys)
    }

    /// The synchronizer's object writes on the standby since `from`. A write counts as the synchronizer's if the same
    /// revision also changes a key below `/etcd-sync/`.
    pub async fn synchronized(&self, from: Revision) -> Result<Vec<Event>> {
        let history = self.link.standby_history(from).await?;
        let (marks, objects): (Vec<_>, Vec<_>) =
            history.into_iter().partition(|event| event.key().starts_with(b"/etcd-sync/"));
        let sync_revisions: BTreeSet<Revision> = marks.iter().map(Event::revision).collect();
        Ok(objects.into_iter().filter(|event| sync_revisions.contains(&event.revision())).collect())
    }

    /// Everything below the standby's `/registry/`.
    pub async fn standby_keys(&self) -> Result<Keys> {
        dump(&self.link.standby.client(), &KeyRange::prefix(b"/registry/"), 0).await
    }

    /// Waits until nothing in scope was written to the standby for this long.
    pub async fn await_quiet(&self, scope: &Scope, quiet: Duration, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        loop {
            let before = self.in_scope_revisions(scope).await?;
            tokio::time::sleep(quiet).await;
            let after = self.in_scope_revisions(scope).await?;
            if before == after {
                return Ok(());
            }
            let changed = after.iter().filter(|(key, at)| before.get(*key) != Some(at)).map(|(key, _)| printable(key));
            let changed: Vec<String> = changed.take(10).collect();
            ensure!(Instant::now() < deadline, "the standby never becomes quiet; changed last: {changed:?}");
        }
    }

    async fn in_scope_revisions(&self, scope: &Scope) -> Result<BTreeMap<Bytes, Revision>> {
        let mut keys = self.standby_keys().await?;
        keys.retain(|key, _| scope.in_scope(key));
        Ok(keys.into_iter().map(|(key, kv)| (key, kv.mod_revision)).collect())
    }

    /// Fails if the standby's garbage collector deleted anything but pods in these namespaces. Pods are expected,
    /// because they are deleted with a replaced local ReplicaSet.
    pub fn ensure_nothing_collected(&self, namespaces: &[&str]) -> Result<()> {
        let events = self.standby.audit()?;
        let collected_events: Vec<_> = events
            .iter()
            .filter(|event| event.is_collected() && event.resource != "pods")
            .filter(|event| namespaces.contains(&event.namespace.as_str()))
            .map(|event| format!("{} {}/{}", event.resource, event.namespace, event.name))
            .collect();
        if !collected_events.is_empty() {
            bail!(
                "the standby's garbage collector deleted {} objects: {:?}",
                collected_events.len(),
                &collected_events[..collected_events.len().min(10)]
            );
        }
        Ok(())
    }
}

fn strings(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}
