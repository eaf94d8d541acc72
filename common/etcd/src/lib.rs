//! An etcd client. [`Etcd`] is one cluster behind all its endpoints:
//!
//! - A read moves on to another member when one fails.
//! - A write is sent once, and its error says whether the outcome is known.
//! - A [`Watch`] has bounded memory and detects a silent stream.
//! - [`election`] elects a leader under a lease.
//!
//! Leases, maintenance, members and authentication go through [`etcd_client`], over the connections of this crate.
//!
//! Values never reach an error or a log line. The request types and the pager are in [`common_etcd_core`].
//!
//! ```no_run
//! use common_etcd::{Etcd, Labels, Options, labels};
//! use common_etcd_core::kv::KeyRange;
//!
//! const SOURCE: Labels = labels!("source", flags = "--", program = "count", permissions = "read access to /registry/");
//!
//! # async fn count() -> Result<(), common_etcd::Error> {
//! let etcd = Etcd::new(Options::new(&SOURCE, vec!["127.0.0.1:2379".into()]))?;
//! let (keys, revision) = etcd.count(&KeyRange::prefix(b"/registry/")).await?;
//! println!("{keys} keys at revision {revision}");
//! # Ok(())
//! # }
//! ```

mod accounts;
mod attempts;
mod auth;
mod batch;
mod cluster;
mod compression;
mod connection;
mod convert;
mod denial;
pub mod election;
mod endpoint;
mod error;
mod fault;
mod handshake;
mod hang;
mod hashes;
mod highest_revision;
mod http1;
mod labels;
mod lease;
mod member_record;
mod members;
mod observed_stream;
mod options;
mod pages;
mod pool;
mod proto;
mod quota;
mod quota_metric;
mod raft;
mod range_stream;
mod read;
mod read_many;
mod recorded_members;
mod replaced;
mod route;
mod rpc;
mod stale_reads;
mod status;
mod timeouts;
mod tls;
mod txn_limits;
mod v2;
mod verify;
mod version;
mod watch;
mod watch_health;
mod watch_merge;
mod watch_stream;
mod write;

pub use cluster::{Etcd, Identity};
pub use compression::Compression;
pub use endpoint::Address;
pub use error::{Error, WatchError, WriteError};
pub use labels::Labels;
pub use lease::LeaseTimes;
pub use member_record::{MemberRecord, RecordedMembers};
pub use members::MemberEntry;
pub use options::{Auth, Options, TlsFiles};
pub use pages::{Pages, ScanOptions};
pub use quota::{MemberQuota, Quota};
pub use range_stream::RangeStreams;
pub use replaced::Replaced;
pub use route::Route;
pub use status::MemberStatus;
pub use version::{DEFAULT_QUOTA_BYTES, version_warning};
pub use watch::Watch;
pub use watch_stream::WatchMessage;

/// Largest response accepted from etcd, in bytes. A page of 500 of the largest allowed values (1.5 MiB each) would be far
/// above it; the reader then gets [`Error::MessageTooLarge`] and asks for a smaller page.
pub const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The tracing target for endpoint failures.
pub const ENDPOINTS: &str = "endpoints";
