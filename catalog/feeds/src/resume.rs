//! The data that an etcd feed keeps in `Feed::resume`.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_catalog_core::decode::Options;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::fill::{Evidence, Identity};
use etcd_sync_core::link::band::BandMark;
use serde::{Deserialize, Serialize};

use crate::site::ClusterFeedConfig;

/// The state that a feed needs after a restart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Resume {
    /// The cluster's identity; `None` before the first contact.
    pub identity: Option<Identity>,
    pub evidence: Option<Evidence>,
    /// The last announcement of a revision bump. The synchronizer deletes the original after the restore.
    pub band: Option<BandMark>,
    pub settings: Option<Settings>,
    /// Whether unchanged objects must be written again, because their rows would now be different.
    pub rewrite: bool,
    /// The resources whose history must be deleted after the rewrite, named as in the decoder's fingerprints.
    pub purge: BTreeSet<String>,
    /// Whether a value could not be decrypted since the last rewrite began.
    pub undecrypted: bool,
}

/// The settings that decide the content of rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Settings {
    pub roots: Vec<String>,
    pub scope: String,
    pub redaction: BTreeMap<String, String>,
    /// The decoder options, saved so that `check` decodes as the feed does.
    pub decoder: Options,
}

impl Resume {
    /// Reads a feed's data. Unreadable data counts as none, which starts a new timeline.
    pub fn of(feed: &Feed) -> Resume {
        Resume::deserialize(&feed.resume).unwrap_or_default()
    }

    /// Records the current settings, and schedules the work that a change requires.
    pub fn update_settings(&mut self, site: &ClusterFeedConfig) {
        let new = Settings {
            roots: site.layout.roots(),
            scope: site.scope.fingerprint(),
            redaction: site.redaction.clone(),
            decoder: site.decoder_options.clone(),
        };
        if let Some(old) = &self.settings {
            let names = old.redaction.keys().chain(new.redaction.keys());
            self.purge.extend(names.filter(|name| old.redaction.get(*name) != new.redaction.get(*name)).cloned());
            self.rewrite |= old.roots != new.roots || old.scope != new.scope || old.redaction != new.redaction;
            // The history stays, because `Store::redact` has redacted it in place.
            self.rewrite |= old.decoder.encrypted != new.decoder.encrypted;
        }
        self.settings = Some(new);
    }
}
