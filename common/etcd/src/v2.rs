//! Looks for keys of the v2 API, which etcd 3.5 serves over HTTP if it has `--enable-v2`.

use std::io;

use tokio::io::AsyncReadExt;

use crate::cluster::Etcd;
use crate::connection::DialConfig;
use crate::http1;

/// The headers and the start of the body, in which the root directory begins to list its keys.
const RESPONSE_BYTES_MAX: u64 = 4 << 10;

impl Etcd {
    /// Whether the member at one of the configured endpoints has v2 keys. The caller sets the timeout.
    ///
    /// # Errors
    /// The member cannot be asked, or refuses, as it does if the v2 API has its own users.
    pub async fn has_v2_keys(&self, endpoint: &str) -> io::Result<bool> {
        let member = self.inner.pool.given().iter().find(|member| member.url() == endpoint);
        let response = request(&member.ok_or(io::ErrorKind::NotFound)?.dial).await?;
        match response.split(' ').nth(1) {
            Some("200") => Ok(response.contains("\"nodes\":[{")),
            Some("404") => Ok(false),
            status => {
                let status = status.and_then(|status| status.parse::<u16>().ok());
                Err(io::Error::other(
                    status.map_or("no HTTP response".to_owned(), |code| format!("HTTP status {code}")),
                ))
            }
        }
    }
}

async fn request(dial: &DialConfig) -> io::Result<String> {
    let stream = http1::get(dial, "/v2/keys/").await?;
    let mut response = Vec::new();
    match stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(String::from_utf8_lossy(&response).into_owned()),
    }
}
