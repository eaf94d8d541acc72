//! Checks that every Machine is running, because a switch must not interrupt its creation or deletion. Without an API
//! server, Machines can only be counted in etcd.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_kube::Access;
use common_text::{count, first};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::findings::{Check, Finding, WarningId};
use etcd_sync_pair::preflight::reads::read_fact;
use etcd_sync_pair::preflight::sources::api_servers::{AccessSettings, ClientResult, address_flags};

use super::context::SwitchContext;
use super::facts::Facts;
use crate::kubernetes::machines::{Machine, machines as list};

const LIMIT: Duration = Duration::from_secs(8);
const COUNT_LIMIT: Duration = Duration::from_secs(5);
/// The directory of Machines below an API server's prefix.
const MACHINES_DIRECTORY: &str = "platform.tkestack.io/machines/";
/// Maximum number of Machines listed in one finding.
const NAMED_MAX: usize = 5;

/// The Machine objects of one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MachinesFact {
    /// The cluster does not serve the Machine resource.
    None,
    /// No API server is configured.
    NoApiServer {
        /// The flag that sets its address.
        flag: &'static str,
        /// The number of Machines in etcd. `None` if the count failed.
        stored: Option<u64>,
    },
    Failed {
        why: String,
        /// The flag for the token, if no token is configured.
        without_token: Option<&'static str>,
    },
    Found(Vec<Machine>),
}

pub async fn gather(context: &SwitchContext<'_>) -> Sides<MachinesFact> {
    let clusters = &context.clusters;
    let pair = &context.pair;
    let config = context.options.config;
    let flags = |side| address_flags(config.direction, side);
    let (primary, standby) = tokio::join!(
        read_machines(&clusters.primary, flags(Side::Primary), &pair.primary, &config.scope),
        read_machines(&clusters.standby, flags(Side::Standby), &pair.standby, &config.scope),
    );
    Sides { primary, standby }
}

pub fn decide(facts: &Facts, machines: Sides<MachinesFact>) -> Vec<Finding> {
    let check = Check::Machines;
    let mut findings = Vec::new();
    let mut running = 0;
    for (side, fact) in machines.each() {
        match fact {
            MachinesFact::None | MachinesFact::NoApiServer { stored: Some(0), .. } => {}
            MachinesFact::NoApiServer { flag, stored } => {
                let kubernetes = *facts.kubernetes.get(side);
                if stored.is_none() && !kubernetes {
                    continue;
                }
                let many = stored.map_or_else(|| "Machines (if any)".into(), |number| count(number, "Machine"));
                findings.push(Finding::warn(
                    check,
                    WarningId::MachinesNotChecked.about(&[&side, &many]),
                    format!("the {side}'s {many} cannot be checked: the address of its API server is not set"),
                    format!("set {flag}, with the token and the CA certificate for that server"),
                ));
            }
            MachinesFact::Failed { why, without_token } => findings.push(Finding::warn(
                check,
                WarningId::UnreadableMachines.about(&[&side, &why]),
                format!("the {side}'s Machines cannot be read ({why})"),
                match without_token {
                    Some(flag) => format!("set {flag}: no token is configured"),
                    None => {
                        "check that the configured token may run kubectl get machines.platform.tkestack.io".to_owned()
                    }
                },
            )),
            MachinesFact::Found(machines) => {
                let not_running = machines.iter().filter(|machine| !machine.is_running());
                let not_running: Vec<String> = not_running
                    .map(|machine| {
                        let phase = if machine.phase.is_empty() { "no phase" } else { &machine.phase };
                        format!("{} ({phase})", machine.name)
                    })
                    .collect();
                running += machines.len() - not_running.len();
                if !not_running.is_empty() {
                    let count = not_running.len() as u64;
                    findings.push(Finding::fail(
                        check,
                        format!(
                            "{} not running on the {side}: {}",
                            if count == 1 { "1 Machine is".to_owned() } else { format!("{count} Machines are") },
                            first(&not_running, count, NAMED_MAX)
                        ),
                        "wait until every Machine is running, or repair it. Check with kubectl get \
                         machines.platform.tkestack.io",
                    ));
                }
            }
        }
    }
    if findings.is_empty() {
        let evidence = match running {
            0 => "there are no Machines".to_owned(),
            _ => format!("all Machines are running ({running} on both clusters together)"),
        };
        findings.push(Finding::pass(check, evidence));
    }
    findings
}

async fn read_machines(cluster: &ClientResult, flag: &'static str, etcd: &Etcd, scope: &Scope) -> MachinesFact {
    let cluster = match cluster {
        Err(error) => return MachinesFact::Failed { why: format!("{error:#}"), without_token: None },
        Ok(Some(cluster)) => cluster,
        Ok(None) => {
            let stored = read_fact(COUNT_LIMIT, count_machines_in_etcd(etcd, scope)).await.ok();
            return MachinesFact::NoApiServer { flag, stored };
        }
    };
    match read_fact(LIMIT, list(cluster)).await {
        Ok(None) => MachinesFact::None,
        Ok(Some(machines)) => MachinesFact::Found(machines),
        Err(why) => {
            let access = cluster.access();
            let lacks_token = matches!(access, Access::Server(server) if server.token_file.is_none());
            let without_token = lacks_token.then(|| AccessSettings::of(access).token);
            MachinesFact::Failed { why: why.to_string(), without_token }
        }
    }
}

async fn count_machines_in_etcd(etcd: &Etcd, scope: &Scope) -> Result<u64, Error> {
    let mut count = 0;
    for prefix in scope.kubernetes_prefixes() {
        let range = KeyRange::prefix(format!("{prefix}{MACHINES_DIRECTORY}").as_bytes());
        count += etcd.count(&range).await?.0.max(0) as u64;
    }
    Ok(count)
}
