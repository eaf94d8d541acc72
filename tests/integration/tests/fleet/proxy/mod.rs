//! The hub's aggregated API and proxy, and the catalog's request forwarding.

mod client;
mod fixture;
mod planes;
mod web;
