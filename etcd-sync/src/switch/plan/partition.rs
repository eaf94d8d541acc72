//! A network partition between the sites looks like a failed primary. The reachability of the workload clusters shows
//! which site is isolated.

use common_text::count;
use common_text::style::{Palette, Tone};

/// The number of workload clusters, by reachability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkloadReachability {
    /// API servers that sent any response.
    pub reachable: u64,
    /// API servers that did not respond.
    pub unreachable: u64,
    /// Kubeconfigs that cannot be used.
    pub unusable: u64,
}

impl WorkloadReachability {
    /// The warning about a possible partition, shown before the operator confirms a failover.
    pub fn text(&self, palette: Palette) -> String {
        let WorkloadReachability { reachable, unreachable, unusable } = *self;
        let clusters = count(reachable + unreachable, "workload cluster");
        let warning = palette.paint(Tone::Warning, "WARNING");
        let caution = "The primary may be up but unreachable. Continue only if it serves no users.";
        let mut text = match (reachable, unreachable) {
            (0, 0) => caution.to_owned(),
            (0, _) => format!(
                "{warning}: 0 of {clusters} reachable from here. This site may be the one that is cut off. Continue \
                 only if you know from another source that the primary serves no users."
            ),
            (_, 0) => format!("{caution} {reachable} of {clusters} reachable: this site is probably not cut off."),
            (_, _) => format!("{caution} {reachable} of {clusters} reachable from here."),
        };
        if unusable > 0 {
            text += &format!(" Not checked: {}.", count(unusable, "unusable kubeconfig"));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use common_text::wrap;

    use super::*;

    #[test]
    fn warns_of_isolation_only_if_no_workload_cluster_is_reachable() {
        for (reachable, unreachable, unusable, expected) in [
            (0, 0, 0, "Continue only if it serves no users"),
            (2, 0, 0, "2 of 2 workload clusters reachable: this site is probably not cut off."),
            (1, 0, 0, "1 of 1 workload cluster reachable: this site is probably not cut off."),
            (1, 2, 0, "1 of 3 workload clusters reachable from here."),
            (
                0,
                2,
                0,
                "WARNING: 0 of 2 workload clusters reachable from here. This site may be the one that is cut off.",
            ),
            (0, 0, 1, "serves no users. Not checked: 1 unusable kubeconfig."),
        ] {
            let text = WorkloadReachability { reachable, unreachable, unusable }.text(Palette::PLAIN);
            assert!(text.contains(expected), "no {expected:?} in {text}");
            assert_eq!(text.contains("WARNING"), reachable == 0 && unreachable > 0, "{text}");
            assert!(wrap(&text, "", "").lines().count() <= 3, "{text}");
        }
    }
}
