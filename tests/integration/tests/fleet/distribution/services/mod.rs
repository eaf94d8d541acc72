//! Service discovery across clusters.

mod limits;
mod planes;
