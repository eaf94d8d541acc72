//! Requests to the HTTP paths that a member serves beside gRPC.

use std::io;

use common_net::Io;
use tokio::io::AsyncWriteExt;

use crate::connection::{DialConfig, connect};
use crate::observed_stream::ConnectionDetails;

/// Sends a GET request on a new connection, and returns the response with its status line and headers. A response to
/// HTTP/1.0 has no chunks, and ends with the connection.
pub(crate) async fn get(dial: &DialConfig, path: &str) -> io::Result<Box<dyn Io>> {
    let mut stream = connect(dial, &ConnectionDetails::default(), b"http/1.1").await.map_err(io::Error::other)?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    stream.flush().await?;
    Ok(stream)
}
