//! An HTTP server.

mod limiter;
mod listen;
mod server;
mod tls;

pub use listen::bind;
pub use server::{Caller, answer};
pub use tls::Identity;
