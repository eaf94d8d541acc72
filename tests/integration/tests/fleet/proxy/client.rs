//! An HTTPS client that sends paths and headers exactly as given.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use http_body_util::BodyExt;
use hyper::{Request, Response};
use kube::client::Body;
use tokio::time::timeout;

/// A client of a loopback port, with a path prefix and headers for all its requests.
#[derive(Clone)]
pub struct Client {
    config: kube::Config,
    prefix: String,
    headers: Vec<(String, String)>,
}

impl Client {
    /// Creates a client. `identity` has the paths of a client certificate and its key.
    pub fn new(address: &str, identity: Option<(PathBuf, PathBuf)>) -> Result<Client> {
        let mut config = kube::Config::new(format!("https://{address}").parse()?);
        (config.accept_invalid_certs, config.default_retry) = (true, false);
        let files = identity.map(|(certificate, key)| (certificate.display().to_string(), key.display().to_string()));
        (config.auth_info.client_certificate, config.auth_info.client_key) = files.unzip();
        Ok(Client { config, prefix: String::new(), headers: Vec::new() })
    }

    pub fn below(&self, path: &str) -> Client {
        Client { prefix: format!("{}{path}", self.prefix), ..self.clone() }
    }

    pub fn with(&self, name: &str, value: &str) -> Client {
        let mut client = self.clone();
        client.headers.push((name.to_owned(), value.to_owned()));
        client
    }

    pub fn with_token(&self, token: &str) -> Client {
        self.with("Authorization", &format!("Bearer {token}"))
    }

    pub fn with_child_token(&self, token: &str) -> Client {
        self.with("X-Fleet-Child-Authorization", &format!("Bearer {token}"))
    }

    /// Sends a request on a new connection. After a refused upgrade, kube-apiserver closes the connection without saying so
    /// in the response, so a request that reused it could fail.
    pub async fn send(&self, method: &str, path: &str, body: &str) -> Result<Response<Body>> {
        let request = Request::builder().method(method).uri(format!("{}{path}", self.prefix));
        let request =
            self.headers.iter().fold(request, |request, (name, value)| request.header(name, value.as_bytes()));
        let transport = kube::Client::try_from(self.config.clone())?;
        Ok(timeout(WAIT_TIMEOUT, transport.send(request.body(body.as_bytes().to_vec().into())?)).await??)
    }

    /// Sends a GET request, checks the status and a part of the body, and returns the body.
    pub async fn expect(&self, path: &str, status: u16, part: &str) -> Result<String> {
        let checked = async { expect(self.send("GET", path, "").await?, status, part).await }.await;
        checked.map_err(|error| error.context(format!("GET {}{path}", self.prefix)))
    }
}

/// Checks the status and a part of the body, and returns the body.
pub async fn expect(response: Response<Body>, status: u16, part: &str) -> Result<String> {
    let found = response.status();
    let body = String::from_utf8(timeout(WAIT_TIMEOUT, response.collect()).await??.to_bytes().into())?;
    ensure!(found == status && body.contains(part), "expected {status} with {part:?}, got {found}: {body}");
    Ok(body)
}
