//! The catalog's decisions, without I/O, clock or async: how a stored value becomes a [`row::Row`], what a [`query::Query`]
//! selects, and in which order a fill writes.

pub mod decode;
pub mod feed;
pub mod fill;
pub mod pace;
pub mod pair;
pub mod query;
pub mod row;
pub mod table;
pub mod version;

pub use common_decode::kind;
