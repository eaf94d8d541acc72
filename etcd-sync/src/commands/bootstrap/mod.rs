//! `etcd-sync bootstrap`: the chart's hook that runs before the pods start. It copies host files into Secrets, because
//! the pods cannot read them. It also runs the preflight, so that problems appear during the installation.

pub mod credentials;
pub mod flags;
mod manifests;
mod node_files;
mod old_primary;
pub mod owners;
mod plan;
mod pod_commands;
mod secrets;

use anyhow::{Context, Error, Result};
use common_kube::Cluster;
use common_runtime::clock::now_ms;
use common_text::style::Tone;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::platform;
use etcd_sync_model::findings::refusal;
use etcd_sync_model::promotion::Alive;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::copy::start;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::Clients;
use etcd_sync_pair::record::links;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_session::SessionRefusal;

use self::flags::BootstrapArgs;
use self::plan::{BootstrapRefusal, Link, PreflightDecision, evaluate_preflight};
use crate::checks::before_copy;
use crate::checks::liveness::{PRIMARY_TIMEOUT, probe_addresses, read_addresses};
use crate::output::findings::text;
use crate::output::{CommandOutcome, palette, print, refuse};

/// Printed after a preflight failure that matters only before a copy.
const NOT_PAUSED_NOTE: &str = "This does not pause replication: the pair continues from its checkpoint, or this cluster is no \
    longer a standby.\n";

/// Runs all checks, and only then writes the Secrets. Exits with code 1 if a check or a renewal is refused.
pub async fn run(mut config: Config, options: BootstrapArgs) -> Result<CommandOutcome> {
    config.api_servers = config.api_servers.for_pod();
    if options.follow {
        return node_files::keep_encryption_secret_updated(config, &options).await;
    }
    pod_commands::validate(&options.pod_command).await?;
    if options.required_token_file.as_ref().is_some_and(|file| !file.exists()) {
        return refuse(BootstrapRefusal::NoMonitorToken);
    }
    node_files::validate(&mut config, &options).await?;
    let link = if options.skip_preflight { None } else { Some(link_of(&record(&config).await?)?) };
    if options.renew {
        return renew(config, &options, link.as_ref()).await;
    }
    if let Some(namespace) = &options.namespace
        && let Err(error) = Box::pin(owners::clear(&config, namespace)).await
    {
        print_warning(&format!("credentials of an earlier installation may still go with the catalog: {error:#}\n"));
    }
    let credentials = credentials::prepare(&mut config, &options, link.as_ref()).await?;
    let is_checked = !options.skip_preflight && check(&config, &options).await?;
    node_files::store(&config, &options).await?;
    credentials.store(&config, &options).await?;
    if is_checked && link.is_some_and(|link| link.role != Role::Standby) {
        let namespace = options.namespace.as_deref().unwrap_or(platform::NAMESPACE);
        Box::pin(old_primary::guard_if_superseded(&config.reversed(), namespace)).await?;
    }
    Ok(CommandOutcome::Success)
}

/// Copies the node's files first, so that they are renewed even if the primary's credentials are not.
async fn renew(mut config: Config, options: &BootstrapArgs, link: Option<&Link>) -> Result<CommandOutcome> {
    let unmanaged = node_files::store(&config, options).await?;
    credentials::prepare(&mut config, options, link).await?.store(&config, options).await?;
    if unmanaged.is_empty() {
        Ok(CommandOutcome::Success)
    } else {
        refuse(BootstrapRefusal::UnmanagedSecrets(unmanaged.join(", ")))
    }
}

/// Runs the preflight. Refuses a configuration that would stop a running link or pause a copy. Returns whether both
/// clusters could be read.
async fn check(config: &Config, options: &BootstrapArgs) -> Result<bool> {
    let pair = Pair::new(config)?;
    let encryption = config.encryption()?;
    let record = record(config).await?;
    let link = link_of(&record)?;
    if link.is_new()
        && let Some(link) = other_link(&pair).await?
    {
        return refuse(BootstrapRefusal::OtherLink { link });
    }
    let clients = Clients::new(config, &pair, &encryption, !record.checkpoint.exists());
    let findings = match before_copy(clients, options.allow_unproved_encryption).await {
        Ok(report) => report.findings,
        Err(error) if !link.needs_no_copy() => return Err(Error::new(error).context("the preflight is incomplete")),
        Err(error) if link.is_receiving(now_ms()) => {
            return refuse(BootstrapRefusal::Disconnects { error: error.to_string() });
        }
        Err(error) => {
            if link.role == Role::Standby {
                check_address(config, &pair).await?;
            }
            print_warning(&format!("the preflight is incomplete: {error}\n{NOT_PAUSED_NOTE}"));
            return Ok(false);
        }
    };
    if link.is_receiving(now_ms()) {
        let found = pair.primary.identity().await?.cluster_id;
        link.ensure_same_primary(found, now_ms()).or_else(refuse)?;
    }
    print(&text(&findings, crate::output::palette()));
    match evaluate_preflight(refusal(&findings), &link, now_ms()).or_else(refuse)? {
        PreflightDecision::Passed => {}
        PreflightDecision::FailureIgnored => print(NOT_PAUSED_NOTE),
    }
    if matches!(link.role, Role::None | Role::Standby) {
        let refusal = Box::pin(start::refusal(&pair, &config.scope, &encryption)).await;
        if let Some(question @ (SessionRefusal::Undecided { .. } | SessionRefusal::Readers(_))) =
            refusal.context("the preflight is incomplete")?
        {
            return refuse(BootstrapRefusal::Undecided(question.to_string()));
        }
    }
    Ok(true)
}

/// Compares the address of a primary that cannot be read with the one at which it was last reached.
async fn check_address(config: &Config, pair: &Pair) -> Result<()> {
    let addresses = read_addresses(pair).await?;
    let Some(addresses) = addresses.filter(|addresses| addresses.endpoints != config.primary.endpoints()) else {
        return Ok(());
    };
    let configured = config.primary.endpoints().join(", ");
    if let Some(Alive::RecordedEtcd(recorded)) = probe_addresses(config, &addresses, PRIMARY_TIMEOUT).await {
        return refuse(BootstrapRefusal::WrongAddress { configured, recorded });
    }
    let recorded = addresses.endpoints.join(", ");
    print_warning(&format!("check the address {configured}: the primary was last reached at {recorded}\n"));
    Ok(())
}

async fn record(config: &Config) -> Result<ClusterSnapshot> {
    let standby = config.standby.etcd()?;
    let keys = StateKeys::new(&config.link);
    read_snapshot(&standby, &keys).await.context("the standby's etcd cannot be read")
}

fn link_of(record: &ClusterSnapshot) -> Result<Link> {
    let role = record.role();
    let checkpoint = match role {
        Role::None | Role::Standby => record.checkpoint.get()?,
        // This cluster is not a standby, so an unreadable checkpoint must not block the change.
        _ => record.checkpoint.known(),
    };
    Ok(Link {
        role,
        checkpoint,
        contact: record.primary_contact.clone(),
        has_synchronizer: !record.candidates.is_empty(),
    })
}

/// Finds another link that replicates from the same primary, which suggests that the chart value `link` is missing.
async fn other_link(pair: &Pair) -> Result<Option<String>> {
    for other in links::others(&pair.standby, &pair.keys).await? {
        let link = link_of(&read_snapshot(&pair.standby, &StateKeys::new(&other.name)).await?)?;
        if !link.is_receiving(now_ms()) {
            continue;
        }
        let primary = pair.primary.identity().await?.cluster_id;
        if link.copies_from(primary, now_ms()) {
            return Ok(Some(other.name));
        }
    }
    Ok(None)
}

/// The API server of the cluster in which the hook runs.
async fn own_cluster(config: &Config) -> Result<Cluster> {
    config.api_servers.for_pod().standby_cluster().await?.context("no API server is configured for this cluster")
}

fn print_warning(text: &str) {
    print(&format!("{} {text}", palette().paint(Tone::Warning, "warn:")));
}
