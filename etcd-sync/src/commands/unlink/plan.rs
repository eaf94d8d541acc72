//! Plans the removal of a link's record from a cluster. Synchronized keys are not changed.

use common_text::{UnixMs, ago, count};
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::GuardStatus;
use serde::Serialize;

use crate::output::guards::staying_text;
use crate::output::site::Site;
use crate::output::{CommandReport, to_json};

/// The reason why nothing is removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnlinkRefusal {
    #[error("this cluster has no record of a pair {link}; known pairs: {known}")]
    Unknown { link: String, known: String },
    /// A running synchronizer would recreate the record, or fail.
    #[error(
        "a synchronizer of the pair {link} is running{} ({holder}): uninstall it first, then run the command again",
        site.after("for")
    )]
    SynchronizerRunning { site: Site, link: String, holder: String },
    #[error(
        "run {run} on the pair {link} is not finished: finish it, or abandon it with `etcd-sync journal --abandon \
         --link {link}`"
    )]
    OpenRun { link: String, run: String },
    #[error("the record of the pair {link} changed after it was shown, so nothing was removed; run the command again")]
    Changed { link: String },
}

/// The state of the cluster that has the link's record.
pub struct StoredLink {
    pub record: ClusterSnapshot,
    /// The description of each link of the cluster.
    pub known: Vec<String>,
    pub scope: Option<KeyValue>,
    pub plan: UnlinkPlan,
}

impl StoredLink {
    /// Refuses a link that is unknown or in use.
    pub fn check_is_unused(&self) -> Result<(), UnlinkRefusal> {
        let link = self.plan.link.clone();
        if self.plan.contents.keys == 0 {
            let known = if self.known.is_empty() { "none".to_owned() } else { self.known.join(", ") };
            return Err(UnlinkRefusal::Unknown { link, known });
        }
        if let Some(leader) = self.record.candidates.first() {
            let site = self.plan.site.clone();
            return Err(UnlinkRefusal::SynchronizerRunning { site, link, holder: leader.holder.clone() });
        }
        match &self.record.open_run {
            Some(run) => Err(UnlinkRefusal::OpenRun { link, run: printable(&run.value) }),
            None => Ok(()),
        }
    }
}

/// The keys that belong to a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Contents {
    /// The number of keys in the record, including saved and waiting values.
    pub keys: u64,
    #[serde(rename = "savedValues")]
    pub saved: u64,
    #[serde(rename = "waitingValues")]
    pub waiting: u64,
}

/// The record that `unlink` would remove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnlinkPlan {
    pub site: Site,
    pub link: String,
    /// The link's key prefixes, for display. `None` if it has not recorded any.
    pub prefixes: Option<String>,
    pub checkpoint: Option<Checkpoint>,
    pub role: Role,
    /// The other links of the cluster.
    pub others: Vec<String>,
    pub contents: Contents,
    pub guards: GuardStatus,
    pub now_ms: UnixMs,
    pub is_removed: bool,
}

impl UnlinkPlan {
    /// Whether the cluster loses the standby role, because this is its last link.
    pub fn ends_role(&self) -> bool {
        self.others.is_empty() && self.role == Role::Standby
    }

    pub fn plan_text(&self) -> String {
        let UnlinkPlan { link, contents, others, .. } = self;
        let cluster = self.site.or("this cluster");
        let Contents { keys, saved, waiting } = contents;
        let prefixes = self.prefixes.as_deref().unwrap_or("no prefixes on record");
        let mut lines = vec![format!("Pair {link}: {prefixes}")];
        lines.push(match &self.checkpoint {
            Some(Checkpoint { primary, revision, at_ms, phase, .. }) => format!(
                "{}, at revision {revision} of cluster {primary}, last written {}",
                phase.name(),
                ago(self.now_ms, *at_ms)
            ),
            None => "nothing was ever synchronized".to_owned(),
        });
        lines.push(format!(
            "To remove: its record, {} below /etcd-sync/{link}/. Synchronized keys are not changed.",
            count(*keys, "key")
        ));
        if *saved > 0 {
            lines.push(format!(
                "This also deletes {} saved by earlier commands. Check `etcd-sync restore --saved --link {link}` \
                 first.",
                count(*saved, "value")
            ));
        }
        if *waiting > 0 {
            // Objects can be activated only on a promoted cluster, and only after their primary has stopped using them.
            let rest = match self.role {
                Role::Primary => {
                    format!("activate them first, with the flags of this pair: `etcd-sync activate --link {link}`.")
                }
                _ => format!("promote {cluster} first: `etcd-sync failover --link {link}`."),
            };
            lines.push(format!(
                "This also deletes waiting objects, such as volumes and claims ({waiting}). If the primary of this \
                 pair is running, it has them and nothing is lost. If it is gone, {rest}"
            ));
        }
        if self.role == Role::Primary && self.checkpoint.is_some() {
            lines.push(
                "This cluster was promoted: without this record the old primary cannot rejoin on this pair.".to_owned(),
            );
        }
        lines.push(match (others.is_empty(), self.ends_role()) {
            (true, true) => "This is the last pair. The cluster will no longer be a standby.".to_owned(),
            (true, false) => "This is the last pair. The cluster keeps its role.".to_owned(),
            (false, _) => format!("Remaining pairs: {}.", others.join(", ")),
        });
        lines.join("\n") + "\n" + &staying_text(&self.guards)
    }
}

impl CommandReport for UnlinkPlan {
    fn text(&self) -> String {
        if self.is_removed { "Removed.\n" } else { "" }.to_owned()
    }

    fn json(&self) -> serde_json::Value {
        to_json(PlanJson {
            link: &self.link,
            prefixes: self.prefixes.as_deref(),
            checkpoint: self.checkpoint.as_ref(),
            contents: &self.contents,
            holds: &self.guards.holds,
            gate: self.guards.has_gate,
            pod_block: self.guards.has_pod_block,
            ends_role: self.ends_role(),
            others: &self.others,
            removed: self.is_removed,
        })
    }
}

/// The JSON document of `unlink`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PlanJson<'a> {
    link: &'a str,
    prefixes: Option<&'a str>,
    checkpoint: Option<&'a Checkpoint>,
    #[serde(flatten)]
    contents: &'a Contents,
    /// The guards, which stay.
    holds: &'a [String],
    gate: bool,
    pod_block: bool,
    ends_role: bool,
    others: &'a [String],
    removed: bool,
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::link::fixture::checkpoint;
    use etcd_sync_core::revision::PrimaryRevision;

    use super::*;

    fn contents(saved: u64, waiting: u64) -> Contents {
        Contents { keys: 12, saved, waiting }
    }

    fn plan(role: Role, others: &[&str]) -> UnlinkPlan {
        UnlinkPlan {
            site: Site::default(),
            link: "prod".into(),
            prefixes: Some("/registry/".into()),
            checkpoint: Some(Checkpoint { revision: PrimaryRevision(7), at_ms: UnixMs(1_000), ..checkpoint() }),
            role,
            others: others.iter().map(|&name| name.to_owned()).collect(),
            contents: contents(0, 0),
            guards: GuardStatus::default(),
            now_ms: UnixMs(2_000),
            is_removed: false,
        }
    }

    #[test]
    fn plan_lists_removed_data_and_remaining_links() {
        let text = plan(Role::Standby, &["default"]).plan_text();
        assert_eq!(
            text,
            "Pair prod: /registry/\n\
             streaming, at revision 7 of cluster c1, last written 1.0 s ago\n\
             To remove: its record, 12 keys below /etcd-sync/prod/. Synchronized keys are not changed.\n\
             Remaining pairs: default.\n"
        );
        let promoted = UnlinkPlan { contents: contents(1, 2), ..plan(Role::Primary, &[]) }.plan_text();
        assert!(promoted.contains("cannot rejoin") && promoted.contains("1 value saved"), "{promoted}");
        assert!(promoted.contains("waiting objects, such as volumes and claims (2)"), "{promoted}");
        // `activate` and `failover` are advised only if the link's primary is gone. A standby gets only `failover`,
        // because `activate` refuses to run there.
        assert!(promoted.contains("If it is gone, activate them first"), "{promoted}");
        let standby = UnlinkPlan { contents: contents(0, 2), ..plan(Role::Standby, &[]) }.plan_text();
        assert!(standby.contains("`etcd-sync failover --link prod`") && !standby.contains("activate"), "{standby}");
    }

    #[test]
    fn standby_role_is_removed_with_the_last_link() {
        for (plan, ends) in [
            (plan(Role::Standby, &[]), true),
            (plan(Role::Standby, &["default"]), false),
            (plan(Role::Primary, &[]), false),
        ] {
            assert_eq!(plan.ends_role(), ends);
        }
    }
}
