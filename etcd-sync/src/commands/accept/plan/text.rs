//! Text and JSON output of `accept`.

use std::time::Duration;

use common_text::{age, ago, count, moment};
use etcd_sync_core::link::approval::{APPROVAL_TTL_MS, ApprovalRequest, Evidence, GROUPS_MAX, Topic};
use etcd_sync_model::saved::Location;
use serde::Serialize;

use super::{AcceptPlan, Count, LostKey};
use crate::output::dependents;
use crate::output::site::Site;
use crate::output::text::{or_dash, paragraph, remainder};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AcceptResult {
    /// Where the values are saved, if there were any.
    pub saved_in: Option<Location>,
    /// Number of saved values.
    pub saved: u64,
    /// The approval is stored.
    pub given: bool,
    /// `None` until then.
    pub next: Option<AfterApproval>,
}

/// The state of the link after an approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AfterApproval {
    Continues,
    /// The link needs another approval.
    #[serde(rename = "asks-again")]
    NeedsApproval(#[serde(skip)] Topic),
    NoSynchronizer,
    /// The synchronizer has not used the approval yet.
    Waits,
}

/// Describes a topic in one sentence, without a full stop.
pub fn meaning(topic: Topic) -> &'static str {
    match topic {
        Topic::OtherPrimary => "the primary is not the cluster that this standby was synchronized from",
        Topic::OtherHistory => {
            "the primary's history has diverged from the history that this standby copied; the primary was probably \
             restored from a backup"
        }
        Topic::StandbyRestored => "this standby's etcd, including the record of this pair, was restored from a backup",
        Topic::EmptyPrimary => "the primary has no keys in scope, or far fewer than this standby",
        Topic::Deletions => "a copy would remove more data from this standby than the limit allows",
        Topic::Unproved => {
            "the primary may have been restored from a backup, and a resync would remove more data than the standby \
             can save"
        }
        Topic::Brake => "the primary deleted more objects at once than the brake allows",
    }
}

/// The warning to read before approving.
fn warning(topic: Topic, standby: &Site) -> Option<String> {
    match topic {
        Topic::OtherPrimary | Topic::OtherHistory => Some(format!(
            "If {} has the newer data, do not approve. `etcd-sync status` shows how to promote it instead.",
            standby.or("this standby")
        )),
        Topic::StandbyRestored => Some(format!(
            "If {} was promoted after the backup was taken, do not approve. Uninstall this synchronizer{} instead.",
            standby.or("this cluster"),
            standby.after("from")
        )),
        Topic::EmptyPrimary => Some(
            "Check --primary-endpoints and --prefix first. An empty primary usually means that one of them is wrong. \
             An etcd without Kubernetes needs --all-keys or --plain-prefix."
                .to_owned(),
        ),
        Topic::Brake => Some(format!(
            "If the deletion on the primary was a mistake, do not approve. {} still has the objects, and `etcd-sync \
             status` shows how to keep them.",
            standby.or("This standby")
        )),
        Topic::Deletions | Topic::Unproved => None,
    }
}

impl AcceptPlan {
    /// Renders the request and its losses, with at most `limit` keys and groups.
    pub fn text(&self, limit: usize, standby: &Site) -> String {
        let request = &self.request;
        let mut text = String::new();
        let has_leases = matches!(request.evidence, Evidence::LeasedKeys { .. });
        let cause = if has_leases { "an application is using this standby" } else { meaning(request.topic) };
        let elapsed = ago(self.now_ms, request.asked_ms);
        text += &paragraph(&format!("Pair {} is paused: {}.", self.link, cause));
        text += &paragraph(&format!("Evidence: {}.", request.evidence));
        text += &paragraph(&format!(
            "Approval requested by {} at {}, {elapsed}.",
            request.holder,
            moment(request.asked_ms)
        ));
        if let Some((at_ms, by)) = &self.approved {
            text += &paragraph(&format!(
                "Already approved by {by} {}. That approval is still valid.",
                ago(self.now_ms, *at_ms)
            ));
        }
        text.push('\n');
        self.losses(&mut text, limit);
        if has_leases {
            text.push('\n');
            text += &paragraph(
                "That application will find the primary's keys, and may act on them. Do not approve while a Patroni \
                 standby cluster with the primary's scope uses this etcd, because it would be promoted.",
            );
        }
        if request.evidence == Evidence::EditedAfterApproval {
            text.push('\n');
            text += &paragraph(
                "Values that clients write after this approval are saved only while the standby has room for them. \
                 The others are replaced, and are lost.",
            );
        }
        if self.is_first_sync && self.total.replaced > 0 {
            text.push('\n');
            text += &paragraph(
                "This is the pair's first sync, and the standby already has data. The endpoints may be swapped: do not \
                 approve if --standby-endpoints names the cluster that serves users.",
            );
        }
        if let Some(advice) = warning(request.topic, standby) {
            text.push('\n');
            text += &paragraph(&advice);
        }
        text
    }

    fn losses(&self, text: &mut String, limit: usize) {
        let groups = self.all_groups().len();
        if groups == 0 {
            text.push_str("This standby would lose nothing.\n");
            return;
        }
        let Count { deleted, replaced } = self.total;
        text.push_str("Both clusters were compared just now. This standby would lose:\n");
        text.push_str(&format!("  {} (deleted)\n", count(deleted, "key")));
        text.push_str(&format!("  {} (replaced by the primary's)\n", count(replaced, "value")));
        if self.undecided > 0 {
            let undecided = self.undecided;
            *text += &paragraph(&format!(
                "Of the deleted keys, {undecided} may have been created on the standby. The resync checks the \
                 standby's history and keeps such keys."
            ));
        }
        text.push('\n');
        self.table(text, limit);
        if self.request.losses.is_some() {
            *text += &paragraph("REPORTED: the synchronizer's count. It stops counting at the limit.");
        }
        if self.count() > 0 {
            text.push_str("\nFirst keys:\n");
            text.extend(self.first.iter().take(limit).map(|LostKey { key, loss }| format!("  {loss:8}  {key}\n")));
            *text += &remainder(self.count(), limit.min(self.first.len()));
            *text += &dependents::text(&self.dependents, limit);
        }
        text.push('\n');
        *text += &paragraph(&format!(
            "The approval can be used once, within {}. It applies to this primary's current history and to any \
             number of keys in these resources and namespaces.",
            age(Duration::from_millis(APPROVAL_TTL_MS))
        ));
        if groups > GROUPS_MAX {
            *text += &paragraph(&format!(
                "There are too many resource and namespace pairs ({groups}) to record, so the approval covers \
                 these resources in all namespaces."
            ));
        }
    }

    fn table(&self, text: &mut String, limit: usize) {
        let all = self.all_groups();
        let mut rows: Vec<[String; 5]> =
            vec![["DELETED", "REPLACED", "REPORTED", "RESOURCE", "NAMESPACE"].map(str::to_owned)];
        for (group, (Count { deleted, replaced }, reported)) in all.iter().take(limit) {
            let [deleted, replaced, reported] = [deleted, replaced, reported].map(u64::to_string);
            rows.push([deleted, replaced, reported, or_dash(&group.resource), or_dash(&group.namespace)]);
        }
        let resource = rows.iter().map(|row| row[3].len()).max().unwrap_or(0);
        for [deleted, replaced, reported, name, namespace] in &rows {
            let reported = match self.request.losses {
                Some(_) => format!("  {reported:>8}"),
                None => String::new(),
            };
            text.push_str(&format!("  {deleted:>8}  {replaced:>8}{reported}  {name:resource$}  {namespace}\n"));
        }
        *text += &remainder(all.len() as u64, rows.len() - 1);
    }

    pub fn json(&self) -> PlanJson<'_> {
        let groups = self.all_groups().into_iter().map(|(group, (Count { deleted, replaced }, asked))| GroupJson {
            resource: &group.resource,
            namespace: &group.namespace,
            deleted,
            replaced,
            asked,
        });
        PlanJson {
            link: &self.link,
            question: &self.request,
            deleted: self.total.deleted,
            undecided: self.undecided,
            replaced: self.total.replaced,
            bytes: self.bytes,
            groups: groups.collect::<Vec<_>>(),
            keys: &self.first,
            dependents: &self.dependents,
        }
    }
}

impl AcceptResult {
    pub fn text(&self) -> String {
        let mut text = String::new();
        if let Some(place) = self.saved_in.as_ref().map(Location::describe) {
            text.push_str(&format!("Saved: {} in {place}\n", count(self.saved, "value")));
        }
        let message = match &self.next {
            None => "Not approved.".to_owned(),
            Some(AfterApproval::Continues) => "Approved. Replication continues: see `etcd-sync status`.".to_owned(),
            Some(AfterApproval::NeedsApproval(topic)) => format!(
                "Approved. The pair is paused again, because {}. Run `etcd-sync accept` again.",
                meaning(*topic)
            ),
            Some(AfterApproval::NoSynchronizer) => format!(
                "Approved. No synchronizer is running. The next one uses the approval if it starts within {}.",
                age(Duration::from_millis(APPROVAL_TTL_MS))
            ),
            Some(AfterApproval::Waits) => {
                "Approved. The synchronizer has not continued yet: see `etcd-sync status`.".to_owned()
            }
        };
        text += &paragraph(&message);
        if let Some(place) = self.saved_in.as_ref().filter(|_| self.next.is_some()) {
            text.push_str(&format!("To restore deleted keys: {}\n", place.restore_command()));
        }
        text
    }
}

/// A [`AcceptPlan`] in a JSON document.
#[derive(Serialize)]
pub struct PlanJson<'a> {
    link: &'a str,
    question: &'a ApprovalRequest,
    deleted: u64,
    undecided: u64,
    replaced: u64,
    bytes: u64,
    groups: Vec<GroupJson<'a>>,
    keys: &'a [LostKey],
    dependents: &'a [String],
}

#[derive(Serialize)]
struct GroupJson<'a> {
    resource: &'a str,
    namespace: &'a str,
    deleted: u64,
    replaced: u64,
    asked: u64,
}
