//! Errors of a DNS switch.

use std::path::PathBuf;

use common_runtime::shell::ShellError;

use crate::plan::{KEY_FILE_MAX, KeyFileError, NotInZone, RecordConflict, Rejected};

#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    #[error("cannot read {} (--dns-tsig-key-file): {source}", file.display())]
    KeyFileUnreadable { file: PathBuf, source: std::io::Error },
    #[error("{} (--dns-tsig-key-file) is larger than {KEY_FILE_MAX} bytes: it is not a key file", file.display())]
    KeyFileLarge { file: PathBuf },
    #[error("{} (--dns-tsig-key-file): {source}", file.display())]
    KeyFile { file: PathBuf, source: KeyFileError },
    #[error(transparent)]
    NotInZone(#[from] NotInZone),
    #[error(transparent)]
    Conflict(#[from] RecordConflict),
    /// The zone's server did not answer before anything was changed.
    #[error(
        "nothing was changed: {server} (--dns-server): {why}. The server must be running, reachable from here, and \
         the primary server of --dns-zone. You can also change the record by hand at your DNS provider"
    )]
    Server { server: String, why: String },
    #[error("nothing was changed: {0}")]
    Rejected(Rejected),
    #[error(
        "nothing was changed: another client changed {name} at the same time, and it now points at {found}. Find out \
         who changed it, then run the command again (it checks the record first)"
    )]
    Changed { name: String, found: String },
    #[error(
        "nothing was changed: {server} returns {found} for {name}, but the zone that it updates has other records. \
         Check that --dns-zone is the closest zone of that name, and that the key updates the view that is queried"
    )]
    NoSuchRecord { server: String, name: String, found: String },
    #[error(
        "{server} accepted the update, but returns {found} for {name}, with a TTL of {ttl_s} s. See the server's log \
         and its update policy. If it is a secondary, set --dns-server to the zone's primary server"
    )]
    Ignored { server: String, name: String, found: String, ttl_s: u32 },
    #[error(
        "the update was lost ({why}): {server} is reachable, but does not return the new record. Run the command \
         again (it checks the record first)"
    )]
    Lost { server: String, why: String },
    #[error(
        "cannot tell whether {server} applied the update (update: {why}; later query: {again}). Check with `etcd-sync \
         dns verify`, then run the command again (it checks the record first, and never applies the update twice)"
    )]
    Unknown {
        server: String,
        /// The error of the update.
        why: String,
        /// The error of the query that followed it.
        again: String,
    },
    #[error(
        "--dns-command {0}. Check whether the record changed, then run the command again, with a longer \
         --dns-command-timeout if needed"
    )]
    Command(#[from] ShellError),
    #[error("nothing was changed: {name} belongs to the zone {zone}. Set --dns-zone {zone}")]
    CloserZone { name: String, zone: String },
    #[error("the zone {zone} on {server} still has a record of {name}, although queries do not return it")]
    NotRemoved { server: String, name: String, zone: String },
    #[error("remove {name} by hand: neither --dns-server nor --dns-command is set")]
    RemoveByHand { name: String },
}
