//! A switchover compares only the changes since its preflight, and finds the same differences as a full comparison.

mod cost;
mod damage;
mod fallbacks;
mod fixture;
