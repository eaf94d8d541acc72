//! Reads the facts that decide how the guards change before a session.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::guards::{GuardChange, Hiding};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, NAMESPACES};
use etcd_sync_core::scope::pods::{NamespaceOrigins, PodRules};
use etcd_sync_model::snapshot::ClusterSnapshot;

use super::pods::{is_same_object, may_be_same_object, namespaces};
use super::{Guards, PAGE};
use crate::cluster::read::Scan;

/// A standby, and the primary that its objects are compared with.
pub struct Survey<'a> {
    pub guards: Guards<'a>,
    pub primary: &'a Etcd,
    pub record: &'a ClusterSnapshot,
    /// The ledger of local keys.
    pub local: &'a HashSet<Bytes>,
}

impl Survey<'_> {
    /// Plans the change for these settings. It compares the workloads only if the settings are new to the standby.
    pub async fn plan(&self, settings: &Scope) -> Result<GuardChange, Error> {
        if !settings.has_kubernetes() {
            return Ok(GuardChange::default());
        }
        let checkpoint = self.record.checkpoint.known();
        let recorded = checkpoint.as_ref();
        let wanted = PodRules::wanted(settings, recorded);
        let is_new = recorded.is_none_or(|recorded| {
            !recorded.pods.is_decided || recorded.pods.needs_resync_for(&wanted) || !settings.matches(&recorded.scope)
        });
        let mut scope = self.guards.scope_for(settings, &wanted).await?;
        let mut undecided = Vec::new();
        if is_new {
            let origins = self.origins(&scope, recorded).await?;
            scope = scope.with_origins(origins);
            undecided = self.undecided(&scope, recorded).await?;
        }
        let (hiding, definitions) =
            tokio::try_join!(Box::pin(self.hiding(&scope, recorded)), Box::pin(self.guards.definitions(&scope)))?;
        let rules = PodRules::next(settings, recorded, !hiding.keys.is_empty());
        let is_first_sync = recorded.is_none_or(|recorded| recorded.phase == Phase::FirstSync);
        Ok(GuardChange {
            ends_pods: is_new || is_first_sync || rules.is_restarting,
            rules,
            origins: scope.origins().clone(),
            definitions,
            hiding,
            undecided,
        })
    }

    /// Adds the origins that the record does not have yet.
    async fn origins(&self, scope: &Scope, recorded: Option<&Checkpoint>) -> Result<NamespaceOrigins, Error> {
        let Survey { guards, primary, record, .. } = self;
        let mut origins = scope.origins().clone();
        let policies = guards.exemptions().await?;
        if recorded.is_none() {
            let in_scope = |kv: KeyValue| scope.in_scope(&kv.key).then_some(kv.key);
            let all: Vec<Bytes> =
                Scan::keys(guards.etcd, scope.ranges_below(NAMESPACES), PAGE).filter_map(in_scope).await?;
            let is_shared = primary.exist(all.clone()).await?;
            let own = all.into_iter().zip(is_shared).filter_map(|(key, is_shared)| (!is_shared).then_some(key));
            origins.own = guards.uids(scope, own.collect(), 0).await?;
            // A namespace that an earlier pair has blocked may be a copy from another primary.
            origins.own.retain(|_, uid| policies.is_empty() || policies.iter().any(|policy| policy.has_uid(uid)));
        }
        let workloads = guards.excluded_workloads(scope).await?;
        let is_blocked = |key: &Bytes| {
            let is_own =
                content::namespace_key(scope, key).is_some_and(|key| origins.own.contains_key(&printable(&key)));
            let name = scope.prefix_and_namespace(key).map_or("", |(_, name)| name);
            !is_own && !policies.is_empty() && !policies.iter().any(|policy| policy.has_name(name))
        };
        let (blocked, others): (Vec<_>, Vec<_>) = workloads.into_iter().partition(is_blocked);
        for key in blocked.into_iter().chain(guards.pods(scope).on_both(primary, others, is_same_object).await?) {
            let namespace = content::namespace_key(scope, &key).unwrap_or_default();
            origins.left_behind.insert(printable(&namespace), record.revision);
        }
        Ok(origins)
    }

    /// The names of the namespaces that would be blocked without the operator's consent, although the standby has
    /// workloads of its own there, or an earlier release let them run.
    async fn undecided(&self, scope: &Scope, recorded: Option<&Checkpoint>) -> Result<Vec<String>, Error> {
        let pods = self.guards.pods(scope);
        let (ended, replaced) = tokio::try_join!(
            pods.with_own_pods(recorded.map(|_| self.primary)),
            pods.with_replaced_workloads(self.primary)
        )?;
        let name = |key: &Bytes| scope.object_key(key).map(|namespace| namespace.name.to_owned());
        let mut names: BTreeSet<String> = ended.union(&replaced).filter_map(name).collect();
        if let Some(earlier) = recorded.map(|recorded| &recorded.pods).filter(|rules| !rules.is_decided) {
            for prefix in scope.kubernetes_prefixes() {
                let all = namespaces(self.guards.etcd, prefix).await?;
                names.extend(all.into_iter().filter(|name| earlier.runs(name) && scope.blocks_pods(prefix, name)));
            }
        }
        Ok(names.into_iter().filter(|name| !scope.may_replace_workloads(name)).collect())
    }

    /// Plans the waiting of the copies that are live although they should wait.
    async fn hiding(&self, scope: &Scope, recorded: Option<&Checkpoint>) -> Result<Hiding, Error> {
        let Survey { guards, record, .. } = self;
        // No resync begins while a resource cannot be decrypted.
        if record.paused_kinds.has_unreadable_resource() {
            return Ok(Hiding::default());
        }
        let hidden = self.copies(scope, recorded, guards.may_wait(scope).await?).await?;
        // A program would also miss the objects that the primary creates later.
        let is_restarting = |recorded: &Checkpoint| recorded.pods.is_restarting && recorded.phase != Phase::Streaming;
        let mut served = Vec::new();
        if let Some(known) = recorded.filter(|known| is_restarting(known) || !scope.matches(&known.scope)) {
            let mut found = guards.served_definitions(scope).await?;
            // The standby's programs have always had an empty list from a CRD that is older than the pair.
            let is_copied = |kv: &KeyValue| StandbyRevision(kv.create_revision) > known.base;
            found.retain(|kv| is_restarting(known) || is_copied(kv) || scope.defers_definition(&kv.key));
            served = self.copies(scope, recorded, found).await?;
        }
        guards.plan_hiding(scope, hidden, served).await
    }

    /// Selects the keys of the copies, except those of paused kinds, which no resync moves.
    async fn copies(
        &self,
        scope: &Scope,
        recorded: Option<&Checkpoint>,
        mut found: Vec<KeyValue>,
    ) -> Result<Vec<Bytes>, Error> {
        let Survey { guards, primary, record, local } = self;
        let paused = record.paused_kinds.resources();
        let is_paused =
            |key: &[u8]| scope.object_key(key).is_some_and(|object| paused.contains(&object.resource_name()));
        found.retain(|kv| !local.contains(&kv.key) && (paused.is_empty() || !is_paused(&kv.key)));
        // The ledger lists all local keys that were created up to `seen`, so any other one is a copy.
        let with_ledger =
            recorded.filter(|recorded| recorded.phase != Phase::FirstSync && scope.matches(&recorded.scope));
        let seen = with_ledger.map_or(StandbyRevision::ZERO, |recorded| recorded.seen);
        let (older, newer): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|kv| StandbyRevision(kv.create_revision) <= seen);
        let newer = newer.into_iter().map(|kv| kv.key).collect();
        let copies = guards.pods(scope).on_both(primary, newer, may_be_same_object).await?;
        Ok(older.into_iter().map(|kv| kv.key).chain(copies).collect())
    }
}
