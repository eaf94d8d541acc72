//! Checks that every Machine is running, because a switch must not interrupt its creation or deletion. Without an API
//! server, Machines can only be counted in etcd.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_kube::Access;
use common_text::{count, first};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::findings::{Checked, Observed, Report, Unreadable, WarningId};
use etcd_sync_pair::preflight::sources::api_servers::{AccessSettings, ClientResult, unusable};
use etcd_sync_pair::read::read_within;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::kubernetes::machines::{Machine, machines as list};

const LIMIT: Duration = Duration::from_secs(8);
const COUNT_LIMIT: Duration = Duration::from_secs(5);
/// The directory of Machines below an API server's prefix.
const MACHINES_DIRECTORY: &str = "platform.tkestack.io/machines/";
/// Maximum number of Machines listed in one finding.
const NAMED_MAX: usize = 5;

/// The Machine objects of one cluster.
pub enum MachinesFact {
    /// The list from the API server. Empty if it does not serve the resource.
    Listed(Vec<Machine>),
    /// The number of Machines in etcd, because no API server is configured.
    Stored(Observed<u64>),
}

pub async fn read(SwitchContext { options, pair, clusters, .. }: &SwitchContext<'_>) -> Sides<Observed<MachinesFact>> {
    let read = |side| read_machines(clusters.get(side), pair.etcd(side), &options.config.scope);
    let (primary, standby) = tokio::join!(read(Side::Primary), read(Side::Standby));
    Sides { primary, standby }.map(Observed::from)
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let mut running = 0;
    for (side, fact) in seen.machines.each() {
        let not_checked = |report: &mut Report, many: &str| {
            let evidence = format!("the {side}'s {many} cannot be checked: the address of its API server is not set");
            report.warn(WarningId::MachinesNotChecked.about(&[&side, &many]), evidence, seen.address_remedy(side));
        };
        let fact = report.require_or(fact, |report, cause| {
            let evidence = format!("the {side}'s Machines cannot be read ({cause})");
            let fix = cause.fix_or("check that the configured token may run kubectl get machines.platform.tkestack.io");
            report.warn(WarningId::UnreadableMachines.about(&[&side, cause]), evidence, fix);
        });
        match fact {
            Ok(MachinesFact::Listed(machines)) => {
                running += machines.len();
                report_not_running(report, side, machines);
            }
            Ok(MachinesFact::Stored(stored)) => {
                let stored = report.require_or(stored, |report, _| not_checked(report, "Machines (if any)"));
                if let Ok(stored @ 1..) = stored.copied() {
                    not_checked(report, &count(stored, "Machine"));
                }
            }
            Err(_) => {}
        }
    }
    report.otherwise_pass(match running {
        0 => "there are no Machines".to_owned(),
        _ => format!("all Machines are running ({running} on both clusters together)"),
    });
    Ok(())
}

fn report_not_running(report: &mut Report, side: Side, machines: &[Machine]) {
    let describe =
        |Machine { name, phase }: &Machine| format!("{name} ({})", if phase.is_empty() { "no phase" } else { phase });
    let names = Vec::from_iter(machines.iter().filter(|machine| !machine.is_running()).map(describe));
    let subject = match names.len() {
        0 => return,
        1 => "1 Machine is".to_owned(),
        many => format!("{many} Machines are"),
    };
    report.fail(
        format!("{subject} not running on the {side}: {}", first(&names, names.len() as u64, NAMED_MAX)),
        "wait until every Machine is running, or repair it. Check with kubectl get machines.platform.tkestack.io",
    );
}

async fn read_machines(cluster: &ClientResult, etcd: &Etcd, scope: &Scope) -> Result<MachinesFact, Unreadable> {
    let Some(cluster) = cluster.as_ref().map_err(unusable)? else {
        return Ok(MachinesFact::Stored(read_within(COUNT_LIMIT, count_machines_in_etcd(etcd, scope)).await.into()));
    };
    let machines = read_within(LIMIT, list(cluster)).await.map_err(|why| match cluster.access() {
        access @ Access::Server(server) if server.token_file.is_none() => {
            Unreadable::with_fix(why, format!("set {}: no token is configured", AccessSettings::of(access).token))
        }
        _ => why.into(),
    })?;
    Ok(MachinesFact::Listed(machines.unwrap_or_default()))
}

async fn count_machines_in_etcd(etcd: &Etcd, scope: &Scope) -> Result<u64, Error> {
    let mut count = 0;
    for prefix in scope.kubernetes_prefixes() {
        let range = KeyRange::prefix(format!("{prefix}{MACHINES_DIRECTORY}").as_bytes());
        count += etcd.count(&range).await?.0.max(0) as u64;
    }
    Ok(count)
}
