//! etcd's keys, events, requests and responses, and a [pager](pager::Pager) for large ranges. No I/O, clock or async; the client is the
//! crate `common-etcd`.
//!
//! ```
//! use common_etcd_core::kv::KeyRange;
//! use common_etcd_core::pager::{Backlog, Pager, PagerOptions};
//! # use common_etcd_core::request::{Page, ReadRange};
//! # let read = |_: ReadRange| Page { kvs: Vec::new(), more: false, count: 0, revision: 1 };
//!
//! let mut pager = Pager::new(&[KeyRange::prefix(b"/registry/")], PagerOptions::default());
//! while let Some((id, request)) = pager.next_read(Backlog::default()) {
//!     if let Some(page) = pager.on_response(id, read(request), 0) {
//!         println!("{} keys at revision {}", page.kvs.len(), page.revision);
//!     }
//! }
//! assert!(pager.is_finished());
//! ```

pub mod accounts;
pub mod cluster_id;
pub mod kv;
pub mod members;
pub mod pager;
pub mod raft;
pub mod request;
