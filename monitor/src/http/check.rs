//! The handler of `/check`.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::header::HOST;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use common_http::Peer;
use common_http::auth::Authentication;
use common_http::host::scheme;
use common_http::query::{QueryError, QueryParameters, QueryParser, bad_request};
use common_http::response::{json, text};
use common_text::style::Palette;
use common_text::{UnixMs, moment};
use etcd_sync_model::compare::check::{Replication, SourceRole};
use etcd_sync_model::situation::{self, not_protected};
use etcd_sync_model::verdict::LastCheckSummary;
use serde::Serialize;

use super::Server;
use crate::checks::{CheckMode, CompletedCheck};
use crate::view::Observed;

/// Default number of keys under each heading of a text report.
const TEXT_LIMIT: usize = 100;

const SUPPORTED_PARAMETERS: &str = "deep=1, full=1, last=1, format=json, format=text, limit=N (0: all), fail=1";

const NO_LAST_RESULT: &str = "this monitor knows of no completed comparison since the last full copy or switch";

/// The parameters of a `/check` request.
#[derive(Debug, PartialEq, Eq)]
struct CheckRequest {
    deep: bool,
    /// All keys are read.
    full: bool,
    /// Return the last result instead of comparing.
    last: bool,
    json: bool,
    fail: bool,
    /// Maximum number of keys per list; `None` means no limit.
    limit: Option<usize>,
}

/// Runs a comparison, or looks up the last one. Responds with 200 and a report, 503 and the reason if there is none, or
/// 409 if `fail=1` is set and the clusters differ or the pair is not protected.
pub async fn check(
    State(server): State<Arc<Server>>,
    Extension(authentication): Extension<Authentication>,
    caller: Option<Extension<Peer>>,
    uri: Uri,
    headers: HeaderMap,
    parameters: QueryParameters,
) -> Response {
    let request = match CheckRequest::new(parameters, &headers) {
        Ok(request) => request,
        Err(problem) => return bad_request(&problem),
    };
    // A deep comparison reads far more data, so it needs the token.
    if request.deep && authentication == Authentication::Anonymous {
        return server.auth.challenge(&uri, &headers);
    }
    let url = url(caller.as_deref(), &headers);
    let (id, ended_ms, report) = if request.last {
        match server.board.history(|history| history.last(request.deep)) {
            Some(last) => last,
            None => return unavailable(&request, NO_LAST_RESULT),
        }
    } else {
        match server.checks.check(request.mode()).await {
            Some(CompletedCheck { id, ended_ms, report: Ok(report) }) => (id, ended_ms, report),
            Some(CompletedCheck { report: Err(error), .. }) => {
                return unavailable_with_last_result(&server, &request, &error.to_string(), &url);
            }
            None => return unavailable(&request, "the monitor is shutting down: try again in a moment"),
        }
    };
    let is_running = report.replication() == Replication::Running;
    let mut observed = server.board.last_observed().unwrap_or_default();
    // The state may have changed between the last observation and this comparison.
    if !request.last && is_running == observed.situation.is_some() {
        observed = server.board.next_observed().await;
    }
    let Observed { source_role: source, situation, state, .. } = observed;
    let warning = match &situation {
        Some(situation) => situation.warning(Palette::PLAIN),
        None if is_running || state.is_some() => String::new(),
        None => not_protected("replication does not run, and the state is not known", Palette::PLAIN),
    };
    let is_healthy = report.consistent() && warning.is_empty();
    let status = if request.fail && !is_healthy { StatusCode::CONFLICT } else { StatusCode::OK };
    let presentation = server.presentation(request.limit.unwrap_or(usize::MAX));
    let more = if request.json { String::new() } else { request.without_limit(&url) };
    let render = || {
        if request.json {
            let mut document = Vec::new();
            // Lock for each difference separately, so that other requests are not blocked.
            let since_ms = |finding: &_| server.board.history(|history| history.first_seen_ms(finding));
            report.write_json(
                &mut document,
                presentation,
                Some(ended_ms),
                since_ms,
                source.as_ref(),
                situation.as_ref(),
            )?;
            document.push(b'\n');
            serde_json::Result::Ok(document)
        } else {
            let advice = situation.as_ref().map(situation::AdviceReport::comments).unwrap_or_default();
            let console = if report.is_paused() { console(&server) } else { String::new() };
            let text =
                request.with_end_time(report.text(presentation, &more, source.as_ref(), Palette::PLAIN), ended_ms);
            Ok(format!("{warning}{text}{advice}{console}").into_bytes())
        }
    };
    // `last` is part of the cache key, because it adds the comparison's end time to the text.
    let variant = format!("{more} {} {warning} {source:?} {situation:?}", request.last);
    match server.report_caches[usize::from(authentication == Authentication::Authenticated)]
        .get((id, request.json, request.limit, variant), render)
        .await
    {
        Ok(document) if request.json => json(status, document),
        Ok(document) => text(status, document),
        Err(error) => unavailable(&request, &error.to_string()),
    }
}

impl CheckRequest {
    fn new(parameters: QueryParameters, headers: &HeaderMap) -> Result<CheckRequest, QueryError> {
        let mut query = QueryParser::new(parameters);
        let json = match query.text("format").as_str() {
            "" => common_http::accept::prefers(headers, "application/json", "text/plain"),
            "json" => true,
            "text" => false,
            _ => return Err(QueryError::invalid("format", "json or text")),
        };
        // JSON has no limit by default.
        let default_limit = if json { None } else { Some(TEXT_LIMIT) };
        let limit = query.number("limit")?.map_or(default_limit, |limit| (limit != 0).then_some(limit));
        let deep = query.boolean("deep")?;
        let last = query.boolean("last")?;
        let fail = query.boolean("fail")?;
        let full = query.boolean("full")?;
        query.finish(SUPPORTED_PARAMETERS)?;
        Ok(CheckRequest { deep, full, last, json, fail, limit })
    }

    fn mode(&self) -> CheckMode {
        match (self.deep, self.full) {
            (true, _) => CheckMode::Values,
            (_, true) => CheckMode::Keys,
            _ => CheckMode::Incremental,
        }
    }

    /// The address that lists all keys.
    fn without_limit(&self, url: &str) -> String {
        let deep = if self.deep { "deep=1&" } else { "" };
        let last = if self.last { "last=1&" } else { "" };
        format!("{url}/check?{deep}{last}limit=0")
    }

    /// With `last=1`, inserts the comparison's end time after the first line.
    fn with_end_time(&self, text: String, ended_ms: UnixMs) -> String {
        match text.split_once('\n') {
            Some((verdict, rest)) if self.last => {
                format!("{verdict}\nThis is the last comparison; it ended at {}.\n{rest}", moment(ended_ms))
            }
            _ => text,
        }
    }
}

fn unavailable(request: &CheckRequest, reason: &str) -> Response {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    if request.json {
        UnavailableJson { error: reason, ..Default::default() }.into_response()
    } else {
        text(status, format!("CANNOT TELL: {reason}\n"))
    }
}

/// A hint on how to run commands in this installation.
fn console(server: &Server) -> String {
    let console = server.config.console.as_ref();
    console.map(|console| format!("  # Commands run here: {console} etcd-sync status\n")).unwrap_or_default()
}

/// Reports a failed comparison together with the last result, which is the only evidence left if the primary is lost.
fn unavailable_with_last_result(server: &Server, request: &CheckRequest, reason: &str, url: &str) -> Response {
    let observed = server.board.last_observed().unwrap_or_default();
    let contact_ms = observed.standby.primary_contact_ms;
    let demoted = observed.source_role.filter(|role| *role == SourceRole::Demoted);
    let situation = observed.situation;
    // The last result's text suggests a failover, which is wrong if another cluster is already the primary.
    let last = server.board.history(|history| history.last(false)).filter(|_| demoted.is_none());
    let advice = situation.as_ref();
    let last =
        last.as_ref().map(|(_, ended_ms, report)| LastCheckSummary { report, ended_ms: *ended_ms, contact_ms, advice });
    let status = StatusCode::SERVICE_UNAVAILABLE;
    if request.json {
        let last = last.as_ref().map(LastCheckSummary::json);
        return UnavailableJson { error: reason, last, source_role: demoted, situation: advice }.into_response();
    }
    let demoted = demoted.map(|role| role.text(Palette::PLAIN)).unwrap_or_default();
    let last = last.map(|last| last.text(&format!("{url}/check?last=1"))).unwrap_or_default();
    let warning = advice.map(|advice| advice.warning(Palette::PLAIN)).unwrap_or_default();
    let advice = advice.map(situation::AdviceReport::comments).unwrap_or_default();
    text(status, format!("{warning}CANNOT TELL: {reason}\n{demoted}{last}{advice}{}", console(server)))
}

/// The monitor's base URL, as the client requested it.
fn url(caller: Option<&Peer>, headers: &HeaderMap) -> String {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    // The header is untrusted, so echo it only if it looks like a host.
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte);
    host.filter(|host| host.bytes().all(allowed))
        .map(|host| format!("{}://{host}", scheme(caller, headers)))
        .unwrap_or_default()
}

/// The answer of `/check` if the clusters cannot be compared.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct UnavailableJson<'a> {
    error: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    source_role: Option<SourceRole>,
    #[serde(skip_serializing_if = "Option::is_none")]
    situation: Option<&'a situation::AdviceReport>,
}

impl UnavailableJson<'_> {
    fn into_response(self) -> Response {
        json(StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", crate::board::json(&self)))
    }
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;
    use axum::http::header::ACCEPT;

    use super::*;

    fn request(query: &str, accept: &str) -> Result<CheckRequest, QueryError> {
        let uri: Uri = format!("/check?{query}").parse().unwrap();
        let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
        CheckRequest::new(Query::try_from_uri(&uri).unwrap(), &headers)
    }

    #[test]
    fn check_defaults_to_text_unless_accept_header_or_query_requests_json() {
        let default_request = request("", "*/*").unwrap();
        assert_eq!(
            default_request,
            CheckRequest { deep: false, full: false, last: false, json: false, fail: false, limit: Some(100) }
        );
        assert!(request("", "application/json, */*").unwrap().json);
        assert!(!request("", "application/json;q=0").unwrap().json);
        assert!(!request("format=text", "application/json").unwrap().json);
        let all = request("format=json&deep=1&fail", "*/*").unwrap();
        assert_eq!(all, CheckRequest { deep: true, full: false, last: false, json: true, fail: true, limit: None });
        assert!(request("last=1", "*/*").unwrap().last);
        assert_eq!(request("limit=0", "*/*").unwrap().limit, None);
        assert_eq!(request("limit=7&format=json", "*/*").unwrap().limit, Some(7));
    }

    #[test]
    fn invalid_query_parameters_are_rejected() {
        for (query, expected) in [
            ("depp=1", "unknown parameter \"depp\""),
            ("deep=yes", "deep: expected 1 or 0"),
            ("limit=-1", "limit: expected a whole number"),
            ("format=xml", "format: expected json or text"),
        ] {
            let problem = request(query, "*/*").unwrap_err().to_string();
            assert!(problem.contains(expected), "{query}: {problem}");
        }
    }
}
