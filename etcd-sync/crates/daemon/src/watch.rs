//! Passes the messages of a watch to the session.

use common_etcd::{Error, RangeStreams, Watch, WatchError, WatchMessage};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_session::{Ended, Input, Session};
use etcd_sync_undo_log::Assembler;
use tracing::warn;

use super::contact::ContactRecorder;
use super::repair::InheritedWatch;
use super::retry::CommitRetries;
use super::time::clocks;

/// The watches of a session, and the driver's other state that ends with it.
#[derive(Default)]
pub(super) struct Watches {
    pub(super) open: Sides<Option<Watch>>,
    /// Incremented for each new watch, so that results of earlier watches are dropped.
    pub(super) generation: u64,
    pub(super) current_generation: Sides<u64>,
    /// The generation of the watch that has a message in preparation. That watch is not read until the message is done.
    pub(super) preparing: Sides<Option<u64>>,
    /// The highest revision seen on each side.
    pub(super) highest_revision: Sides<Revision>,
    /// Whether a Raft status read is in flight. Only one may be, because reordered responses would look like a restored
    /// cluster.
    pub(super) is_reading_raft: Sides<bool>,
    /// The last message of the standby's watch ended within a revision.
    pub(super) is_within_revision: bool,
    pub(super) contact: ContactRecorder,
    pub(super) commits: CommitRetries,
    pub(super) range_streams: RangeStreams,
    /// Joins the messages of the standby's watch for the undo log.
    pub(super) assembler: Option<Assembler>,
}

impl Watches {
    /// The standby's watch, if the repair task can continue it where the session has ended.
    pub(super) fn into_inherited(self, session: &Session) -> Option<InheritedWatch> {
        if self.is_within_revision || self.preparing.standby.is_some() {
            return None;
        }
        Some(InheritedWatch { watch: self.open.standby?, examined: session.examined_revision()? })
    }
}

/// The next message. Never returns without a watch.
pub async fn next(watch: &mut Option<Watch>) -> Result<WatchMessage, WatchError> {
    match watch {
        Some(watch) => watch.next().await,
        None => std::future::pending().await,
    }
}

pub fn on_message(
    session: &mut Session,
    side: Side,
    message: Result<WatchMessage, WatchError>,
    watch: &mut Option<Watch>,
) -> Result<(), Ended> {
    let input = match message {
        Ok(WatchMessage::Events { events, previous, complete }) => Input::Events { side, events, previous, complete },
        Ok(WatchMessage::Progress { revision }) => Input::Progress { side, revision },
        Err(error) => {
            *watch = None;
            match error {
                WatchError::Compacted { .. } => Input::WatchCompacted { side },
                // Force a copy. etcd splits a backlog by its own --max-request-bytes, so a new watch would fail in the
                // same way.
                WatchError::Client(Error::MessageTooLarge { .. }) => {
                    let reason = "a watch response is too large";
                    return Err(Ended::Restart { force_copy: true, reason });
                }
                error => {
                    warn!(%error, "a watch ended; reopening it");
                    Input::WatchClosed { side }
                }
            }
        }
    };
    // Close the watch if the session has not processed the whole message, because nothing can continue from there.
    session.handle(clocks(), input).inspect_err(|_| *watch = None)
}
