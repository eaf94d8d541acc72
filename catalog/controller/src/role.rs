//! Reads the local cluster's role from etcd, and publishes it in the role ConfigMap. Also follows the gate.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Auth, Etcd, Labels, Options, TlsFiles, labels};
use common_kube::gate;
use common_kube::role::{self, Observation};
use common_runtime::retry;
use common_text::causes;
use etcd_sync_core::link::role::{DEMOTED, Role};
use etcd_sync_core::link::state::ROLE;
use futures_util::future::join;
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::args::{RoleArgs, RoleFrom};

/// Polling interval for the role. Unlike a watch, a linearizable read cannot miss a change on an isolated member.
const READ_INTERVAL: Duration = Duration::from_millis(250);
const GATE_INTERVAL: Duration = Duration::from_millis(500);
/// The role is unknown after this time without a successful read.
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);
const PUBLISH_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

const LABELS: Labels =
    labels!("local", flags = "--role-", program = "etcd-sync-catalog", permissions = "read access to /etcd-sync/");

/// Tracks whether the role allows writes to replicated objects. An unknown role does not.
#[derive(Clone)]
pub struct Permission {
    /// The latest role; `None` if the role has no source.
    role: Option<watch::Receiver<Option<Observation>>>,
    /// Whether the gate is known to be absent; `None` if the gate does not matter.
    gate_is_absent: Option<watch::Receiver<bool>>,
}

/// The origin of the role.
pub enum Source {
    Etcd(Etcd),
    ConfigMap,
}

/// The reason why the `--role-*` flags select no usable origin.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    #[error("set --role-user and --role-password-file together")]
    IncompleteLogin,
    #[error("the --role-* credentials need --role-endpoints")]
    CredentialsWithoutEndpoints,
    #[error("--role-from=etcd needs the local cluster's etcd: set --role-endpoints")]
    NoEndpoints,
    #[error("{}", causes(.0))]
    Client(common_etcd::Error),
}

/// The origin that the flags select; `None` for a cluster without a pair.
pub fn source(args: &RoleArgs, standby: Option<Etcd>) -> Result<Option<Source>, SourceError> {
    let tls = TlsFiles { ca: args.role_cacert.clone(), cert: args.role_cert.clone(), key: args.role_key.clone() };
    let has_tls = tls.ca.is_some() || tls.cert.is_some() || tls.key.is_some();
    let auth = match (args.role_user.clone(), args.role_password_file.clone()) {
        (Some(user), Some(password_file)) => Some(Auth { user, password_file }),
        (None, None) => None,
        _ => return Err(SourceError::IncompleteLogin),
    };
    match (args.role_from, args.role_endpoints.is_empty()) {
        (Some(RoleFrom::None), _) => Ok(None),
        (Some(RoleFrom::Configmap), _) => Ok(Some(Source::ConfigMap)),
        (_, false) => {
            let options = Options {
                tls: has_tls.then_some(tls),
                auth,
                server_name: args.role_server_name.clone(),
                probe_key: Bytes::from_static(ROLE),
                ..Options::new(&LABELS, args.role_endpoints.clone())
            };
            Etcd::new(options).map(|etcd| Some(Source::Etcd(etcd))).map_err(SourceError::Client)
        }
        _ if has_tls || auth.is_some() => Err(SourceError::CredentialsWithoutEndpoints),
        (Some(RoleFrom::Etcd), true) if standby.is_none() => Err(SourceError::NoEndpoints),
        _ => Ok(standby.map(Source::Etcd)),
    }
}

/// Tracks the cluster's role. Returns a handle that reports whether writes are allowed, and a future that keeps it and
/// the role ConfigMap current. Without a source, writes are always allowed and nothing is published.
pub fn follow(source: Option<Source>, local: kube::Client, namespace: String) -> (Permission, impl Future<Output = !>) {
    let (sender, receiver) = watch::channel(None);
    let permission = Permission { role: source.is_some().then(|| receiver.clone()), gate_is_absent: None };
    (permission, async move {
        match source {
            Some(Source::Etcd(etcd)) => {
                join(read(|| from_etcd(&etcd), &sender), publish(local, &namespace, receiver)).await.0
            }
            Some(Source::ConfigMap) => read(|| from_config_map(&local, &namespace), &sender).await,
            None => pending().await,
        }
    })
}

impl Permission {
    /// Returns a permission that also needs the gate's absence, and a future that keeps it current. With
    /// `--role-from=none`, the gate is not read.
    pub fn with_gate(&self, args: &RoleArgs, local: &kube::Client) -> (Permission, impl Future<Output = !>) {
        let obeys_gate = args.role_from != Some(RoleFrom::None);
        let (sender, receiver) = watch::channel(false);
        let permission = Permission { role: self.role.clone(), gate_is_absent: obeys_gate.then_some(receiver) };
        (permission, async move { if obeys_gate { follow_gate(local, &sender).await } else { pending().await } })
    }

    /// Waits until writes are allowed.
    pub async fn wait_until_granted(&mut self) {
        self.wait_for(true).await;
    }

    /// Waits until writes are not allowed.
    pub async fn wait_until_revoked(&mut self) {
        self.wait_for(false).await;
    }

    async fn wait_for(&mut self, wanted: bool) {
        while self.is_granted() != wanted {
            tokio::select! {
                () = changed(&mut self.role) => {}
                () = changed(&mut self.gate_is_absent) => {}
            }
        }
    }

    fn is_granted(&self) -> bool {
        let now = Timestamp::now();
        let role_allows =
            self.role.as_ref().is_none_or(|role| role.borrow().as_ref().is_some_and(|seen| seen.allows_writes(now)));
        role_allows && self.gate_is_absent.as_ref().is_none_or(|is_absent| *is_absent.borrow())
    }
}

/// Waits for a new value. Never completes without a sender.
async fn changed<T>(receiver: &mut Option<watch::Receiver<T>>) {
    let Some(receiver) = receiver else { return pending().await };
    if receiver.changed().await.is_err() {
        pending().await
    }
}

/// Keeps `is_absent` current. An unreadable gate counts as present.
async fn follow_gate(local: &kube::Client, is_absent: &watch::Sender<bool>) -> ! {
    let name = format!("{}/{}", gate::NAMESPACE, gate::NAME);
    let mut last_state = None;
    let mut last_error = None;
    let read = || gate::read(local.clone());
    role::follow(read, GATE_INTERVAL, UNKNOWN_AFTER, |result| {
        let Ok(found) = result.transpose().map_err(|error| last_error = Some(causes(&error))) else { return };
        let problem = last_error.take().unwrap_or_else(|| "no answer".to_owned());
        let exists = found.map(|gate| gate.is_some());
        if last_state.replace(exists) == Some(exists) {
            return;
        }
        match exists {
            Some(true) => info!("the cluster has the gate {name} of a standby, so the policy controllers do not run"),
            Some(false) => {}
            None => warn!("cannot read the gate {name}, so the policy controllers do not run: {problem}"),
        }
        is_absent.send_replace(exists == Some(false));
    })
    .await
}

async fn from_etcd(etcd: &Etcd) -> Result<Observation, common_etcd::Error> {
    let observed_at = Timestamp::now();
    let (found, _) = etcd.get(ROLE).await?;
    Ok(Observation { role: name(Role::of_key(found.as_ref())), observed_at })
}

/// Reads the role from the ConfigMap. The role is `unknown` if the ConfigMap is missing or outdated.
async fn from_config_map(local: &kube::Client, namespace: &str) -> Result<Observation, kube::Error> {
    let found = role::read(local.clone(), namespace).await?;
    let now = Timestamp::now();
    let recent = found.filter(|seen| seen.is_recent(now));
    Ok(recent.unwrap_or_else(|| Observation { role: "unknown".to_owned(), observed_at: now }))
}

async fn read<E: std::error::Error + 'static, F: Future<Output = Result<Observation, E>>>(
    observe: impl Fn() -> F,
    latest: &watch::Sender<Option<Observation>>,
) -> ! {
    let mut is_failing = false;
    let mut last_error = None;
    role::follow(observe, READ_INTERVAL, UNKNOWN_AFTER, |result| {
        let Ok(seen) = result.transpose().map_err(|error| last_error = Some(causes(&error))) else { return };
        let problem = last_error.take().unwrap_or_else(|| "no answer".to_owned());
        match &seen {
            Some(seen) if latest.borrow().as_ref().is_none_or(|last| last.role != seen.role) => {
                info!(role = ?seen.role, "read the local cluster's role");
            }
            None if !is_failing => {
                warn!("cannot read the local cluster's role, so the controllers do not run: {problem}");
            }
            _ => {}
        }
        is_failing = seen.is_none();
        latest.send_replace(seen);
    })
    .await
}

/// Writes the observed role to the ConfigMap. Every replica does so, so that a promotion does not wait for an election.
/// Only new observations are written, so a replica that cannot reach etcd never refreshes a stale role.
async fn publish(local: kube::Client, namespace: &str, mut latest: watch::Receiver<Option<Observation>>) -> ! {
    let what = format!("write the ConfigMap {namespace}/{}", role::NAME);
    let mut published: Option<(Observation, Instant)> = None;
    let mut warned = None;
    loop {
        let is_due = |seen: &Observation| match &published {
            Some((last, at)) => seen.role != last.role || seen != last && at.elapsed() >= PUBLISH_INTERVAL,
            None => true,
        };
        if latest.wait_for(|seen| seen.as_ref().is_some_and(is_due)).await.is_err() {
            pending::<()>().await;
        }
        let write = role::publish(local.clone(), namespace, || latest.borrow().clone());
        match common_kube::request("local cluster", &what, write).await {
            Ok(seen) => {
                published = seen.map(|seen| (seen, Instant::now()));
                warned = None;
            }
            Err(error) if error.status() == Some(409) => sleep(retry::jitter(READ_INTERVAL)).await,
            Err(error) => {
                let text = error.to_string();
                if warned.replace(text.clone()).as_ref() != Some(&text) {
                    warn!("{text}");
                }
                // The failed write may have been applied, so the published value is now unknown.
                published = None;
                sleep(retry::jitter(RETRY_PAUSE)).await;
            }
        }
    }
}

fn name(role: Role) -> String {
    match role {
        Role::None => "none".to_owned(),
        Role::Standby => "standby".to_owned(),
        Role::Primary => "primary".to_owned(),
        Role::Demoted { token } => format!("{DEMOTED}{token}"),
        // Do not publish an unrecognized value verbatim: it could be `none`, which would allow writes.
        Role::Other(_) => "unknown".to_owned(),
    }
}
