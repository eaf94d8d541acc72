//! Reads the monitor. Errors become part of the Link, so they never quote a response.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use common_kube::ApiServer;
use common_runtime::input::read_token;
use etcd_sync_fleet_core::link::LinkStatus;
use etcd_sync_fleet_core::link::monitor::{LastCheck, MonitorState};
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use kube::Client;
use kube::client::Body;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

/// The limits of one response.
const RESPONSE_MIB_MAX: usize = 8;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

const STATE: &str = "/api/state";
/// The monitor path that returns the last report without starting a comparison.
const LAST_CHECK: &str = "/check?last=1&format=json&limit=1";

/// The address and credentials of a monitor. The files are read again for every poll.
pub struct Monitor<'a> {
    pub url: &'a str,
    pub token_file: Option<&'a Path>,
    pub ca_file: Option<&'a Path>,
}

impl Monitor<'_> {
    /// Reads the name and the status of the link.
    pub async fn read(&self) -> Result<(String, LinkStatus)> {
        let client = self.client()?;
        let state: MonitorState = self.get(&client, STATE).await?.context("the monitor answered 503: see its log")?;
        let last: Option<LastCheck> = self.get(&client, LAST_CHECK).await?;
        Ok((state.link(), state.status(last.as_ref())))
    }

    /// An HTTP client without credentials.
    pub fn client(&self) -> Result<Client> {
        let url = self.url.to_owned();
        let cacert = self.ca_file.map(Path::to_owned);
        common_kube::client(&ApiServer { url, cacert, token_file: None, flag: None, proxy: None })
            .context("cannot create the monitor's client: check --monitor-ca-file")
    }

    /// Fetches and parses a JSON response. Returns `None` if the monitor has no result (503).
    async fn get<T: DeserializeOwned>(&self, client: &Client, path: &str) -> Result<Option<T>> {
        let mut request = Request::get(path);
        if let Some(file) = self.token_file {
            let token = read_token(file).context("--monitor-token-file")?;
            let mut value = HeaderValue::try_from(format!("Bearer {token}")).context("--monitor-token-file")?;
            value.set_sensitive(true);
            request = request.header(AUTHORIZATION, value);
        }
        let response = timeout(RESPONSE_TIMEOUT, exchange(client, request.body(Body::empty())?)).await;
        response.map_err(|_| anyhow!("the monitor did not answer within {} s", RESPONSE_TIMEOUT.as_secs()))?
    }
}

async fn exchange<T: DeserializeOwned>(client: &Client, request: Request<Body>) -> Result<Option<T>> {
    let response = client.send(request).await;
    let response = response.map_err(|error| anyhow!("cannot reach the monitor: {}", anyhow!(error).root_cause()))?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::SERVICE_UNAVAILABLE => return Ok(None),
        StatusCode::UNAUTHORIZED => bail!("the monitor answered 401: check --monitor-token-file"),
        StatusCode::FORBIDDEN => {
            bail!("the monitor answered 403: use a name that ends in .svc, or set its --allowed-host")
        }
        status => bail!("the monitor answered {status}: check --monitor"),
    }
    let body = match Limited::new(response.into_body(), RESPONSE_MIB_MAX << 20).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) if error.is::<LengthLimitError>() => {
            bail!("the monitor's response is larger than {RESPONSE_MIB_MAX} MiB")
        }
        Err(error) => bail!("cannot read the monitor's response: {error}"),
    };
    serde_json::from_slice(&body).map(Some).map_err(|_| anyhow!("the response is not a monitor's: check --monitor"))
}
