//! Converts what earlier releases stored into today's types. docs/development/formats.md lists the formats.
//!
//! The conversions run whenever a value is decoded, and not once for each cluster. Commands that only read must not
//! write, a failover must work where no upgraded synchronizer has run, and a restore can bring an old record back.
//!
//! Only the [`roles`] move to other keys, and a leader raises the checkpoint's format. `etcd_sync_pair::migrate` sends those
//! transactions.

pub mod autoscalers;
mod journal;
mod phrases;
mod records;
pub mod roles;
mod scope;

pub use self::journal::run;
