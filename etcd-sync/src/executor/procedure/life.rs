//! Who answers for the primary: its etcd, its API server, and whatever else answers at its addresses.

use std::time::{Duration, Instant};

use axum::http::Request;
use common_etcd::{Error, Etcd, Options};
use common_runtime::retry;
use etcd_sync_cluster::ApiServers;
use etcd_sync_config::{Config, Connection};
use etcd_sync_planner::procedure::life::{Life, Server};
use etcd_sync_store::link::pair::Pair;
use futures_util::future::join_all;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::PRIMARY_PATIENCE;
use crate::executor::readiness::answering;
use crate::executor::reconnect::{BROKEN_PAUSE, BROKEN_TRIES};

/// Between two looks.
const PAUSE: Duration = Duration::from_secs(1);

/// What an API server can only answer when its etcd has a quorum.
const READ_WITH_QUORUM: &str = "/api/v1/namespaces/kube-system";

/// Looks for some time whether it serves: an election, or a load balancer that changes its mind, is no end. It ends at once when the primary
/// serves.
pub async fn watched(config: &Config, pair: &Pair, time: Duration) -> Life {
    let until = Instant::now() + time;
    let mut life = Life::Silent;
    loop {
        life = life.max(primary_life(config, pair).await);
        if matches!(life, Life::Serves(_)) || Instant::now() + PAUSE >= until {
            return life;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Asks the primary's etcd and its API server, and where neither serves, whatever else there may answer.
pub async fn primary_life(config: &Config, pair: &Pair) -> Life {
    let ask = async {
        let (etcd, api_server) = tokio::join!(etcd_life(&config.primary), api_server_life(&config.api_servers));
        match etcd.max(api_server) {
            Life::Silent => answering(config, pair).await.map_or(Life::Silent, Life::Answers),
            life => life,
        }
    };
    // What fails is the answer: the log would say it every second, to somebody who reads the plan.
    let life = ask.with_subscriber(NoSubscriber::new()).await;
    match config.primary.proxy() {
        Some(proxy) => life.through_proxy(&proxy.url.to_string()),
        None => life,
    }
}

/// One that is not ready may serve all the same: a single check of many fails.
async fn api_server_life(servers: &ApiServers) -> Life {
    let Ok(Some(cluster)) = servers.primary_cluster() else { return Life::Silent };
    let url = cluster.access().url();
    let ask = async |path: &str| {
        let request = Request::get(path).body(Vec::new()).expect("the path is one");
        tokio::time::timeout(PRIMARY_PATIENCE, cluster.client().request_text(request)).await
    };
    let serves = || Life::Serves(Server::Api(url.to_owned()));
    let answers = || Life::Answers(format!("its API server {url}"));
    match ask("/readyz").await {
        Ok(Ok(_)) => serves(),
        Ok(Err(kube::Error::Api(status))) if matches!(status.code, 401 | 403) => {
            Life::Unknown(format!("its API server {url} rejects the token; check --primary-api-token-file"))
        }
        Ok(Err(kube::Error::Api(_))) => match ask(READ_WITH_QUORUM).await {
            Ok(Ok(_)) => serves(),
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 401 | 403) => Life::Unknown(format!(
                "its API server {url} is not ready, and the token may not read namespaces to check whether it still \
                 serves"
            )),
            _ => answers(),
        },
        Ok(Err(_)) | Err(_) => Life::Silent,
    }
}

/// Every member is asked by itself and all at once: one that hangs must not use up the patience for those that live.
async fn etcd_life(primary: &Connection) -> Life {
    let lives = primary.endpoints().iter().map(async |endpoint| {
        match Etcd::new(Options { endpoints: vec![endpoint.clone()], ..primary.options() }) {
            Ok(member) => member_life(endpoint, &member).await,
            Err(error) => Life::Unknown(error.to_string()),
        }
    });
    Life::of(join_all(lives).await)
}

/// A server that refuses our certificate ends the connection right behind the handshake: often that is all that is seen of it,
/// and its reason only now and then. So a connection that broke is tried again, and where there was TLS it was no silence.
async fn member_life(endpoint: &str, member: &Etcd) -> Life {
    let mut broke = None;
    let asked = async {
        for _ in 0..BROKEN_TRIES {
            match member.identity().await {
                Ok(_) => return Life::Serves(Server::Etcd),
                Err(error @ Error::Broken { .. }) => broke = Some(error.to_string()),
                Err(error) if error.is_closed_unanswered() => {}
                Err(Error::LostQuorum { .. }) => return Life::Answers(format!("its etcd {endpoint}")),
                Err(Error::Connect { .. } | Error::Timeout { .. }) => {
                    broke = None;
                    return Life::Silent;
                }
                Err(error) => return Life::Unknown(error.to_string()),
            }
            tokio::time::sleep(retry::jitter(BROKEN_PAUSE)).await;
        }
        Life::Silent
    };
    match (tokio::time::timeout(PRIMARY_PATIENCE, asked).await, broke) {
        (Ok(Life::Silent) | Err(_), Some(why)) if !endpoint.starts_with("http://") => Life::Unknown(why),
        (Ok(life), _) => life,
        (Err(_), _) => Life::Silent,
    }
}
