//! Runs the operator's `--dns-command`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use common_runtime::shell;

use super::error::DnsError;
use crate::plan::{Records, Target};

/// Runs the command for the action `set` or `remove`. Its arguments and environment are a public interface, described in the runbook.
pub async fn run(
    text: &str,
    limit: Duration,
    action: &str,
    target: &Target,
    old: Option<&Records>,
    run: &str,
) -> Result<(), DnsError> {
    let listed = |addresses: &BTreeSet<IpAddr>| addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
    let joined = |addresses: &BTreeSet<IpAddr>| listed(addresses).join(",");
    let mut args = vec![action.to_owned(), target.name.clone()];
    args.extend(listed(&target.addresses));
    let variables = [
        ("ETCD_SYNC_DNS_ACTION", action.to_owned()),
        ("ETCD_SYNC_DNS_NAME", target.name.clone()),
        ("ETCD_SYNC_DNS_ADDRESSES", joined(&target.addresses)),
        ("ETCD_SYNC_DNS_TTL", target.ttl_s.to_string()),
        ("ETCD_SYNC_DNS_OLD_ADDRESSES", old.map(|old| joined(&old.addresses)).unwrap_or_default()),
        ("ETCD_SYNC_DNS_RUN", run.to_owned()),
    ];
    Ok(shell::run(text, "dns-command", &args, &variables, limit).await?)
}
