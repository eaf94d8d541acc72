//! Flags that select the synchronized keys.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::{Switch, non_empty_text};
use etcd_sync_core::scope::rules::SYSTEM_NAMESPACES;
use etcd_sync_core::scope::{EXCLUDED_NAMESPACES, ScopeConfig};

/// The flag value for an empty list.
const NONE: &str = "none";

/// The flags of the scope. `Scope::new` validates them.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Scope")]
pub struct ScopeArgs {
    /// Key prefixes of the API servers (their --etcd-prefix).
    ///
    /// Use `none` if the etcd has no Kubernetes data. Comma-separated or repeated.
    #[arg(
        long, global = true, value_name = "PREFIX,...", value_delimiter = ',', value_parser = non_empty_text,
        default_value = "/registry/"
    )]
    pub prefix: Vec<String>,

    /// Key prefix of a program other than Kubernetes.
    ///
    /// The rules for Kubernetes do not apply to its keys. May be repeated.
    #[arg(long, global = true, value_name = "PREFIX", value_parser = plain_prefix)]
    pub plain_prefix: Vec<String>,

    /// Synchronize all keys of an etcd without Kubernetes, except /etcd-sync/ (docs/plain-etcd.md)
    #[arg(long, global = true, switch = false)]
    pub all_keys: bool,

    /// Rule that includes or excludes keys.
    ///
    /// Examples: `include secrets namespace=cpaas-system name=plan-*`, `exclude key=/registry/configmaps/apps/one`. May
    /// be repeated; the first matching rule decides. Rules take precedence over excluded namespaces and the
    /// cluster-local policy.
    #[arg(long, global = true, value_name = "RULE", value_parser = non_empty_text)]
    pub rule: Vec<String>,

    /// File with more rules, one per line.
    ///
    /// They apply after those of --rule. The synchronizer and the monitor reload the file when it changes.
    #[arg(long, global = true, value_name = "FILE")]
    pub rules_file: Option<PathBuf>,

    /// YAML file with your own resource profiles (docs/scope.md).
    ///
    /// They take precedence over the built-in profiles. The file is read at startup.
    #[arg(long, global = true, value_name = "FILE")]
    pub profiles_file: Option<PathBuf>,

    /// Additional namespaces to exclude.
    ///
    /// `default`, `cpaas-system` and others are excluded by default (docs/scope.md). `none` removes these defaults,
    /// except the three `kube-*` namespaces. Comma-separated or repeated.
    #[arg(long, global = true, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub exclude_namespace: Vec<String>,

    /// Namespaces to synchronize although they are excluded by default.
    ///
    /// Comma-separated or repeated.
    #[arg(long, global = true, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub include_namespace: Vec<String>,

    /// Copy the workload clusters of Alauda Container Platform.
    ///
    /// Copies their objects and credentials in `cpaas-system`, and the platform's identity providers and alert rules.
    /// Objects of the cluster `global` are never copied (docs/install-platform.md).
    #[arg(long, global = true, switch = false)]
    pub workload_clusters: bool,

    /// Keep volumes and unbound claims live on the standby.
    ///
    /// By default they wait outside `/registry` until the promotion. With this flag, the standby's volume controller
    /// and storage driver may act on the primary's real volumes.
    #[arg(long, global = true, switch = false)]
    pub live_volumes: bool,

    /// Resources whose objects wait until the promotion, together with the objects that they own.
    ///
    /// Use it for resources that act outside the cluster and have no profile. Name them as for kubectl, such as
    /// `backups.example.com`. Comma-separated or repeated.
    #[arg(long, global = true, value_name = "RESOURCE,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub defer: Vec<String>,

    /// Namespaces whose pods run on a passive standby.
    ///
    /// `*` matches any characters, and `none` is the empty list. The pair records the list. Default: the recorded list,
    /// or none. Comma-separated or repeated.
    #[arg(long, global = true, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = list_entry)]
    pub run_namespace: Vec<String>,

    /// Copied namespaces in which the standby's own workloads may be ended and replaced.
    ///
    /// The copies get their pods at the promotion. Without this, a pair pauses before it ends or replaces a workload of the
    /// standby. `*` matches any characters. Comma-separated or repeated.
    #[arg(long, global = true, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub block_namespace: Vec<String>,

    /// Service accounts whose programs destroy nothing when objects disappear.
    ///
    /// Before live objects begin to wait, a pair pauses if another running program may read them. `*` matches any
    /// characters. Comma-separated or repeated.
    #[arg(long, global = true, value_name = "NAMESPACE/NAME,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub allow_reader: Vec<String>,

    /// Controllers that run on a passive standby.
    ///
    /// Name their Leases, as in `flux-system/*`. They act on the copied objects that are live. Comma-separated or
    /// repeated.
    #[arg(long, global = true, value_name = "NAMESPACE/LEASE,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub run_controller: Vec<String>,

    /// Controllers to hold in excluded namespaces.
    ///
    /// Name their Leases, as in `kube-system/cert-manager-controller`. Comma-separated or repeated.
    #[arg(long, global = true, value_name = "NAMESPACE/LEASE,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub hold_controller: Vec<String>,
}

impl From<ScopeArgs> for ScopeConfig {
    fn from(args: ScopeArgs) -> Self {
        let mut excluded = args.exclude_namespace;
        let mut included = args.include_namespace;
        if excluded.iter().any(|name| name == NONE) {
            excluded.retain(|name| name != NONE);
            let remains_excluded =
                |name: &&str| SYSTEM_NAMESPACES.contains(name) || excluded.iter().any(|given| given == name);
            included.extend(EXCLUDED_NAMESPACES.into_iter().filter(|name| !remains_excluded(name)).map(String::from));
        }
        let covers_all_keys = args.all_keys || args.plain_prefix.iter().any(|prefix| prefix == "/");
        let is_default = args.prefix == ScopeConfig::default().prefixes;
        ScopeConfig {
            prefixes: if covers_all_keys && is_default { Vec::new() } else { or_none(args.prefix) },
            all_keys: args.all_keys,
            plain_prefixes: args.plain_prefix,
            excluded_namespaces: excluded,
            included_namespaces: included,
            rules: args.rule,
            workload_clusters: args.workload_clusters,
            live_volumes: args.live_volumes,
            deferred: args.defer,
            run_namespaces: (!args.run_namespace.is_empty()).then(|| or_none(args.run_namespace)),
            blocked_namespaces: args.block_namespace,
            allowed_readers: args.allow_reader,
            running_controllers: args.run_controller,
            held_controllers: args.hold_controller,
            ..ScopeConfig::default()
        }
    }
}

fn plain_prefix(text: &str) -> Result<String, String> {
    non_empty_text(text).map_err(|error| format!("{error}; to synchronize all keys, use --all-keys"))
}

fn list_entry(text: &str) -> Result<String, String> {
    non_empty_text(text).map_err(|error| format!("{error}; for the empty list, write {NONE}"))
}

/// Converts `none` to an empty list. An empty value is not accepted, because it may come from an unset shell variable.
pub fn or_none(list: Vec<String>) -> Vec<String> {
    if list == [NONE] { Vec::new() } else { list }
}
