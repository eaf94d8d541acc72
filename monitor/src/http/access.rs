//! Access control of the monitor's HTTP server.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use common_http::auth::{Authentication, Realm};
use common_http::host::{UnknownHost, check_host};
use common_http::response::text;

use super::Server;

/// The monitor's names on the login page and in the cookie.
pub const REALM: Realm = Realm { title: "etcd-sync monitor", name: "monitor", cookie: "etcd-sync-monitor" };

/// The only protected path that also serves anonymous clients.
const CHECK: &str = "/check";

/// Exempt from the host check: metrics contain only numbers, and Prometheus may use any host name.
const METRICS: &str = "/metrics";

/// Refuses a request that needs the token and lacks it, and adds its [`Authentication`] to any other.
pub async fn authorize(State(server): State<Arc<Server>>, mut request: Request, next: Next) -> Response {
    let authentication = match server.auth.authenticate(&request) {
        Ok(authentication) => authentication,
        Err(error) => return server.auth.unavailable(&error),
    };
    let path = request.uri().path();
    if authentication == Authentication::Anonymous && path != CHECK {
        return server.auth.challenge(request.uri(), request.headers());
    }
    // The host check prevents DNS rebinding. A rebinding page lacks the token, so authenticated requests may use any
    // name.
    if authentication != Authentication::Authenticated
        && path != METRICS
        && let Err(host) = check_host(&request, &server.config.args.allowed_host)
    {
        return text(StatusCode::FORBIDDEN, host_refusal(&host));
    }
    request.extensions_mut().insert(authentication);
    next.run(request).await
}

fn host_refusal(UnknownHost(name): &UnknownHost) -> String {
    format!(
        "this monitor does not know the name {name}: use its IP address or its Service's name, send the token, or start it with \
         --allowed-host={name} (chart: monitor.allowedHosts)\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_refusal_suggests_the_allowed_host_flag() {
        assert!(host_refusal(&UnknownHost("dr.example".into())).contains("--allowed-host=dr.example"));
    }
}
