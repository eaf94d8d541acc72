//! Connections to PostgreSQL: a comparison with psql, limits, failovers and full disks.

mod comparison;
mod connections;
mod failures;
mod pool;
mod tls;
