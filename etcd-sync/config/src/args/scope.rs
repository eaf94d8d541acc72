//! What is synchronized.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::{Switch, some_text};
use etcd_sync_compat::scope::ScopeFlags;
use etcd_sync_core::scope::rules::OWN_NAMESPACES;
use etcd_sync_core::scope::{EXCLUDED_NAMESPACES, ScopeConfig};

/// The only value of a list that is meant to be empty.
const NONE: &str = "none";

/// The flags of the scope. `Scope::new` validates them.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Scope")]
pub struct ScopeArgs {
    /// Prefixes of API servers (their --etcd-prefix), comma separated or repeated; `none` if the etcd has
    /// no Kubernetes data
    #[arg(
        long, global = true, value_name = "PREFIX,...", value_delimiter = ',', value_parser = some_text,
        default_value = "/registry/"
    )]
    pub prefix: Vec<String>,

    /// A prefix of another program: the rules for Kubernetes do not apply to its keys. May be repeated
    #[arg(long, global = true, value_name = "PREFIX", value_parser = plain_prefix)]
    pub plain_prefix: Vec<String>,

    /// Synchronize the whole key space of an etcd without Kubernetes, except /etcd-sync/ (docs/plain-etcd.md)
    #[arg(long, global = true, switch = false)]
    pub all_keys: bool,

    /// A rule, as in `include secrets namespace=cpaas-system name=plan-*` or `exclude key=/registry/configmaps/apps/one`. May be repeated:
    /// the first that matches a key decides, before excluded namespaces and the cluster-local policy
    #[arg(long, global = true, value_name = "RULE", value_parser = some_text)]
    pub rule: Vec<String>,

    /// File with more rules, one a line, which come after those of --rule. The synchronizer and the monitor take a change up
    /// while they run
    #[arg(long, global = true, value_name = "FILE")]
    pub rules_file: Option<PathBuf>,

    /// YAML file with your own resource profiles, which come before the built-in ones (docs/scope.md). It is read at the start
    #[arg(long, global = true, value_name = "FILE")]
    pub profiles_file: Option<PathBuf>,

    /// Namespaces that are not synchronized, beside those that are excluded by default: `default`, `cpaas-system` and others
    /// (docs/scope.md). Comma separated or repeated. `none` lifts the defaults, except the three kube-* namespaces
    #[arg(long, global = true, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = some_text)]
    pub exclude_namespace: Vec<String>,

    /// Namespaces that are synchronized although they are excluded by default, comma separated or repeated
    #[arg(long, global = true, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = some_text)]
    pub include_namespace: Vec<String>,

    /// Keep volumes and unbound claims live on the standby, instead of beside `/registry` until the promotion. Its volume controller and
    /// its storage driver may then act on the primary's real volumes
    #[arg(long, global = true, switch = false)]
    pub live_volumes: bool,

    /// Resources whose objects wait for the promotion, with what they own, as kubectl names them (`cronjobs.batch`), comma separated or
    /// repeated: what acts in the world outside does so once
    #[arg(long, global = true, value_name = "RESOURCE,...", value_delimiter = ',', value_parser = some_text)]
    pub defer: Vec<String>,

    /// Flags of an earlier release.
    #[command(flatten)]
    pub deprecated: ScopeFlags,
}

impl From<ScopeArgs> for ScopeConfig {
    fn from(args: ScopeArgs) -> Self {
        let (mut excluded, mut included) = (args.exclude_namespace, args.include_namespace);
        if excluded.iter().any(|name| name == NONE) {
            excluded.retain(|name| name != NONE);
            let stays = |name: &&str| OWN_NAMESPACES.contains(name) || excluded.iter().any(|given| given == name);
            included.extend(EXCLUDED_NAMESPACES.into_iter().filter(|name| !stays(name)).map(String::from));
        }
        let is_wide = args.all_keys || args.plain_prefix.iter().any(|prefix| prefix == "/");
        let is_default = args.prefix == ScopeConfig::default().prefixes;
        args.deprecated.apply(ScopeConfig {
            prefixes: if is_wide && is_default { Vec::new() } else { or_none(args.prefix) },
            all_keys: args.all_keys,
            plain_prefixes: args.plain_prefix,
            excluded_namespaces: excluded,
            included_namespaces: included,
            rules: args.rule,
            live_volumes: args.live_volumes,
            deferred: args.defer,
            ..ScopeConfig::default()
        })
    }
}

fn plain_prefix(text: &str) -> Result<String, String> {
    some_text(text).map_err(|error| format!("{error}; for the whole key space give --all-keys"))
}

/// An empty list needs the word `none`: an empty value may come from an unset shell variable.
pub fn or_none(list: Vec<String>) -> Vec<String> {
    if list == [NONE] { Vec::new() } else { list }
}
