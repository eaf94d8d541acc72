//! Keeps the tunnel to the hub open.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use common_runtime::retry::Backoff;
use common_text::{causes, escape};
use etcd_sync_fleet_core::tunnel::{InvalidTarget, PING_INTERVAL, Target};
use etcd_sync_fleet_tunnel::{handshake, serve};
use http::{Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use kube::client::Body;
use serde_json::Value;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{info, warn};

use crate::context::Session;

const ETCD_PORT: u16 = 2379;

/// The timeout of one attempt to open the tunnel. It includes the time in which the hub pings this cluster's previous
/// tunnel.
const OPEN_TIMEOUT: Duration = Duration::from_secs(6);

const PAUSE_MIN: Duration = Duration::from_millis(500);

/// The maximum retry delay. It lets the tunnel reopen within 10 s after the network recovers.
const UNREACHABLE_PAUSE_MAX: Duration = Duration::from_secs(3);

const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The size limit for the body of an error response that is logged.
const REFUSAL_BYTES_MAX: usize = 4 << 10;

/// The flags of the tunnel.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Tunnel")]
pub struct Args {
    /// Hosts that the hub may connect to, in addition to --etcd-endpoints.
    ///
    /// The default is this cluster's API server, at the address that the agent uses. If you set the flag, include that
    /// address to keep `/proxy/direct` working. Names are compared without resolving them.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    tunnel_allow: Vec<Target>,

    /// Client URLs of this cluster's etcd that the hub may connect to.
    ///
    /// Write them as in the synchronizer's --primary-endpoints. The agent needs no etcd credentials.
    #[arg(long, value_name = "URL,...", value_delimiter = ',', value_parser = etcd_endpoint)]
    etcd_endpoints: Vec<Target>,
}

/// Opens the tunnel, and opens it again whenever it ends.
///
/// # Errors
/// The address of the API server cannot be put on the allowlist.
pub async fn run(args: Args, session: Session) -> Result<()> {
    let allowed_targets =
        args.allowlist(&session.api_server).context("the API server's address is unusable; set --tunnel-allow")?;
    let targets = allowed_targets.iter().map(Target::to_string).collect::<Vec<_>>().join(",");
    let mut unreachable_backoff = Backoff::exponential(PAUSE_MIN, UNREACHABLE_PAUSE_MAX);
    let mut refusal_backoff = Backoff::exponential(PAUSE_MIN, REFUSED_PAUSE_MAX);
    let mut last_logged = None;
    loop {
        let attempt_started = Instant::now();
        let open_result = timeout(OPEN_TIMEOUT, open(&session)).await;
        let next_attempt = match open_result.unwrap_or_else(|_| Err(anyhow!("no response within {OPEN_TIMEOUT:?}"))) {
            Ok(upgraded) => {
                info!(targets, "tunnel opened");
                let reason = serve(TokioIo::new(upgraded), allowed_targets.clone()).await;
                warn!(%reason, "tunnel closed; reconnecting");
                last_logged = None;
                refusal_backoff.reset();
                if attempt_started.elapsed() > PING_INTERVAL {
                    unreachable_backoff.reset();
                }
                Instant::now() + unreachable_backoff.next_pause()
            }
            Err(error) => {
                let status = error.downcast_ref::<ParentRefusal>().map(|refusal| refusal.status);
                if last_logged.replace(status) != Some(status) {
                    warn!(error = causes(error.as_ref()), "cannot open the tunnel; retrying");
                }
                if matches!(status, Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)) {
                    session.report_refusal();
                    attempt_started + refusal_backoff.next_pause()
                } else {
                    attempt_started + unreachable_backoff.next_pause()
                }
            }
        };
        sleep_until(next_attempt).await;
    }
}

impl Args {
    fn allowlist(mut self, api_server: &str) -> Result<Vec<Target>, InvalidTarget> {
        if self.tunnel_allow.is_empty() {
            self.tunnel_allow.push(api_server.parse()?);
        }
        Ok([self.tunnel_allow, self.etcd_endpoints].concat())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the parent answered {status}: {message}")]
struct ParentRefusal {
    status: StatusCode,
    message: String,
}

impl ParentRefusal {
    async fn read(response: Response<Body>) -> ParentRefusal {
        let status = response.status();
        let body = Limited::new(response.into_body(), REFUSAL_BYTES_MAX).collect().await;
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        let object = serde_json::from_slice::<Value>(&body).unwrap_or_default();
        let text = String::from_utf8_lossy(&body);
        ParentRefusal { status, message: escape(object["message"].as_str().unwrap_or(text.trim())) }
    }
}

async fn open(session: &Session) -> Result<Upgraded> {
    let request = handshake::request(&session.cluster_id)?;
    let response = session.parent().send(request.clone().map(|()| Body::empty())).await?;
    if response.status() >= StatusCode::BAD_REQUEST {
        return Err(ParentRefusal::read(response).await.into());
    }
    handshake::verify(&request, &response)?;
    Ok(hyper::upgrade::on(response).await?)
}

fn etcd_endpoint(url: &str) -> Result<Target, &'static str> {
    Target::from_url(url, ETCD_PORT).map_err(|_| "expected a URL like https://10.0.0.1:2379, or HOST:PORT")
}
