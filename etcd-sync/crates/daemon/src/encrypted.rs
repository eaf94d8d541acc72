//! Pauses the link until `--encryption-config` or a KMS plugin has the key for a value that cannot be decrypted.
//!
//! After a key rotation, the synchronizer's copy of the file is updated later than the API servers'. Meanwhile only
//! that value is retried, because each new session would briefly report replication as running.

use std::sync::Arc;

use common_etcd::Error;
use common_etcd::election::Leadership;
use common_kms::EncryptionError;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::fence::{Fence, other_role};
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::readable::check_readable;
use etcd_sync_session::{Encrypted, SessionRefusal};
use tokio::time::sleep;
use tracing::info;

use super::{Daemon, TermEnd, pause};

impl Daemon {
    /// Waits until the value that ended a session in `phase` can be decrypted. Returns `Some` if the leadership ends
    /// first.
    pub(super) async fn await_key(
        &mut self,
        leadership: &Leadership,
        fence: &Fence,
        refusal: &SessionRefusal,
        encrypted: &Encrypted,
        phase: Option<Phase>,
    ) -> Option<TermEnd> {
        loop {
            let mut stop = self.stop.clone();
            let tried = tokio::select! {
                () = stop.requested() => return Some(TermEnd::Stopped),
                () = leadership.lost() => return Some(TermEnd::Lost),
                tried = self.is_key_missing(encrypted, phase) => tried,
            };
            match tried {
                Ok(false) => return None,
                Ok(true) => self.pause(fence, refusal.reason(), &refusal.to_string(), None).await,
                Err(error) => self.pause(fence, PauseReason::EncryptionConfig, &error.to_string(), None).await,
            }
            tokio::select! {
                () = self.stop.requested() => return Some(TermEnd::Stopped),
                () = leadership.lost() => return Some(TermEnd::Lost),
                () = sleep(pause::INTERVAL) => {}
            }
        }
    }

    /// Whether the value still cannot be decrypted with the current keys. Returns `false` after any other problem, so
    /// that a new session starts and reports it.
    async fn is_key_missing(&mut self, encrypted: &Encrypted, phase: Option<Phase>) -> Result<bool, EncryptionError> {
        self.renew_encryption()?;
        // A promoted cluster no longer needs the key.
        if let Ok((Some(role), _)) = self.standby.get(&self.keys.role).await
            && other_role(Some(&role.value)).is_some()
        {
            return Ok(false);
        }
        // A stream resumes at this exact revision, but a copy reads the current value.
        let revision = if phase == Some(Phase::Streaming) { encrypted.revision } else { PrimaryRevision::ZERO };
        let mut read = self.primary.read(ReadRange::single(encrypted.key.clone(), false, revision.get())).await;
        // After a compaction, the standby gets the current value.
        if let Err(Error::Compacted { .. }) = read {
            read = self.primary.read(ReadRange::single(encrypted.key.clone(), false, 0)).await;
        }
        let Ok(page) = read else { return Ok(false) };
        self.encryption.unwrap_keys(&page.kvs).await;
        let undecryptable = |kv: &KeyValue| check_readable(&self.scope, &self.encryption.keyring, kv).is_err();
        Ok(page.kvs.iter().any(undecryptable))
    }

    /// Reloads `--encryption-config` if the file has changed.
    pub(super) fn renew_encryption(&mut self) -> Result<(), EncryptionError> {
        if let Some(renewed) = self.encryption.reload_if_changed(self.config.encryption_config.as_deref())? {
            info!("reloaded the changed --encryption-config file");
            self.encryption = renewed;
            self.guard_task_has_old_keys = true;
            self.session.keyring = Arc::clone(&self.encryption.keyring);
        }
        Ok(())
    }
}
