//! The catalog's database, on SQLite and on PostgreSQL.

mod queries;
mod support;
