//! The dashboard's JSON API.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use common_http::query::{QueryError, QueryParameters, QueryParser, bad_request};
use common_http::response::{json, text};
use common_runtime::clock::now_ms;
use etcd_sync_model::compare::check::Replication;
use futures_util::stream::{self, StreamExt};
use tokio::sync::broadcast::error::RecvError;

use super::Server;
use crate::board::{self, Event};
use crate::filter::{self, Filter};
use crate::verdict::VerdictInput;

/// Interval of keep-alive comments, which stop proxies from closing an idle connection.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// The default and maximum number of rows.
const ROWS: usize = 200;
const ROWS_MAX: usize = 1_000;

/// `/api/state`: the dashboard's full state.
pub async fn state(State(server): State<Arc<Server>>) -> Response {
    json(StatusCode::OK, server.board.state())
}

/// `/api/events`: the full state, followed by updates. The verdict follows each event that can change it.
pub async fn events(State(server): State<Arc<Server>>) -> Response {
    let Ok(page) = Arc::clone(&server.dashboard_permits).try_acquire_owned() else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "too many dashboards are open: close one and try again\n");
    };
    // Subscribe before reading the state, so that an event in between is duplicated rather than lost.
    let receiver = server.board.subscribe();
    let mut stop = server.stop.clone();
    let events =
        stream::unfold((Arc::clone(&server), receiver, true, page), async |(server, mut receiver, first, page)| {
            let state_event = |server: &Server| Event { name: "state", data: server.board.state().into() };
            let event = if first {
                state_event(&server)
            } else {
                match receiver.recv().await {
                    Ok(event) => event,
                    // The client has missed events, so resend the full state.
                    Err(RecvError::Lagged(_)) => state_event(&server),
                    Err(RecvError::Closed) => return None,
                }
            };
            let verdict = if event.name == "running" { None } else { verdict(&server) };
            Some((stream::iter([event].into_iter().chain(verdict)), (server, receiver, false, page)))
        });
    let events = events.flatten().take_until(async move { stop.requested().await });
    let events = events.map(|event| Ok::<_, !>(sse::Event::default().event(event.name).data(event.data)));
    Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)).into_response()
}

/// The event with the verdict. `None` before the first observation.
fn verdict(server: &Server) -> Option<Event> {
    let observed = &server.board.last_observed()?;
    let check_interval = server.config.args.check_interval;
    let data = server.board.history(|history| {
        let input =
            VerdictInput { observed, history, installation: &server.installation, check_interval, now_ms: now_ms() };
        board::json(&input.verdict())
    });
    Some(Event { name: "verdict", data: data.into() })
}

/// `/api/differences`: the known differences that match a filter.
pub async fn differences(State(server): State<Arc<Server>>, parameters: QueryParameters) -> Response {
    let (filter, limit) = match filter_and_limit(parameters) {
        Ok(request) => request,
        Err(problem) => return bad_request(&problem),
    };
    let (known, has_failed, ids) = server.board.history(|history| {
        let ids = [history.latest(), history.latest_deep()].map(|latest| latest.map(|(result, _)| result.id));
        (history.current().cloned(), history.failure().is_some(), ids)
    });
    let is_current = !has_failed && server.board.last_observed().is_none_or(|observed| observed.can_compare());
    let replication = known.as_ref().filter(|_| is_current).map_or(Replication::Unknown, |known| known.replication());
    let since = |finding: &_| server.board.history(|history| history.first_seen_ms(finding));
    let mut found = filter::apply(&filter, known.as_deref(), server.presentation(limit), replication, since);
    [found.check_id, found.deep_check_id] = ids;
    json(StatusCode::OK, board::json(&found))
}

/// `POST /api/check`: starts a comparison, whose progress and result arrive as events.
pub async fn begin(State(server): State<Arc<Server>>, headers: HeaderMap, parameters: QueryParameters) -> Response {
    // Refuse cross-origin requests. Only browsers send `Origin`.
    let value = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let is_same_origin = |origin: &str| origin.split_once("://").map(|(_, host)| host) == value("host");
    if value("origin").is_some_and(|origin| !is_same_origin(origin)) {
        return text(StatusCode::FORBIDDEN, "only this monitor's own dashboard may start a comparison\n");
    }
    let mut query = QueryParser::new(parameters);
    let deep = match query.boolean("deep").and_then(|deep| query.finish("deep=1").map(|()| deep)) {
        Ok(deep) => deep,
        Err(problem) => return bad_request(&problem),
    };
    server.checks.begin(deep);
    json(StatusCode::ACCEPTED, "{}\n")
}

fn filter_and_limit(parameters: QueryParameters) -> Result<(Filter, usize), QueryError> {
    let mut query = QueryParser::new(parameters);
    let ago = |seconds: usize| now_ms() - seconds as u64 * 1_000;
    let filter = Filter {
        difference: query.text("difference"),
        namespace: query.text("namespace"),
        resource: query.text("resource"),
        reason: query.text("reason"),
        text: query.text("q"),
        seen_until_ms: query.number("olderThan")?.map(ago),
        seen_after_ms: query.number("newerThan")?.map(ago),
        offset: query.number("offset")?.unwrap_or(0),
    };
    let limit = query.number("limit")?.unwrap_or(ROWS).min(ROWS_MAX);
    query.finish("difference, namespace, resource, reason, q, olderThan, newerThan, offset, limit")?;
    Ok((filter, limit))
}
