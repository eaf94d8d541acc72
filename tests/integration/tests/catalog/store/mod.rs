//! The catalog's database, on SQLite and on PostgreSQL.

pub mod faults;
mod history;
mod indexes;
mod migrations;
mod plans;
mod queries;
pub mod support;
mod views;
mod writes;
