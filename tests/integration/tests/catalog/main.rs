//! The catalog against real etcd clusters, API servers, databases and a browser.

mod api;
mod commands;
mod controller;
mod decoder;
mod feed;
mod page;
mod postgres;
mod profiles;
mod reference;
mod store;
mod tables;
mod tls;
mod versions;
