//! Reads the state of the standby that a switch depends on.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::http::Request;
use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::scope::content::{self, Decoded, decode};
use etcd_sync_model::damage::Damaged;
use etcd_sync_model::recovery::dependents::Ownership;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::record::links::others;
use serde_json::Value;
use tokio::time::timeout;

use super::Context;
use super::plan::{SwitchRefusal, decide};
use super::role::ensure_links_are_readable;
use crate::output::refuse;
use crate::output::site::Site;

/// The time limit for finding out which cluster an API server belongs to.
const API_TIMEOUT: Duration = Duration::from_secs(5);

/// The page size of the search for owners. It is halved if a response is too large.
const PAGE: i64 = 500;

/// Refuses to promote a cluster that is not a standby, or has a link whose state is unknown.
pub async fn check_role(context: &Context<'_>) -> Result<()> {
    let record = context.record().await?;
    let promoted_by = record.promotion.known().map(|promotion| promotion.run);
    decide::check_role(&record.role(), promoted_by.as_deref()).or_else(refuse)?;
    // The command's own checkpoint is reported where it is first needed.
    let others = others(&context.pair.standby, &context.pair.keys).await;
    ensure_links_are_readable(&others.context("the pairs of this cluster cannot be read")?)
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
        Ok(true) => refuse(SwitchRefusal::UsesPrimaryApiServer {
            primary: Site::primary(context.config),
            standby: Site::standby(context.config),
        }),
        Ok(false) => Ok(()),
        // The preflight reports a primary that is down.
        Err(_) if is_served_from(&context.pair.standby).await? => Ok(()),
        Err(error) => Err(error.context("cannot check whether the standby's API server belongs to the primary")),
    }
}

/// Finds the keys that the standby's controllers will delete because their owners are missing, once the `repaired` keys
/// are back. Also returns the number of values that cannot be decrypted.
pub async fn find_orphans(context: &Context<'_>, repaired: &[Damaged]) -> Result<(Vec<Box<str>>, u64)> {
    let Context { pair, scope, encryption, .. } = context;
    let mut ownership = Ownership::default();
    let mut present = HashSet::new();
    let mut unreadable = 0;
    let mut add = |kv: &KeyValue| match decode(&encryption.keyring, kv) {
        Decoded { header: Some(header), .. } => {
            ownership.add(&kv.key, &header);
            present.insert(header.uid);
        }
        Decoded { undecryptable, .. } => unreadable += u64::from(undecryptable),
    };
    repaired.iter().for_each(|one| add(&one.before));
    let repaired: HashSet<&Bytes> = repaired.iter().map(|one| &one.before.key).collect();
    // Read at one revision, so that owners and dependents are consistent.
    let revision = pair.standby.identity().await.context("the standby cannot be read")?.revision;
    let ranges = Vec::from_iter(scope.kubernetes_prefixes().map(|prefix| KeyRange::prefix(prefix.as_bytes())));
    let mut pages = Scan::objects(&pair.standby, encryption, ranges, PAGE).at(revision);
    while let Some(page) = pages.next().await.context("the standby's objects cannot be read")? {
        page.kvs.iter().filter(|kv| !repaired.contains(&kv.key)).for_each(&mut add);
    }
    Ok((ownership.orphans(&present).iter().map(|orphan| printable(&orphan.key).into()).collect(), unreadable))
}
