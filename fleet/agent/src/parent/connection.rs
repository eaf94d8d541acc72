//! The loop that keeps the agent registered.

use std::mem::{discriminant, replace};
use std::time::{Duration, Instant};

use common_runtime::pem;
use common_runtime::retry::Backoff;
use etcd_sync_fleet_api::StateLog;
use kube::Client;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::info;

use super::args::{ParentArgs, Settings};
use super::client::{Failure, client};
use super::register::{self, ApprovedRegistration};
use super::report::Reporter;
use super::trust;
use crate::storage::{Credentials, Identity, Storage};

const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_UNREACHABLE: Duration = Duration::from_secs(5);
const RETRY_REFUSED: Duration = Duration::from_secs(30);

/// The state of the leading agent.
pub struct Connection<'a> {
    args: &'a ParentArgs,
    storage: Storage,
    identity: Identity,
    reporter: Reporter,
    settings: Settings,
    credentials: Credentials,
    /// Logs settings errors, which do not stop the heartbeats.
    settings_log: StateLog,
    renewal_log: StateLog,
}

impl<'a> Connection<'a> {
    pub fn new(
        args: &'a ParentArgs,
        storage: Storage,
        identity: Identity,
        credentials: Credentials,
        reporter: Reporter,
    ) -> Self {
        Connection {
            args,
            storage,
            identity,
            reporter,
            settings: Default::default(),
            credentials,
            settings_log: Default::default(),
            renewal_log: Default::default(),
        }
    }

    /// Registers and sends heartbeats, and keeps the current failure in `failures`. Never returns.
    pub async fn run(mut self, failures: watch::Sender<Option<String>>) {
        let publish_failure = |log: &StateLog| {
            failures.send_if_modified(|shared| replace(shared, log.current_error().map(str::to_owned)) != *shared);
        };
        let mut log = StateLog::default();
        let mut storage_log = StateLog::default();
        let mut saved = self.credentials.clone();
        let mut open = None;
        let mut retry = None;
        loop {
            let started = Instant::now();
            // After a switchover, the old site still responds. Reconnect after every two heartbeats, so that the
            // parent's domain name is resolved again.
            let result = match open.take() {
                Some(client) => self.report(&client).await,
                None => self.connect().await.map(|client| open = Some(client)),
            };
            if saved != self.credentials && storage_log.record(self.storage.save(&self.credentials).await).is_some() {
                saved = self.credentials.clone();
            }
            let Err(failure) = result else {
                if log.record_success() {
                    info!("the parent accepts heartbeats");
                }
                publish_failure(&log);
                retry = None;
                self.reporter.wait_for_next_heartbeat(started).await;
                continue;
            };
            log.log_failure(&failure);
            publish_failure(&log);
            let kind = discriminant(&failure);
            let max = if matches!(failure, Failure::Refused(_)) { RETRY_REFUSED } else { RETRY_UNREACHABLE };
            retry = retry.filter(|(earlier, _)| *earlier == kind);
            let (_, backoff) = retry.get_or_insert_with(|| (kind, Backoff::exponential(RETRY_FIRST, max)));
            sleep(backoff.next_pause().min(max)).await;
        }
    }

    /// Verifies the parent on a new connection, and sends a heartbeat.
    async fn connect(&mut self) -> Result<Client, Failure> {
        self.reload_settings().await?;
        let pinned_cas = trust::trusted_certificates(&self.settings, &self.credentials.ca);
        self.credentials.ca = pem::encode(&pinned_cas);
        if !pinned_cas.is_empty() {
            match self.authenticate().await {
                // The domain may now point to another site, whose CA is known only by its hash. Discover that CA below.
                Err(Failure::Tls(_)) if !self.settings.ca_hashes.is_empty() => {}
                result => return result,
            }
        }
        self.credentials.ca = pem::encode(&trust::discover_parent_ca(&self.settings, pinned_cas).await?);
        self.authenticate().await
    }

    /// Reloads the settings, keeping the previous ones if the new ones are invalid.
    async fn reload_settings(&mut self) -> Result<(), Failure> {
        match self.args.settings(&self.storage).await {
            Ok(settings) => {
                self.settings_log.record_success();
                self.settings = settings;
            }
            Err(error) if self.settings.url.is_empty() => return Err(Failure::Settings(error.to_string())),
            Err(error) => self.settings_log.log_failure(format!("{error}; keeping the previous settings")),
        }
        if self.credentials.url != self.settings.url {
            info!(url = self.settings.url, "registering with a new parent");
            self.credentials = Credentials { url: self.settings.url.clone(), ..Credentials::default() };
            self.reporter.end_session();
        }
        Ok(())
    }

    /// Tries the stored token, and then the registration token. A refused token is kept until there is another, because an API
    /// server that has just started can refuse a valid one.
    async fn authenticate(&mut self) -> Result<Client, Failure> {
        if !self.credentials.token.is_empty() {
            match self.report_with_stored_token().await {
                Ok(client) => return Ok(self.renew(client).await),
                Err(Failure::Refused(_) | Failure::Waiting(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        let grant = self.register().await?;
        self.store_grant(grant);
        self.report_with_stored_token().await
    }

    /// Picks up a renewed token, or recreates a deleted request. Returns the client for the next heartbeat.
    async fn renew(&mut self, client: Client) -> Client {
        let result = match self.obtain(client.clone()).await {
            Err(Failure::Refused(_)) => self.register().await,
            result => result,
        };
        match self.renewal_log.record(result.map_err(|failure| format!("cannot renew the token: {failure}"))) {
            Some(grant) if grant.token != self.credentials.token => {
                self.store_grant(grant);
                self.client(&self.credentials.token).unwrap_or(client)
            }
            _ => client,
        }
    }

    async fn register(&self) -> Result<ApprovedRegistration, Failure> {
        if self.settings.token.is_empty() {
            let advice = "set regToken in the registration Secret, or --cluster-reg-token";
            return Err(Failure::Settings(format!("a registration token is needed; {advice}")));
        }
        self.obtain(self.client(&self.settings.token)?).await
    }

    async fn obtain(&self, client: Client) -> Result<ApprovedRegistration, Failure> {
        register::obtain_registration(client, &self.identity, self.args.spec(&self.identity.cluster_id)).await
    }

    fn store_grant(&mut self, grant: ApprovedRegistration) {
        if grant.token != self.credentials.token {
            info!("received a new token");
        }
        self.credentials.token = grant.token;
        self.credentials.namespace = grant.namespace;
    }

    async fn report_with_stored_token(&mut self) -> Result<Client, Failure> {
        let client = self.client(&self.credentials.token)?;
        self.report(&client).await.map(|()| client)
    }

    async fn report(&mut self, client: &Client) -> Result<(), Failure> {
        self.reporter.report(client, &self.identity.cluster_id, &self.credentials.namespace).await
    }

    fn client(&self, token: &str) -> Result<Client, Failure> {
        client(&self.settings.url, trust::trusted_certificates(&self.settings, &self.credentials.ca), token)
    }
}
