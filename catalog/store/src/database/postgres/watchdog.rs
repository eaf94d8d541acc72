//! Distinguishes a slow statement from a server that hangs or has been replaced, by asking on a second connection.

use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};
use tokio_postgres::types::Type;

use super::connector::Connector;
use super::login::login;
use super::login_error::LoginError;
use super::session::Origin;

/// Time without a result before the server is probed, and between two probes.
const INTERVAL: Duration = Duration::from_secs(2);

/// Maximum duration of a probe, even with a longer `connect_timeout`.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time after which a statement is considered lost if its backend is idle. It includes the transfer of the parameters.
const IDLE_MAX: Duration = Duration::from_secs(30);

const IS_IDLE: &str = "SELECT state LIKE 'idle%' AND state_change < now() - make_interval(secs => $2)
    FROM pg_stat_activity WHERE pid = $1";

/// The result of one check.
enum ProbeResult {
    /// The server works on the statement, or that is unknown.
    Alive,
    Idle,
    SessionEnded,
    Replaced,
    Unresponsive,
}

/// Waits until it is clear that a session will never answer, and returns the reason.
///
/// `has_answered_since` says whether another session has had an answer from the same server. If so, an unanswered probe
/// is ignored, because a pooler without free connections blocks new sessions but still serves the existing ones.
pub(super) async fn await_loss(
    connector: &Connector,
    origin: &Origin,
    has_answered_since: impl Fn(Instant) -> bool,
) -> &'static str {
    let statement_began = Instant::now();
    let limit = connector.server.connect_timeout.min(PROBE_TIMEOUT);
    loop {
        sleep(INTERVAL).await;
        let began = Instant::now();
        match timeout(limit, Box::pin(check(connector, origin))).await.unwrap_or(ProbeResult::Unresponsive) {
            ProbeResult::Idle if statement_began.elapsed() > IDLE_MAX => {
                return "the network has lost a statement or its result";
            }
            ProbeResult::SessionEnded => return "the server no longer has the session",
            ProbeResult::Replaced => return "another primary has taken over the address",
            ProbeResult::Unresponsive if !has_answered_since(began) => {
                connector.mark_unresponsive(&origin.host);
                return "the server has stopped answering";
            }
            ProbeResult::Alive | ProbeResult::Idle | ProbeResult::Unresponsive => {}
        }
    }
}

async fn check(connector: &Connector, origin: &Origin) -> ProbeResult {
    let probe = match login(&connector.server, &origin.host).await {
        Ok(probe) => probe,
        Err(LoginError::Unreachable(_)) => return ProbeResult::Unresponsive,
        Err(_) => return ProbeResult::Alive,
    };
    if probe.origin.instance != origin.instance {
        // The probe reached another server. A load balancer can have several replicas behind one address, so this
        // proves a replacement only if both servers are primaries.
        let are_primaries = origin.is_writable && probe.origin.is_writable;
        return if are_primaries { ProbeResult::Replaced } else { ProbeResult::Alive };
    }
    let seconds = IDLE_MAX.as_secs_f64();
    match probe.client.query_typed_opt(IS_IDLE, &[(&origin.process_id, Type::INT4), (&seconds, Type::FLOAT8)]).await {
        Ok(None) => ProbeResult::SessionEnded,
        Ok(Some(row)) if row.try_get(0).unwrap_or(false) => ProbeResult::Idle,
        _ => ProbeResult::Alive,
    }
}
