//! Checks that no other link of the standby writes the same keys.

use etcd_sync_core::link::overlap::Overlap;
use etcd_sync_model::findings::{Check, Finding};

use super::context::CopyContext;
use crate::preflight::options::Clients;
use crate::record::links::{Link, others, overlap};

#[derive(Clone, Debug, Default)]
pub struct Input {
    /// The standby's other links, with their prefixes.
    pub links: Vec<String>,
    /// An older link whose prefixes overlap with this link's.
    pub overlap: Option<Overlap>,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let Clients { standby, keys, scope, .. } = context.clients;
    let read = async {
        let others = others(standby, keys).await?;
        let overlap = overlap(standby, keys, scope, &others).await?;
        Ok(Input { links: others.iter().map(Link::text).collect(), overlap })
    };
    context.read(Check::Prefix, Box::pin(read)).await
}

pub fn decide(input: &Input) -> Vec<Finding> {
    let names = input.links.join(", ");
    match &input.overlap {
        Some(overlap) => vec![overlap_failure(overlap)],
        None if names.is_empty() => Vec::new(),
        None => vec![Finding::pass(Check::Prefix, format!("the standby has other pairs, for other keys: {names}"))],
    }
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
