//! TCP streams from the hub to an agent. The agent opens a WebSocket ([`handshake`]), and HTTP/2 runs inside it in the opposite
//! direction: the hub is the [`Client`], the agent [serves](serve), and each [`Stream`] is a `CONNECT host:port` request.
//!
//! ```no_run
//! use etcd_sync_fleet_tunnel::{Buffers, Client, serve};
//!
//! # async fn connect() -> Result<(), Box<dyn std::error::Error>> {
//! let (hub, agent) = tokio::io::duplex(1 << 16);
//! tokio::spawn(serve(agent, vec!["127.0.0.1:2379".parse()?]));
//! let (client, connection) = Client::new(&Buffers::start()).await?;
//! tokio::spawn(connection.run(hub));
//! let stream = client.connect(&"127.0.0.1:2379".parse()?).await?;
//! # Ok(())
//! # }
//! ```

mod buffers;
mod channel;
mod client;
mod error;
pub mod handshake;
mod http2;
mod server;
mod stream;
mod websocket;

pub use buffers::Buffers;
pub use client::{Client, Connection};
pub use error::{Closed, ConnectError};
pub use server::serve;
pub use stream::Stream;
