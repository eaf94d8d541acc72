//! Checks that no other link of the standby writes the same keys.

use common_etcd::Error;
use etcd_sync_core::link::overlap::Overlap;
use etcd_sync_model::findings::{Check, Checked, Finding, Report};

use super::CopyObservation;
use crate::preflight::options::Clients;
use crate::record::links::{Link, others, overlap};

#[derive(Clone, Debug, Default)]
pub struct Input {
    /// The standby's other links, with their prefixes.
    pub links: Vec<String>,
    /// An older link whose prefixes overlap with this link's.
    pub overlap: Option<Overlap>,
}

pub async fn read(Clients { standby, keys, scope, .. }: Clients<'_>) -> Result<Input, Error> {
    let others = others(standby, keys).await?;
    let overlap = overlap(standby, keys, scope, &others).await?;
    Ok(Input { links: others.iter().map(Link::text).collect(), overlap })
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let Input { links, overlap } = report.require(&seen.links)?;
    report.add(overlap.as_ref().map(overlap_failure));
    if !links.is_empty() {
        report.otherwise_pass(format!("the standby has other pairs, for other keys: {}", links.join(", ")));
    }
    Ok(())
}

pub fn overlap_failure(Overlap { link, prefix }: &Overlap) -> Finding {
    Finding::fail(
        Check::Prefix,
        format!(
            "the standby already receives keys below {prefix} through the pair {link}. Two pairs with the same \
                 keys would delete each other's keys"
        ),
        format!(
            "use other prefixes for this pair, or uninstall one of the two. If the pair {link} is no longer \
                 used, remove its record: etcd-sync unlink {link}"
        ),
    )
}
