//! What a replica tells while it writes nothing: it does not lead, replication is paused, or users are served here.

use std::time::Duration;

use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::question::Question;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Phase, StateKeys};
use etcd_sync_store::link::followed::is_followed;
use etcd_sync_store::link::record::Record;
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::Daemon;
use super::condition::ConditionKey;

/// Between two looks at the record.
const PAUSE: Duration = Duration::from_secs(3);

/// Waits until another replica leads and streams, and says so once: operators look for the words in whichever pod they ask first. `holder` is this one.
pub async fn tell(standby: Etcd, keys: StateKeys, holder: String) {
    // A leader that is dead stands in the record until its lease ends: one that lives writes its contact with the primary again and again.
    let mut contact = None;
    loop {
        sleep(PAUSE).await;
        // What cannot be read now is read again.
        let Ok(record) = Record::read(&standby, &keys).await else { continue };
        let (Some(leader), Ok(Some(checkpoint))) = (record.candidates.first(), record.checkpoint()) else { continue };
        let found = record.primary_contact.as_ref().map(|contact| contact.at_ms);
        let lives = found != *contact.get_or_insert(found);
        let goes_on = lives
            && leader.holder != holder
            && Role::of_key(record.role.as_ref()) == Role::Standby
            && record.condition.is_none();
        if goes_on && checkpoint.phase == Phase::Streaming {
            return info!(leader = leader.holder, checkpoint = checkpoint.revision, "Start Sync update");
        }
    }
}

impl Daemon {
    /// Whether the roles are the other way round: then there is nothing to do here before they change.
    pub(super) async fn is_followed(&self) -> bool {
        is_followed(&self.pair()).await.unwrap_or(false)
    }

    /// Says so once, and writes down that nothing may be copied into this cluster, whatever becomes of the other one.
    pub(super) async fn serve_users(&mut self, fence: &Fence) {
        let mark = Op::Put { key: self.keys.served.clone(), value: Bytes::from_static(b"1"), lease: 0 };
        let unmarked =
            [&self.keys.role, &self.keys.served].map(|key| Compare::CreateRevision { key: key.clone(), revision: 0 });
        let compares = unmarked.into_iter().chain([fence.is_leader()]).collect();
        if let Err(error) = self.standby.txn(Txn { compares, success: vec![mark], failure: vec![] }).await {
            warn!(%error, "cannot record that this cluster serves users; retrying");
        }
        if !self.health.set_serving() {
            info!(
                "this cluster serves users, and the other one is its standby. This synchronizer waits until the roles \
                 change"
            );
        }
    }

    /// Pauses replication and reports the reason, in the log, in `/readyz`, and in the standby for `status`, with what is asked
    /// of the operator.
    pub(super) async fn pause(&mut self, fence: &Fence, label: &'static str, why: &str, question: Option<&Question>) {
        if self.health.snapshot().paused.as_ref().is_none_or(|(_, known)| known != why) {
            error!(reason = label, "paused: {why}");
            if let Some(console) = &self.run.console {
                info!("to see the status, run: {console} etcd-sync status");
            }
            self.recorded = None;
        }
        if self.recorded.as_deref() != Some(why) {
            let condition = ConditionKey { standby: &self.standby, fence, holder: &self.run.holder };
            // What could not be written is written with the next attempt.
            self.recorded = condition.write(why, question, &mut self.stop.clone()).await.then(|| why.to_owned());
        }
        self.health.set_paused(Some((label, why.to_owned())));
    }
}
