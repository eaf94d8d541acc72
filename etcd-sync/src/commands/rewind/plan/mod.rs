//! Plans a return to an earlier moment: `rewind list`, the sources of `rewind restore`, and the rewind of `failover --to`.

pub mod bursts;
pub mod inventory;
pub mod list;
#[cfg(test)]
mod tests;
pub mod view;
