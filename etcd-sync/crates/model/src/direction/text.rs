//! Renders the direction and stage of a link.

use etcd_sync_core::link::side::{Side, Sides};

use super::{Roles, Stage};

impl Roles {
    /// Renders one line for each cluster, with its role. `endpoints` is in the configured order.
    pub fn text(&self, endpoints: &Sides<String>) -> String {
        let (source, target) = match self.stage {
            Stage::Promoted | Stage::TwoPrimaries => ("Old primary:", "Promoted:"),
            Stage::Invalid | Stage::SameId(_) | Stage::Unknown | Stage::OtherSource => {
                ("Assumed primary:", "Assumed standby:")
            }
            Stage::Replicating | Stage::SourceUnreachable | Stage::Rejoining => ("Primary:", "Standby:"),
        };
        let width = source.len();
        let line = |label: &str, side: Side| {
            let silent = if *self.reachable.get(side) { "" } else { ", does not answer" };
            format!("{label:width$} {} (--{side}-endpoints{silent})\n", endpoints.get(side))
        };
        line(source, self.direction.source()) + &line(target, self.direction.target())
    }

    /// The reason why a synchronizer waits. `None` while the link replicates.
    pub fn pause_text(&self, endpoints: &Sides<String>) -> Option<String> {
        let source = endpoints.get(self.direction.source());
        let target = endpoints.get(self.direction.target());
        let reason = match self.stage {
            Stage::Replicating => return None,
            Stage::SourceUnreachable => {
                format!("{target} is a standby, and {source} does not answer, so it is not known to be its primary")
            }
            Stage::Rejoining => format!("an unfinished rejoin or discard is making {target} the standby of {source}"),
            Stage::Promoted => format!("{target} was promoted, and {source} is not known to be its standby"),
            Stage::TwoPrimaries => format!(
                "both clusters claim to be the primary: {target} was promoted, and {source} is neither demoted nor a \
                 standby. Replication resumes when a command has made one of them the standby"
            ),
            Stage::OtherSource => format!(
                "{target} is a standby, but its checkpoint does not name the cluster at {source}. If that cluster was \
                 restored or replaced, run the synchronizer with swapped settings and --follow-roles=false until you \
                 have approved it"
            ),
            Stage::SameId(same) => return Some(same.to_string()),
            Stage::Invalid => format!("the roles of {source} and {target} do not form a primary and its standby"),
            Stage::Unknown => "the direction is not known until both clusters answer".to_owned(),
        };
        Some(format!("{reason}. `etcd-sync status` shows the next step"))
    }
}

impl Stage {
    /// The short name of a pause in this stage, for the log.
    pub fn label(self) -> &'static str {
        match self {
            Stage::Replicating => "replicating",
            Stage::SourceUnreachable | Stage::Unknown => "direction_unknown",
            Stage::Rejoining => "rejoining",
            Stage::Promoted => "promoted",
            Stage::TwoPrimaries => "two_primaries",
            Stage::OtherSource => "other_primary",
            Stage::Invalid | Stage::SameId(_) => "invalid_roles",
        }
    }
}
