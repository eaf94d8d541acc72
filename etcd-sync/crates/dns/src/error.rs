//! Errors of a DNS switch.

use std::path::PathBuf;
use std::sync::Arc;

use common_runtime::shell::ShellError;
use hickory_proto::ProtoError;
use hickory_proto::dnssec::DnsSecError;
use hickory_proto::op::ResponseCode;

use crate::discovery::RESOLV_CONF;
use crate::message::code_text;
use crate::plan::{KeyFileError, NotInZone, RecordConflict, Rejected};
use crate::wire::WireError;

#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    #[error("cannot read {} (--dns-tsig-key-file): {source}", file.display())]
    KeyFileUnreadable { file: PathBuf, source: std::io::Error },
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
    Server { server: String, why: QueryError },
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
    Lost { server: String, why: QueryError },
    #[error(
        "cannot tell whether {server} applied the update (update: {why}; later query: {again}). Check with `etcd-sync \
         dns verify`, then run the command again (it checks the record first, and never applies the update twice)"
    )]
    Unknown {
        server: String,
        /// The error of the update.
        why: String,
        /// The error of the query that followed it.
        again: QueryError,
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

/// A failure to find a name server, or to exchange a message with it.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Encoding(#[from] ProtoError),
    #[error(transparent)]
    Signer(Box<DnsSecError>),
    #[error("the response has no valid signature: {0}")]
    Signature(ProtoError),
    #[error("the server returned an error: {}", code_text(*.0))]
    Code(ResponseCode),
    #[error("the server does not resolve names of other zones")]
    NotRecursive,
    #[error("the server is not authoritative for the name, and refers to the zone {zone}")]
    Referral { zone: String },
    #[error("the server is not authoritative for the zone")]
    NotAuthoritative,
    /// The earlier failure to find the server's addresses.
    #[error(transparent)]
    Unresolved(#[from] Arc<QueryError>),
    #[error("the server has no address")]
    NoAddress,
    #[error("the resolvers returned no address for this server")]
    NoAddressRecords,
    #[error("cannot resolve the server's name: {0}")]
    Lookup(std::io::Error),
    #[error("cannot resolve the server's name: this machine's resolver does not answer")]
    LookupTimeout,
    #[error("cannot read {RESOLV_CONF}: {0}; pass --dns-resolver")]
    ResolvConfUnreadable(std::io::Error),
    #[error("{RESOLV_CONF} lists no name server; pass --dns-resolver")]
    ResolvConfEmpty,
    #[error("{server} did not return the NS records: {why}")]
    NsQuery { server: String, why: Box<QueryError> },
    #[error("{zone} (--dns-zone) has no NS records")]
    NoNsRecords { zone: String },
    #[error("the resolvers returned no NS records for the zone; pass --dns-authoritative")]
    ZoneNotFound,
}
