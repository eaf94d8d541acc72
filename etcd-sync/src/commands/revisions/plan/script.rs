//! The script that raises the revision, with one command for each host and phase.

use common_text::quoted;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;

use super::steps::{Layout, Member, address, cluster_token, initial_cluster};
use crate::checks::revisions::Revisions;
use crate::output::text::paragraph;

/// The file name that the instructions use.
pub const SCRIPT_NAME: &str = "raise-revisions.sh";

const TEMPLATE: &str = include_str!("raise.sh");

/// The standby for which a script is written. The script refuses any other cluster.
pub struct Script<'a> {
    pub layout: Layout,
    pub members: &'a [Member],
    pub revisions: Revisions,
    pub cluster_id: ClusterId,
    /// The `mod_revision` of the role key, if it exists.
    pub role_revision: Option<Revision>,
}

impl Script<'_> {
    /// The content of the file.
    pub fn text(&self) -> String {
        let host = self.layout.host();
        let bump = self.revisions.bump();
        let settings = [
            format!("CLUSTER_ID={}", self.cluster_id.0),
            format!("ROLE_REVISION={}", self.role_revision.map(|revision| revision.to_string()).unwrap_or_default()),
            format!("REVISION={}", self.revisions.standby),
            format!("BUMP={bump}"),
            format!("TOKEN={}", cluster_token(self.revisions.standby.get(), bump)),
            format!("INITIAL_CLUSTER={}", quoted(&initial_cluster(self.members))),
            format!("DATA={}", host.data),
            format!("SERVICE={}", host.service.unwrap_or_default()),
            format!("CONTAINERS={}", host.containers.as_deref().map(quoted).unwrap_or_default()),
            format!("CERTIFICATES=({})", self.layout.certificates().as_deref().unwrap_or("''")),
            self.array("NAMES", |member| member.name.clone()),
            self.array("PEER_URLS", |member| member.peer_urls.join(",")),
            self.array("ADDRESSES", |member| address(member).to_owned()),
        ];
        TEMPLATE.replacen("# SETTINGS", &settings.join("\n"), 1)
    }

    /// Declares an associative array whose keys are member IDs.
    fn array(&self, name: &str, value: impl Fn(&Member) -> String) -> String {
        let entry = |member: &Member| format!("[{}]={}", member.id, quoted(&value(member)));
        format!("declare -A {name}=({})", self.members.iter().map(entry).collect::<Vec<_>>().join(" "))
    }
}

/// The destination of a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScriptOutput {
    File(String),
    Stdout,
    /// No directory can be written, as in a pod.
    Unwritten,
}

impl ScriptOutput {
    /// Explains how to run the script on the cluster `standby`, which has this number of members.
    pub fn instructions(&self, standby: &str, members: usize) -> String {
        let (file, name) = match self {
            ScriptOutput::File(path) => (path.as_str(), path.rsplit_once('/').map_or(path.as_str(), |(_, name)| name)),
            ScriptOutput::Stdout => ("the script", SCRIPT_NAME),
            ScriptOutput::Unwritten => {
                return format!(
                    "No script could be written here. To get it, run this without a terminal (no -t):\n  \
                     etcd-sync revisions --prepare --script - >{SCRIPT_NAME}\n"
                );
            }
        };
        let phases = [
            ("stop", "on each host, one after the other"),
            ("copy", "on the host that stopped last"),
            ("restore", "on each host"),
            ("finish", "on each host, when etcd answers"),
        ];
        let mut text = paragraph(&format!("Copy {file} to each etcd host of {standby}, and run as root:"));
        for (phase, place) in phases.into_iter().filter(|(phase, _)| members > 1 || *phase != "copy") {
            text += &format!("  bash {name} {phase:7}   # {place}\n");
        }
        text + "To return to the old data, run the phase rollback instead of finish.\n"
    }
}
