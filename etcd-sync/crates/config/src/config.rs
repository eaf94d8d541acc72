//! The validated configuration of a link.

use std::path::PathBuf;
use std::sync::Arc;

use common_etcd::Compression;
use common_kms::{Encryption, EncryptionError};
use common_runtime::config::{ConfigError, Environment};
use common_runtime::logging::LogConfig;
use common_runtime::{Program, Restart};
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_core::scope::{Scope, ScopeConfig, ScopeError};

use crate::api_servers::{self, ApiServers};
use crate::args::{CompressionArg, GlobalArgs, RangeStreamArg};
use crate::connection::Connection;
use crate::environment::{service_host, state_folder};
use crate::profiles_file;
use crate::rules_file::RulesFile;

/// The settings that all programs of a link have.
#[derive(Clone, Debug)]
pub struct Config {
    /// The link's name. Its state is stored under `/etcd-sync/<link>/`.
    pub link: String,
    /// Whether the direction of the link follows the roles of the clusters (`--follow-roles`).
    pub follow_roles: bool,
    /// The direction of `primary` and `standby`, relative to the flags.
    pub direction: Direction,
    /// Requested when the process must start again with new rules or in another direction.
    pub restart: Restart,
    /// Warnings that the operator has reviewed, each as `CHECK[:ID][:SUBJECT]`.
    pub reviewed: Vec<String>,
    pub log: LogConfig,
    pub otlp_endpoint: Option<String>,
    /// The cluster that is read.
    pub primary: Connection,
    /// The cluster that is written.
    pub standby: Connection,
    pub scope: Arc<Scope>,
    /// The command uses a record even if it was written with another scope (`--accept-other-scope`).
    pub accepts_other_scope: bool,
    /// The source of additional scope rules.
    pub rules_file: Option<RulesFile>,
    /// File with the API servers' EncryptionConfiguration.
    pub encryption_config: Option<PathBuf>,
    pub api_servers: ApiServers,
}

/// The etcds whose endpoints must be given.
#[derive(Clone, Copy, Debug)]
pub struct NeedsEtcd {
    pub primary: bool,
    pub standby: bool,
}

impl NeedsEtcd {
    pub const BOTH: NeedsEtcd = NeedsEtcd { primary: true, standby: true };
}

impl Config {
    /// Validates the flags. `environment` describes the cluster that the program runs in.
    pub fn new(global: GlobalArgs, needs: NeedsEtcd, environment: &Environment) -> Result<Self, ConfigError> {
        if global.primary_name.is_some() && global.primary_name == global.standby_name {
            let problem = "it must differ from --primary-name".to_owned();
            return Err(ConfigError::Value { origin: "--standby-name".to_owned(), problem });
        }
        let profiles = global.scope.profiles_file.as_deref().map(profiles_file::read).transpose()?.unwrap_or_default();
        let path = global.scope.rules_file.clone();
        let flags = ScopeConfig { profiles, ..global.scope.into() };
        let scope = Scope::new(&flags).map_err(|source| ConfigError::Value {
            origin: scope_flags(&source).to_owned(),
            problem: source.to_string(),
        })?;
        let rules_file = path.map(|path| RulesFile { path, flags, in_pod: service_host(environment).is_some() });
        let scope = rules_file.as_ref().map_or(Ok(scope), RulesFile::scope)?;
        let proxy = global.primary_proxy.proxy()?;
        let mut primary = Connection::new(Side::Primary, global.primary.into(), needs.primary, environment)?
            .with_name(global.primary_name);
        let mut standby = Connection::new(Side::Standby, global.standby.into(), needs.standby, environment)?
            .with_name(global.standby_name);
        primary.options.proxy = proxy.clone();
        primary.options.compression = match global.primary_compression {
            CompressionArg::Auto => Compression::Auto,
            CompressionArg::Gzip => Compression::Gzip,
            CompressionArg::None => Compression::None,
        };
        let quota_bytes = global.quota_backend_bytes.and_then(|bytes| i64::try_from(bytes).ok());
        for options in [&mut primary.options, &mut standby.options] {
            options.range_stream = global.range_stream == RangeStreamArg::Auto;
            options.quota_bytes = quota_bytes.filter(|bytes| *bytes > 0);
        }
        let state_folder = state_folder(environment);
        Ok(Config {
            primary: primary.with_known_members(state_folder.as_deref(), &standby, &global.link),
            standby: standby.with_known_members(state_folder.as_deref(), &primary, &global.link),
            link: global.link,
            follow_roles: global.follow_roles,
            direction: Direction::Configured,
            restart: Restart::default(),
            reviewed: global.reviewed,
            rules_file,
            otlp_endpoint: global.traces.otlp_endpoint,
            log: LogConfig { detail: global.detail, ..global.log.into() },
            scope: Arc::new(scope),
            accepts_other_scope: false,
            encryption_config: global.kubernetes.encryption_config.clone(),
            api_servers: api_servers::api_servers(global.kubernetes, proxy, environment)?,
        })
    }

    /// The runtime settings of a program with this configuration.
    pub fn program(&self, name: &'static str, worker_threads: usize) -> Program {
        let restart = self.restart.clone();
        Program { name, worker_threads, log: self.log, otlp_endpoint: self.otlp_endpoint.clone(), restart }
    }

    /// Whether the command may use a record with this fingerprint of the scope.
    pub fn accepts_scope(&self, recorded: &str) -> bool {
        self.accepts_other_scope || self.scope.matches(recorded)
    }

    /// Whether `--follow-roles` has reversed the configured direction.
    pub fn is_reversed_by_roles(&self) -> bool {
        self.follow_roles && self.direction == Direction::Reversed
    }

    /// The same link in the other direction.
    pub fn reversed(self) -> Self {
        let primary = self.standby.reversed();
        let standby = self.primary.reversed();
        let api_servers = self.api_servers.reversed();
        let direction = self.direction.opposite();
        Config { primary, standby, api_servers, direction, ..self }
    }

    /// Sets the link's direction. Compression applies to the cluster that is read; all other settings stay with their
    /// cluster.
    pub fn with_direction(mut self, direction: Direction) -> Self {
        if direction == self.direction {
            return self;
        }
        std::mem::swap(&mut self.primary.options.compression, &mut self.standby.options.compression);
        self.reversed()
    }

    pub fn connection(&self, side: Side) -> &Connection {
        match side {
            Side::Primary => &self.primary,
            Side::Standby => &self.standby,
        }
    }

    pub fn names(&self) -> SiteNames {
        Sides { primary: &self.primary, standby: &self.standby }.map(|cluster| cluster.name().map(str::to_owned))
    }

    pub fn with_names(self, SiteNames { primary, standby }: SiteNames) -> Self {
        Config { primary: self.primary.with_name(primary), standby: self.standby.with_name(standby), ..self }
    }

    /// The [label](Connection::label) of each cluster.
    pub fn labels(&self) -> Sides<String> {
        Sides { primary: self.primary.label(), standby: self.standby.label() }
    }

    /// The primary's configured etcd endpoints, and the URL of its API server.
    pub fn primary_addresses(&self) -> Vec<String> {
        let api_server = self.api_servers.primary.as_ref().map(|server| &server.url);
        self.primary.endpoints().iter().chain(api_server).cloned().collect()
    }

    /// Loads the decryption keys from the file's current content.
    pub fn encryption(&self) -> Result<Encryption, EncryptionError> {
        Encryption::load(self.encryption_config.as_deref())
    }

    /// Like [`Config::encryption`], for work that can do without the keys if their file cannot be used.
    pub fn encryption_or_none(&self) -> Encryption {
        self.encryption().unwrap_or_else(|_| Encryption::none())
    }
}

/// The flags to name in the message for a scope error.
fn scope_flags(error: &ScopeError) -> &'static str {
    match error {
        ScopeError::NoPrefix
        | ScopeError::EmptyPrefix
        | ScopeError::OverlappingPrefixes { .. }
        | ScopeError::ForbiddenPrefix { .. } => "--prefix, --plain-prefix",
        ScopeError::BadResource(_) => "--defer",
        ScopeError::BadController(_) | ScopeError::TooManyControllers(_) => "--run-controller, --hold-controller",
        ScopeError::BadNamespacePattern(flag, _) | ScopeError::TooManyNamespacePatterns(flag, _) => flag,
        ScopeError::BadReader(_) | ScopeError::TooManyReaders(_) => "--allow-reader",
        ScopeError::EssentialController(_) => "--hold-controller",
        ScopeError::BadNamespace(_) | ScopeError::Contradiction(_) => "--exclude-namespace, --include-namespace",
        ScopeError::NotExcluded { .. } | ScopeError::OwnNamespace(_) => "--include-namespace",
        ScopeError::BadRule { .. } | ScopeError::TooManyRules(_) => "--rule",
        ScopeError::BadPattern { .. } => "--profiles-file",
    }
}
