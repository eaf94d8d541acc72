//! Plans how to raise the standby's revision above the primary's.

mod script;
mod steps;

use common_text::{UnixMs, wrap};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::state::StateKeys;
use serde_json::{Value, json};

use crate::checks::revisions::Revisions;
use crate::output::CommandReport;
use crate::output::site::Site;
use crate::output::text::paragraph;

pub use self::script::{SCRIPT_NAME, Script, ScriptOutput};
pub use self::steps::{Layout, Member, Step, steps};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RevisionsRefusal {
    /// A member has not joined yet.
    #[error(
        "the member {0} of the standby's etcd is a learner, or has never started. Let it join or remove it, then run \
         this command again"
    )]
    Joining(String),
    #[error("this cluster is not a standby, so its revision cannot be raised")]
    NotAStandby,
}

impl Revisions {
    /// Builds the marker that tells the standby's synchronizers to expect a restore with a higher revision.
    pub fn mark(&self, now_ms: UnixMs) -> BandMark {
        BandMark { format: BandMark::FORMAT, revision: self.standby, bump: self.bump(), at_ms: now_ms }
    }
}

pub struct RevisionsReport {
    /// The standby.
    pub site: Site,
    pub revisions: Revisions,
    /// The steps that raise the standby's revision.
    pub steps: Vec<Step>,
    /// The synchronizer expects the restore.
    pub is_announced: bool,
    pub script: Option<ScriptOutput>,
}

impl CommandReport for RevisionsReport {
    fn text(&self) -> String {
        let RevisionsReport { site, revisions, steps, is_announced, script } = self;
        let mut text = format!("Revisions: {}.\n", revisions.line());
        if revisions.watches_can_resume() {
            return text;
        }
        text += "\n";
        let standby = site.or("the standby");
        text += &paragraph(&format!(
            "Raise {standby}'s revision once, on its etcd hosts. The steps below restore its own data with higher \
             revisions. The standby is down during these steps. Users of the primary are not affected. The \
             synchronizer and the monitor exit if the restore changes the cluster ID. Start them again, unless \
             Kubernetes or systemd does. The data directory and the service name in these commands are assumed from \
             --layout: check them first."
        ));
        if *is_announced {
            text += "The synchronizer expects this restore within the next hour.\n";
        }
        if let Some(script) = script {
            let members = steps.iter().map(|step| step.on.len()).max().unwrap_or(0);
            text += &format!(
                "\n{}\nOr run these steps, which do not check the cluster:\n",
                script.instructions(standby, members)
            );
        }
        for (index, step) in steps.iter().enumerate() {
            text += "\n";
            text += &wrap(&format!("{}: {}", step.place(), step.what), &format!("  {}  ", index + 1), "     ");
            step.commands.iter().for_each(|command| text += &format!("       {command}\n"));
        }
        text
    }

    fn json(&self) -> Value {
        let mut document = json!({
            "primaryRevision": self.revisions.primary,
            "standbyRevision": self.revisions.standby,
            "clientsSurvive": self.revisions.watches_can_resume(),
            "marked": self.is_announced,
            "steps": self.steps,
        });
        if let Some(ScriptOutput::File(path)) = &self.script {
            document["script"] = json!(path);
        }
        document
    }
}

/// Builds the transaction that writes the restore marker for these links, if the cluster is a standby.
pub fn announce_restore_txn(keys: &[StateKeys], mark: &BandMark) -> Txn {
    let put = |keys: &StateKeys| Op::Put { key: keys.revision_bump_marker.clone(), value: mark.encode(), lease: 0 };
    let compares = keys.first().map(is_standby).into_iter().collect();
    Txn { compares, success: keys.iter().map(put).collect(), failure: vec![] }
}
