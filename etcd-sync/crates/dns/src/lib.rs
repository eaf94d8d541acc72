//! Queries name servers, and points the platform's domain at another cluster. Code belongs here if it knows DNS, and
//! neither etcd nor the steps of a switch. The decisions and reports are in the pure module [`plan`].

mod command;
mod discovery;
mod drill;
mod error;
pub mod flags;
mod key_file;
mod message;
pub mod plan;
mod rejection;
mod servers;
mod survey;
mod switched;
mod update;
mod verify;
mod wire;

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::join_all;

use self::key_file::read_key;
use self::servers::Server;
use self::update::Primary;
use crate::flags::{DnsChange, DnsConfig};
use crate::plan::{Answer, Change, Family, Propagation, PropagationReport, Records, ServerKind, Target, is_in_zone};

pub use self::error::{DnsError, QueryError};
pub use self::switched::Switched;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Switches and verifies one domain. It remembers the servers, but none of their answers.
#[derive(Clone, Debug)]
pub struct Dns {
    target: Target,
    /// The value of `--domain`. In a drill, the target has another name.
    domain: String,
    /// Set with `--dns-server`.
    primary: Option<Primary>,
    config: DnsConfig,
    run: String,
    /// Set once all servers were found.
    servers: OnceLock<Servers>,
}

/// The servers that are queried. Neither list is empty: a server without an address stands in for a failed search.
#[derive(Clone, Debug)]
struct Servers {
    zone: Vec<Server>,
    resolvers: Vec<Server>,
}

impl Dns {
    /// Returns `None` if no domain is configured. Fails if the key file is unusable.
    pub fn new(config: &DnsConfig) -> Result<Option<Dns>, DnsError> {
        let Some(target) = config.target.clone() else { return Ok(None) };
        let primary = match &config.change {
            DnsChange::Update { server, zone, key_file } => {
                let key = key_file.as_deref().map(read_key).transpose()?;
                Some(Primary { server: server.clone(), zone: zone.clone(), key, apply_timeout: config.verify_timeout })
            }
            DnsChange::Command { .. } | DnsChange::Manual => None,
        };
        Ok(Some(Dns {
            domain: target.name.clone(),
            target,
            primary,
            config: config.clone(),
            run: String::new(),
            servers: OnceLock::new(),
        }))
    }

    /// Returns a copy that passes the run's ID to `--dns-command`.
    pub fn with_run(&self, run: &str) -> Dns {
        Dns { run: run.to_owned(), ..self.clone() }
    }

    pub fn target(&self) -> &Target {
        &self.target
    }

    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Makes the present TTL the target's, if the addresses are correct and `--dns-ttl` is not set.
    pub fn keep_ttl_unless_set(&mut self, now: &Records) {
        if !self.config.is_ttl_set && now.addresses == self.target.addresses {
            self.target.ttl_s = now.ttl_s();
        }
    }

    /// Whether `--dns-ttl` is set.
    pub fn is_ttl_set(&self) -> bool {
        self.config.is_ttl_set
    }

    /// Whether the operator must change the records by hand.
    pub fn is_manual(&self) -> bool {
        self.config.change == DnsChange::Manual
    }

    /// How long [`Dns::verify`] waits.
    pub fn verify_timeout(&self) -> Duration {
        self.config.verify_timeout
    }

    /// Whether the answers match the target, apart from silent servers.
    pub fn points_at_target(&self, answers: &[Answer]) -> bool {
        self.target.propagation(answers) != Propagation::Incomplete
    }

    pub fn report<'a>(&'a self, answers: &'a [Answer]) -> PropagationReport<'a> {
        PropagationReport { target: &self.target, answers }
    }

    /// Reads the current records, or `None` if no server answers. With `--dns-server`, that server must answer.
    ///
    /// If the zone's servers disagree, it returns records that differ from the target. Resolvers are asked only if none
    /// of those servers answers.
    pub async fn current_records(&self) -> Result<Option<Records>, DnsError> {
        if let Some(primary) = &self.primary {
            return Box::pin(primary.current_records(&self.target.name)).await.map(Some);
        }
        let servers = self.find_servers().await;
        let mut answers = self.query_zone(&servers).await;
        if answers.iter().all(|answer| answer.records().is_none()) {
            answers = self.query_resolvers(&servers, &Family::ALL).await;
        }
        let found = answers.iter().filter_map(Answer::records);
        Ok(found.min_by_key(|records| records.addresses == self.target.addresses).cloned())
    }

    pub fn describe<'a>(&'a self, now: Option<&'a Records>) -> Change<'a> {
        let key = self.primary.as_ref().and_then(|primary| primary.key.as_ref()).map(|key| key.name.as_str());
        Change { target: &self.target, method: &self.config.change, key, current: now }
    }

    /// Points the name at the target, unless it has those addresses already. After an error, the outcome may be unknown.
    pub async fn switch(&self) -> Result<Switched, DnsError> {
        match self.current_records().await? {
            Some(now) if now.addresses == self.target.addresses => Ok(Switched::AlreadyAtTarget),
            now => self.replace(now).await,
        }
    }

    /// Replaces the records `now`, which the caller has read, with the target's addresses and TTL.
    pub async fn replace(&self, now: Option<Records>) -> Result<Switched, DnsError> {
        match (&self.primary, &self.config.change) {
            (Some(primary), _) => Box::pin(primary.set(&self.target, now.unwrap_or_default())).await,
            (None, DnsChange::Command { command, timeout }) => {
                command::run(command, *timeout, "set", &self.target, now.as_ref(), &self.run).await?;
                Ok(Switched::CommandSucceeded { command: command.clone() })
            }
            (None, _) => Ok(Switched::Manual(self.describe(now.as_ref()).text())),
        }
    }

    /// Whether the target is the temporary name of a drill.
    pub fn is_drill(&self) -> bool {
        self.target.name != self.domain
    }

    /// Queries the zone's servers. A drill ignores wildcards, which say nothing about its own record.
    async fn query_zone(&self, servers: &Servers) -> Vec<Answer> {
        let name = &self.target.name;
        let query = async |server: &Server| {
            if self.is_drill() { server.query_own(name).await } else { server.query(name, &Family::ALL).await }
        };
        join_all(servers.zone.iter().map(query)).await
    }

    /// Queries the resolvers, unless `families` is empty.
    async fn query_resolvers(&self, servers: &Servers, families: &[Family]) -> Vec<Answer> {
        if families.is_empty() {
            return Vec::new();
        }
        join_all(servers.resolvers.iter().map(|resolver| resolver.query(&self.target.name, families))).await
    }

    async fn find_servers(&self) -> Servers {
        if let Some(servers) = self.servers.get() {
            return servers.clone();
        }
        let resolvers = discovery::resolvers(&self.config.resolvers).await;
        let mut zone = Box::pin(self.find_zone_servers(&resolvers))
            .await
            .unwrap_or_else(|why| vec![Server::new("servers of the zone", ServerKind::Authoritative, Err(why))]);
        if let Some(primary) = &self.primary {
            zone.iter_mut().for_each(|server| server.key.clone_from(&primary.key));
        }
        let are_all_found = zone.iter().chain(&resolvers).all(|server| server.addresses.is_ok());
        let servers = Servers { zone, resolvers };
        if are_all_found { self.servers.get_or_init(|| servers).clone() } else { servers }
    }

    async fn find_zone_servers(&self, resolvers: &[Server]) -> Result<Vec<Server>, QueryError> {
        let given = &self.config.authoritative;
        if !given.is_empty() {
            return Ok(join_all(given.iter().map(|server| Server::resolve(server, ServerKind::Authoritative))).await);
        }
        let name = &self.target.name;
        match (&self.primary, &self.config.zone) {
            (Some(primary), _) => {
                Ok(discovery::primary_and_others(primary.resolve().await, &primary.zone, resolvers).await)
            }
            (_, Some(zone)) if is_in_zone(name, zone) => discovery::servers_of_zone(zone, resolvers).await,
            _ => discovery::servers_of_name(name, &self.domain, resolvers).await,
        }
    }
}
