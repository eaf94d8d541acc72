//! Why the name was not switched.

use std::path::PathBuf;

use etcd_sync_planner::dns::{InTheWay, KEY_FILE_MAX, KeyFileError, NotInZone, Rejected};

use crate::executor::shell::ShellError;

/// Why something about the name could not be done. Each says what to do.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    /// The key file cannot be read.
    #[error("cannot read {} (--dns-tsig-key-file): {source}", file.display())]
    KeyFileUnreadable {
        /// The file.
        file: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The key file is no key file.
    #[error("{} (--dns-tsig-key-file) is larger than {KEY_FILE_MAX} bytes: it is not a key file", file.display())]
    KeyFileLarge {
        /// The file.
        file: PathBuf,
    },
    /// The key file holds no key that can be used.
    #[error("{} (--dns-tsig-key-file): {source}", file.display())]
    KeyFile {
        /// The file.
        file: PathBuf,
        /// Why.
        source: KeyFileError,
    },
    /// The name cannot be in the zone.
    #[error(transparent)]
    NotInZone(#[from] NotInZone),
    /// Something else stands at the name.
    #[error(transparent)]
    InTheWay(#[from] InTheWay),
    /// The zone's server did not answer before anything was changed.
    #[error(
        "nothing was changed: {server} (--dns-server): {why}. The server must be running, reachable from here, and \
         the primary server of --dns-zone. You can also change the record by hand at your DNS provider"
    )]
    Server {
        /// The server.
        server: String,
        /// Why.
        why: String,
    },
    /// The server does not want it.
    #[error("nothing was changed: {0}")]
    Rejected(Rejected),
    /// Somebody was faster.
    #[error(
        "nothing was changed: another client changed {name} at the same time, and it now points at {found}. Find out \
         who changed it, then run the command again (it checks the record first)"
    )]
    Changed {
        /// The name.
        name: String,
        /// What it says now.
        found: String,
    },
    /// What is seen is not a record of that name.
    #[error(
        "nothing was changed: {server} returns {found} for {name}, but has no such record at that name. The answer \
         comes from a wildcard record, or from a view of the zone that the key does not update. Create the record by \
         hand once"
    )]
    NoSuchRecord {
        /// The server.
        server: String,
        /// The name.
        name: String,
        /// What it says.
        found: String,
    },
    /// The update got lost.
    #[error(
        "the update was lost ({why}): {server} is reachable, but does not return the new record. Run the command \
         again (it checks the record first)"
    )]
    Lost {
        /// The server.
        server: String,
        /// Why.
        why: String,
    },
    /// Nobody knows.
    #[error(
        "cannot tell whether {server} applied the update (update: {why}; later query: {again}). Check with `etcd-sync \
         dns verify`, then run the command again (it checks the record first, and never applies the update twice)"
    )]
    Unknown {
        /// The server.
        server: String,
        /// What happened to the update.
        why: String,
        /// What happened to the question.
        again: String,
    },
    /// The command did not change it.
    #[error(
        "--dns-command {0}. Check whether the record changed, then run the command again, with a longer \
         --dns-command-timeout if needed"
    )]
    Command(#[from] ShellError),
    /// Nobody here removes a name that people made.
    #[error("remove {name} by hand: neither --dns-server nor --dns-command is set")]
    RemoveByHand {
        /// The name.
        name: String,
    },
}
