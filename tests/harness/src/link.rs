//! A primary and a standby, with helpers to inspect their link.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_pair::Side;

use crate::client::Client;
use crate::compare::{Difference, await_until, dump, dump_standby};
use crate::daemon::{Daemon, Output, run_command};
use crate::etcd::{Cluster, ClusterOptions};
use crate::exact::{WAIT_TIMEOUT, is_synchronized};
use crate::toxiproxy::Toxiproxy;

/// The flag with which Jobs, CronJobs and the objects of Cluster API and Argo CD are live on the standby.
pub const LIVE_OBJECTS: &str = concat!("--profiles-file=", env!("CARGO_MANIFEST_DIR"), "/src/live.yaml");

/// The flags with which the standby's controllers act on the copies.
pub const ACTING: [&str; 3] = [LIVE_OBJECTS, "--run-namespace=*", "--run-controller=*/*"];

/// The key range of Kubernetes.
pub fn registry() -> KeyRange {
    KeyRange::prefix(b"/registry/")
}

/// Two etcd clusters and the state keys of their default link.
#[derive(Debug)]
pub struct Link {
    pub primary: Cluster,
    pub standby: Cluster,
    pub keys: StateKeys,
}

impl Link {
    /// Starts both clusters.
    pub async fn start(primary: ClusterOptions, standby: ClusterOptions) -> Result<Link> {
        let (primary, standby) = tokio::try_join!(Cluster::start(primary), Cluster::start(standby))?;
        Ok(Link { primary, standby, keys: StateKeys::new("default") })
    }

    /// The flags for both clusters, followed by `more`.
    pub fn flags(&self, more: &[&str]) -> Vec<String> {
        let mut flags = self.primary.flags(Side::Primary);
        flags.extend(self.standby.flags(Side::Standby));
        flags.extend(more.iter().map(|&flag| flag.to_owned()));
        flags
    }

    /// Like [`Link::flags`], but connects to the given sides through proxies.
    pub fn flags_over(&self, proxies: &[(Side, &Toxiproxy)], more: &[&str]) -> Vec<String> {
        let mut flags = self.flags(more);
        for (side, proxy) in proxies {
            flags.retain(|flag| !flag.starts_with(&format!("--{side}-endpoints=")));
            flags.push(format!("--{side}-endpoints=http://127.0.0.1:{}", proxy.port()));
        }
        flags
    }

    /// Starts a daemon for the link.
    pub fn daemon(&self, more: &[&str]) -> Result<Daemon> {
        Daemon::start(&self.flags(more), &[])
    }

    /// Runs a command with the link's flags, and waits for it to exit.
    pub async fn run(&self, command: &str, more: &[&str]) -> Result<Output> {
        let mut args = vec![command.to_owned()];
        args.extend(self.flags(more));
        run_command(&args).await
    }

    /// Starts a monitor of the link.
    pub fn monitor(&self, more: &[&str]) -> Result<Daemon> {
        Daemon::start_monitor("127.0.0.1", &self.flags(more), &[])
    }

    /// Runs a monitor until it has stored a new check result.
    pub async fn record_check_result(&self, more: &[&str]) -> Result<()> {
        let before = self.standby.get(&self.keys.verdict).await?;
        let monitor = self.monitor(more)?;
        await_until("a new verdict is on record", WAIT_TIMEOUT, || async {
            Ok((self.standby.get(&self.keys.verdict).await? == before).then(|| monitor.tail()))
        })
        .await
    }

    /// The current checkpoint, if one was written.
    pub async fn checkpoint(&self) -> Result<Option<Checkpoint>> {
        let found = self.standby.get(&self.keys.checkpoint).await?;
        Ok(found.map(|kv| Checkpoint::decode(&kv.value)).transpose()?)
    }

    /// Compares the standby with the primary's keys in scope. Requires that writes have stopped.
    pub async fn difference(&self) -> Result<Difference> {
        let scope = Scope::new(&ScopeConfig::default())?;
        let primary = self.primary.client();
        let standby = self.standby.client();
        let range = registry();
        let (mut expected, mut actual) =
            tokio::try_join!(dump(&primary, &range, 0), dump_standby(&standby, &self.keys, 0))?;
        expected.retain(|_, kv| is_synchronized(&scope, kv));
        actual.retain(|_, kv| is_synchronized(&scope, kv));
        Ok(Difference::between(&expected, &actual))
    }

    /// Waits until the checkpoint reaches the primary's current revision. Requires that writes have stopped.
    pub async fn await_caught_up(&self, timeout: Duration) -> Result<()> {
        let head = self.primary.revision().await?;
        await_until("the checkpoint reaches the primary", timeout, || async {
            let Some(checkpoint) = self.checkpoint().await? else { return Ok(Some("no checkpoint".to_owned())) };
            // A non-zero offset means that a revision is only partly applied.
            let reached = checkpoint.phase == Phase::Streaming
                && (checkpoint.revision, checkpoint.offset) == (PrimaryRevision(head), 0);
            let phase = checkpoint.phase.name();
            let at = checkpoint.revision;
            Ok((!reached).then(|| format!("{phase} at {at} of {head}")))
        })
        .await
    }

    /// Waits until the link has caught up, then fails unless both sides are equal. Requires that writes have stopped.
    pub async fn await_equal(&self, timeout: Duration) -> Result<()> {
        self.await_caught_up(timeout).await?;
        let difference = self.difference().await?;
        if !difference.is_empty() {
            bail!("the record says caught up, but the standby differs:\n{difference}");
        }
        Ok(())
    }

    /// Waits until the leader has recorded a contact with the primary.
    pub async fn await_contact(&self, timeout: Duration) -> Result<()> {
        await_until("a contact with the primary is on record", timeout, || async {
            Ok(self.standby.get(&self.keys.primary_contact).await?.is_none().then(|| "none".to_owned()))
        })
        .await
    }

    /// The synchronized keys and the checkpoint, which must not change while replication is paused.
    pub async fn synchronized_state(&self) -> Result<BTreeMap<Bytes, KeyValue>> {
        let mut all = dump(&self.standby.client(), &registry(), 0).await?;
        for key in [&self.keys.checkpoint, &self.keys.copied] {
            all.extend(self.standby.get(key).await?.map(|kv| (key.clone(), kv)));
        }
        Ok(all)
    }

    /// All changes on the standby since `from`.
    pub async fn standby_history(&self, from: Revision) -> Result<Vec<Event>> {
        history(&self.standby.client(), from).await
    }

    /// The checkpoints in a history, in order, with the revisions that wrote them.
    pub fn checkpoints(&self, history: &[Event]) -> Result<Vec<(Revision, Checkpoint)>> {
        let puts = history.iter().filter_map(|event| match event {
            Event::Put(kv) if kv.key == self.keys.checkpoint => Some(kv),
            _ => None,
        });
        puts.map(|kv| Ok((kv.mod_revision, Checkpoint::decode(&kv.value)?))).collect()
    }

    /// The leader election keys, oldest first. The first belongs to the leader.
    pub async fn candidates(&self) -> Result<Vec<KeyValue>> {
        let found = dump(&self.standby.client(), &KeyRange::prefix(&self.keys.leader_prefix), 0).await?;
        let mut found: Vec<KeyValue> = found.into_values().collect();
        found.sort_by_key(|kv| kv.create_revision);
        Ok(found)
    }
}

/// All changes since `from`. Writes an unrelated key as an end marker.
pub async fn history(client: &Client, from: Revision) -> Result<Vec<Event>> {
    let end = Bytes::from_static(b"end-of-history");
    let mark = Op::Put { key: end.clone(), value: Bytes::new(), lease: 0 };
    let last = client.txn(Txn { success: vec![mark], ..Txn::default() }).await?.revision;
    let everything = KeyRange { start: Bytes::from_static(b"\0"), end: Bytes::new() };
    let mut watch = client.watch(everything, from).await?;
    let mut all = Vec::new();
    loop {
        let next = tokio::time::timeout(Duration::from_secs(30), watch.next()).await;
        for event in next.context("the history does not end")?? {
            if event.revision() >= last {
                return Ok(all);
            }
            if event.key() != &end {
                all.push(event);
            }
        }
    }
}

/// Waits until `/readyz` returns `status` and a body that contains `text`.
pub async fn await_ready(daemon: &Daemon, status: u16, text: &str, timeout: Duration) -> Result<()> {
    await_until(&format!("/readyz is {status} with {text:?}"), timeout, || async {
        let (got, body) = daemon.http("/readyz").await?;
        Ok((got != status || !body.contains(text)).then(|| format!("{got}: {body}")))
    })
    .await
}

/// Rewrites flags as they would be if the two clusters had exchanged their roles since the flags were written.
pub fn reversed_flags(flags: &[String]) -> Vec<String> {
    const COUNTERPARTS: [(&str, &str); 4] = [
        ("--active-cluster-vip=", "--standby-api-server=https://"),
        ("--active-cluster-token-file=", "--standby-api-token-file="),
        ("--dns-from=", "--dns-address="),
        ("--primary-", "--standby-"),
    ];
    let reverse = |flag: &String| {
        let mut replacements = COUNTERPARTS.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]);
        let replaced = replacements.find_map(|(from, to)| Some(format!("{to}{}", flag.strip_prefix(from)?)));
        replaced.unwrap_or_else(|| flag.clone())
    };
    flags.iter().map(reverse).chain(["--follow-roles=true".to_owned()]).collect()
}

/// The text of a configuration file with the same settings as these flags.
pub fn config_text(flags: &[String]) -> String {
    let line = |flag: &String| {
        let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
        format!("{}: {value:?}\n", name.trim_start_matches("--"))
    };
    flags.iter().map(line).collect()
}

/// Generates ConfigMap keys that are in scope.
pub fn config_keys(count: usize) -> Vec<Bytes> {
    (0..count).map(|i| Bytes::from(format!("/registry/configmaps/team-a/settings-{i:04}"))).collect()
}
