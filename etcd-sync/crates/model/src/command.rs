//! The commands that change roles.

use etcd_sync_core::named_enum;
use serde::Deserialize;

named_enum! {
    /// A command whose runs are journaled.
    ///
    /// The names are those on the command line.
    #[derive(Deserialize)]
    Command::name {
        Switchover = "switchover",
        Failover = "failover",
        /// The old primary becomes the standby.
        Rejoin = "rejoin",
        /// The promoted cluster drops its own writes and becomes the standby again.
        Discard = "discard",
        /// Like a discard, but from the history since the promotion, and without a copy of its own.
        Undo = "undo",
    }
}
