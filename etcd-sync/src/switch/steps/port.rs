//! The step `client-port`: checks whether the old primary's etcd is still reachable.

use std::time::Duration;

use common_net::Proxy;
use etcd_sync_model::journal::{Details, StepOutcome};
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::switch::Context;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Warns if the old primary's client port is open. This is no failure, because the role already blocks all
/// synchronizers.
pub async fn client_port(context: &Context<'_>) -> StepOutcome {
    let proxy = context.config.primary.proxy();
    let tried = join_all(
        context.pair.primary.addresses().into_iter().map(async |at| (is_open(proxy, &at.host, at.port).await, at)),
    );
    let open: Vec<String> =
        tried.await.into_iter().filter(|(open, _)| *open).map(|(_, at)| at.authority().to_owned()).collect();
    if open.is_empty() {
        let route = proxy.map(|proxy| format!(" through the proxy {}", proxy.url)).unwrap_or_default();
        return StepOutcome::done(
            Details::PortChecked { open },
            format!("the old primary's etcd is unreachable{route}"),
        );
    }
    let message = format!(
        "the old primary's client port is still open at {} (possibly only its load balancer). No synchronizer \
         can write to the new primary",
        open.join(", ")
    );
    StepOutcome::warned(Details::PortChecked { open }, message)
}

async fn is_open(proxy: Option<&Proxy>, host: &str, port: u16) -> bool {
    matches!(timeout(CONNECT_TIMEOUT, common_net::connect(proxy, host, port)).await, Ok(Ok(_)))
}
