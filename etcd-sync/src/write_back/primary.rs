//! Checks whether the primary has a key, just before a command writes or deletes it on the standby.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_pair::compare::exact::CheckError;

/// The timeout for requests to the primary, which may be permanently lost.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the primary has the key in scope. A key with a lease is never in scope.
pub async fn on_primary(primary: &Etcd, scope: &Scope, key: &Bytes) -> Result<bool, Error> {
    Ok(primary
        .read(ReadRange::single(key.clone(), true, 0))
        .await?
        .kvs
        .iter()
        .any(|kv| scope.decide_kv(kv) == Decision::InScope))
}

/// The reason why keys cannot be looked up on the primary.
#[derive(Debug, thiserror::Error)]
pub enum LookupRefusal {
    #[error(transparent)]
    OtherPrimary(#[from] CheckError),
    #[error(
        "the primary cannot be read ({0}). Check --primary-endpoints. If the primary is permanently lost, pass \
         --without-primary"
    )]
    Unreadable(String),
}

/// Looks up keys on a primary that the operator may have declared lost.
pub struct PrimaryLookup<'a> {
    etcd: &'a Etcd,
    scope: &'a Scope,
    /// Whether to continue if the primary is unreachable.
    may_be_unreachable: bool,
    is_unreachable: AtomicBool,
}

impl<'a> PrimaryLookup<'a> {
    /// Verifies that the primary is the `recorded` cluster. Returns the reason to refuse if it is not, or if it is
    /// required and unreachable.
    pub async fn find(
        etcd: &'a Etcd,
        scope: &'a Scope,
        recorded: ClusterId,
        may_be_unreachable: bool,
    ) -> Result<PrimaryLookup<'a>, LookupRefusal> {
        let primary = PrimaryLookup { etcd, scope, may_be_unreachable, is_unreachable: AtomicBool::new(false) };
        let silence = match tokio::time::timeout(TIMEOUT, etcd.identity()).await {
            Ok(Ok(identity)) => {
                let found = identity.cluster_id;
                return if found == recorded {
                    Ok(primary)
                } else {
                    Err(CheckError::OtherPrimary { recorded: recorded.to_owned(), found }.into())
                };
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {TIMEOUT:?}"),
        };
        if !may_be_unreachable {
            return Err(LookupRefusal::Unreadable(silence));
        }
        primary.mark_unreachable(&silence);
        Ok(primary)
    }

    /// A lookup that finds no key, for a cluster that is itself the primary.
    pub fn none(etcd: &'a Etcd, scope: &'a Scope) -> PrimaryLookup<'a> {
        PrimaryLookup { etcd, scope, may_be_unreachable: true, is_unreachable: AtomicBool::new(true) }
    }

    /// Whether the primary has the key in scope. Always `false` once an optional primary has failed.
    pub async fn has(&self, key: &Bytes) -> Result<bool> {
        if self.is_unreachable.load(Ordering::Relaxed) {
            return Ok(false);
        }
        match on_primary(self.etcd, self.scope, key).await {
            Err(error) if self.may_be_unreachable => {
                self.mark_unreachable(&error.to_string());
                Ok(false)
            }
            found => {
                found.context("a key cannot be read on the primary (pass --without-primary to continue without it)")
            }
        }
    }

    fn mark_unreachable(&self, error: &str) {
        if !self.is_unreachable.swap(true, Ordering::Relaxed) {
            tracing::warn!(error, "the primary does not respond, so keys are restored even if the primary has them");
        }
    }
}
