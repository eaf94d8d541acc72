//! The guards that keep a standby passive: the pod block, the holds and the gate.

pub mod gate;
pub mod guarded_write;
pub mod holds;
pub mod pods;
