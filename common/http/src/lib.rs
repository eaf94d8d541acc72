//! An HTTP server for untrusted clients, and the parts that every web page needs: [login](auth), a [host check](host),
//! [security headers](response::security_headers) and [shared assets](assets).
//!
//! Routes belong in each program, and the conventions of the Kubernetes API in `common-apiserver`.
//!
//! ```no_run
//! use axum::Router;
//! use axum::middleware::from_fn;
//! use axum::routing::get;
//! use common_http::response::security_headers;
//!
//! # async fn run() -> std::io::Result<()> {
//! let router = Router::new().route("/healthz", get(async || "ok\n")).layer(from_fn(security_headers));
//! let listener = common_http::bind(([127, 0, 0, 1], 8080).into()).await?;
//! common_http::serve(listener, router, None, std::future::pending()).await
//! # }
//! ```

pub mod accept;
pub mod assets;
pub mod auth;
mod client_certificate;
pub mod host;
mod limiter;
mod listen;
pub mod query;
pub mod response;
mod server;
pub mod signature;
mod stall;
mod tls;

pub use client_certificate::{CertificateError, ClientAuthorities, Subject};
pub use listen::{bind, raise_open_file_limit};
pub use server::{Limits, Peer, serve, serve_on_this_runtime};
pub use tls::{Handshake, ServerCertificate, TlsError};
