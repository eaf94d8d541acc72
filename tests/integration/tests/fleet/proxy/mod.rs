//! The hub's aggregated API and proxy, and the catalog's request forwarding.

pub mod client;
pub mod fixture;
mod planes;
mod web;
