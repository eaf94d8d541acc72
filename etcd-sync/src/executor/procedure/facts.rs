//! Reads the state of the standby that a switch depends on.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use axum::http::Request;
use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::scope::content::{self, Decoded, NAMESPACES, decode};
use etcd_sync_inspect::links::others;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::role::migrate;
use etcd_sync_pair::link::snapshot::read_snapshot;
use etcd_sync_planner::procedure::{Orphans, SwitchRefusal, decide};
use etcd_sync_state::journal::Loss;
use etcd_sync_state::snapshot::ClusterSnapshot;
use serde_json::Value;
use tokio::time::timeout;

use super::Context;
use crate::executor::role::ensure_links_are_readable;
use crate::output::refuse;

/// How long the checkpoint must stay unchanged. A synchronizer may still be writing changes that it received before the
/// primary failed.
const STABLE_FOR: Duration = Duration::from_secs(2);
const STABLE_WAIT_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time limit for finding out which cluster an API server belongs to.
const API_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for the leader to record contact with the primary, which it does every five seconds when idle.
const CONTACT_WAIT: Duration = Duration::from_secs(8);

/// The page size of the search for owners. It is halved if a response is too large.
const PAGE: i64 = 500;

pub async fn record(pair: &Pair) -> Result<ClusterSnapshot> {
    read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")
}

/// Refuses to promote a cluster that is not a standby, or has a link whose state is unknown.
pub async fn check_role(context: &Context<'_>) -> Result<()> {
    let record = context.record().await?;
    let promoted_by = record.promotion.known().map(|promotion| promotion.run);
    let role = record.role();
    if role == Role::Primary && !context.procedure.confirm.dry_run {
        // Migrate before refusing. An earlier release promoted one link at a time, so its replicas may still write on
        // the other links, and the migration stops them.
        migrate(&context.pair.standby).await?;
    }
    decide::check_role(&role, promoted_by.as_deref()).or_else(refuse)?;
    // The command's own checkpoint is reported where it is first needed.
    let others = others(&context.pair.standby, &context.pair.keys).await;
    ensure_links_are_readable(&others.context("the links of this cluster cannot be read")?)
}

/// Refuses a switchover whose "standby" API server belongs to the primary, as in a pod of the primary. The switchover
/// would stop that server. An API server that does not answer is left to the preflight.
pub async fn check_api_server(context: &Context<'_>) -> Result<()> {
    let (Ok(cluster), Some(prefix)) = (&context.standby, context.scope.kubernetes_prefixes().next()) else {
        return Ok(());
    };
    let request = Request::get("/api/v1/namespaces?fieldSelector=metadata.name%3Dkube-system").body(Vec::new())?;
    let Ok(Ok(listed)) = timeout(API_TIMEOUT, cluster.client().request::<Value>(request)).await else { return Ok(()) };
    let key = content::kube_system_key(prefix);
    let is_served_from = async |etcd: &Etcd| {
        let (namespace, _) = timeout(API_TIMEOUT, etcd.get(&key)).await??;
        let header = namespace.and_then(|namespace| content::header(&context.encryption.keyring, &namespace));
        anyhow::Ok(header.is_some_and(|header| listed["items"][0]["metadata"]["uid"] == *header.uid))
    };
    match is_served_from(&context.pair.primary).await {
        Ok(true) => refuse(SwitchRefusal::UsesPrimaryApiServer),
        Ok(false) => Ok(()),
        // The preflight reports a primary that is down.
        Err(_) if is_served_from(&context.pair.standby).await? => Ok(()),
        Err(error) => Err(error.context("cannot check whether the standby's API server belongs to the primary")),
    }
}

/// The standby's final position before a failover.
pub struct FinalPosition {
    pub checkpoint: Checkpoint,
    pub loss: Loss,
    /// The synchronizer still receives from the primary, so the checkpoint may still move.
    pub receiving: bool,
}

/// Waits until the checkpoint stops moving, or until the synchronizer is found to have contact with the primary.
/// `silence` is the time for which the leader is known to have had none.
pub async fn await_final_position(pair: &Pair, silence: impl Fn() -> Duration) -> Result<FinalPosition> {
    let began = Instant::now();
    let (first, mut checkpoint) = record_with_checkpoint(pair).await?;
    let mut record = first.clone();
    let contact = first.primary_contact.clone();
    let mut unchanged_since = Instant::now();
    let mut receiving = false;
    // Detect contact with the primary by a change of the contact record. Its timestamp comes from another host's clock,
    // so its age is unreliable. Without a leader, there is nothing to wait for.
    while !receiving
        && !record.candidates.is_empty()
        && (unchanged_since.elapsed() < STABLE_FOR || began.elapsed().max(silence()) < CONTACT_WAIT)
    {
        pair.wait_for_checkpoint_write(record.revision + 1, Instant::now() + POLL_INTERVAL).await?;
        let at = (checkpoint.revision, checkpoint.offset);
        (record, checkpoint) = record_with_checkpoint(pair).await?;
        if (checkpoint.revision, checkpoint.offset) != at {
            unchanged_since = Instant::now();
        }
        receiving = record.primary_contact != contact || began.elapsed() > STABLE_WAIT_MAX;
    }
    let loss = Loss::new(&checkpoint, record.primary_contact, now_ms());
    Ok(FinalPosition { checkpoint, loss, receiving })
}

pub async fn record_with_checkpoint(pair: &Pair) -> Result<(ClusterSnapshot, Checkpoint)> {
    let record = record(pair).await?;
    let checkpoint = record
        .checkpoint
        .get()?
        .context("this standby was never synchronized. Check --standby-endpoints and --link")?;
    Ok((record, checkpoint))
}

/// Finds the keys that the standby's controllers will delete because their owners are missing, or their owners or
/// namespace are in `deleted`. Also returns the number of values that cannot be decrypted.
pub async fn find_orphans(context: &Context<'_>, deleted: &HashSet<Bytes>) -> Result<(Vec<Box<str>>, u64)> {
    let Context { pair, scope, encryption, .. } = context;
    let mut orphans = Orphans::default();
    let mut unreadable = 0;
    let mut contained = Vec::new();
    let is_contained = |key: &Bytes| {
        let Some((prefix, relative)) = scope.split(key) else { return false };
        let container = namespace_of(relative).map(|name| [prefix.as_bytes(), NAMESPACES.as_bytes(), name].concat());
        container.is_some_and(|container| deleted.contains(&container[..]))
    };
    // Read at one revision, so that owners and dependents are consistent.
    let revision = pair.standby.identity().await.context("the standby cannot be read")?.revision;
    for prefix in scope.kubernetes_prefixes() {
        let mut range = KeyRange::prefix(prefix.as_bytes());
        let mut limit = PAGE;
        loop {
            let request = ReadRange { range: range.clone(), limit, keys_only: false, revision };
            let page = match pair.standby.read(request).await {
                Err(Error::MessageTooLarge { .. }) if limit > 1 => {
                    limit /= 2;
                    continue;
                }
                page => page.context("the standby's objects cannot be read")?,
            };
            encryption.unwrap_keys(&page.kvs).await;
            for kv in &page.kvs {
                if deleted.contains(&kv.key) {
                    continue;
                }
                if is_contained(&kv.key) {
                    contained.extend(scope.in_scope(&kv.key).then(|| printable(&kv.key).into_boxed_str()));
                    continue;
                }
                match decode(&encryption.keyring, kv) {
                    Decoded { header: Some(header), .. } => orphans.add(&printable(&kv.key), &header),
                    Decoded { undecryptable, .. } => unreadable += u64::from(undecryptable),
                }
            }
            let Some(rest) = page.rest(range) else { break };
            range = rest;
        }
    }
    contained.extend(orphans.into_keys());
    contained.sort();
    Ok((contained, unreadable))
}
