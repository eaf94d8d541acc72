//! Renders the plan and the result of a restore.

use std::collections::BTreeMap;

use common_text::{count, quoted};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::recovery::adjust::Adjustment;
use etcd_sync_model::recovery::object;
use serde::Serialize;

use super::{Item, Section, State, WriteBackPlan};
use crate::output::text::{HOW_TO_LIST, counts_by_resource, is_counted, section, section_heading};
use crate::write_back::hazard::Hazard;

/// The note of every plan that writes objects to a serving primary.
pub const NO_ADMISSION: &str =
    "The values are written directly to etcd, so admission webhooks, policies and quotas do not run.";

/// The number of keys or commands under a remark, without `--limit`.
const EXAMPLES_SHOWN: usize = 5;

impl State {
    pub fn text(self) -> &'static str {
        match self {
            State::ToRestore => "to restore",
            State::ToRevert => "to revert",
            State::Restored => "restored",
            State::Reverted => "reverted",
            State::Same => "already present with the same value",
            State::Differs => {
                "skipped: present with a different value. To revert some on the primary, select them in `rewind restore \
                 --from`, with --revert-edits"
            }
            State::AwaitsPromotion => "skipped: a reverted edit; restore it after this cluster is promoted",
            State::OnPrimary => "skipped: the primary has the key, so the synchronizer copies it",
            State::Waits => {
                "NOT restored: the standby's controllers would act on them, and could destroy a real volume. To restore \
                 them on the primary, select them in `rewind restore --from`"
            }
            State::Edited => "edited since, and left as they are. To revert them, pass --revert-edits",
            State::NotLost => {
                "omitted: not known to be lost writes. They may be outdated, deleted on purpose, or from a test. To \
                 restore some, select them"
            }
            State::Expired => "omitted: the TTL of these finished Jobs has passed, so they would be deleted again",
            State::ChangedLater => {
                "skipped: changed again after --until. To restore one anyway, select only that key, and omit --until"
            }
            State::OutOfScope => "NOT restored: not in scope with the current flags (--prefix, --rule, ...)",
            State::Transient => {
                "skipped: transient or maintained by the cluster, and never restored. Controllers create new pods"
            }
            State::ClusterLocal => {
                "NOT restored: cluster-local or excluded by a rule. They return only to the cluster that had them, and \
                 only if --namespace, --kind or --name selects them"
            }
            State::Leased => "skipped: keys with a lease are never restored, because they would not expire",
            State::Pruned => "omitted: old revisions and runs of workloads that still exist",
            State::ExcludedNamespace => {
                "NOT restored: the namespace is excluded. To restore them, name it in --namespace"
            }
            State::Undecodable => {
                "NOT restored: no valid object, so the resource would become unreadable. Try another snapshot"
            }
            State::OtherCluster => {
                "NOT restored: the other cluster may still use these disks, machines and load balancers. If it is gone \
                 for good, pass --other-cluster-gone"
            }
            State::Unsafe(hazard) => hazard.text(),
            State::Declined => "skipped at your request",
            State::WasTerminating => "skipped: already being deleted at that moment. Choose an earlier one",
            State::EarlierValueUnknown => {
                "NOT restored: the earlier value is not known, because the standby had no copy or the undo log has a gap. \
                 Try a later moment"
            }
            State::Destructive => {
                "NOT reverted: that would destroy a load balancer or release a volume. If you want that, use kubectl"
            }
            State::Recreated => "skipped: another object has the name now, and is never overwritten",
            State::Terminating => {
                "NOT restored: still being deleted. Protect any disks named above, then repeat the command when they are gone"
            }
            State::OwnerGone => {
                "NOT restored: the owner is gone, so the garbage collector would delete them. Restore it too"
            }
            State::ContainerGone => "NOT restored: the namespace or CRD is gone. Restore or create it first",
            State::ClaimGone => {
                "NOT restored: without its claim, the volume's storage would be destroyed. Restore the claim too. If \
                 another claim has the name, create a volume with the policy Retain for that disk"
            }
            State::AddressInUse => "NOT restored: another Service has the cluster IP or node port now",
            State::PausedKind => {
                "NOT restored: replication of the kind is paused, so the standby's values may be outdated"
            }
            State::ChangedAfterPlan => "NOT restored: changed after the plan was made. Run the command again",
            State::Vanished => {
                "restored, but deleted again. Restart the cluster's kube-controller-manager, whose garbage collector may \
                 remember the owner as deleted, then run the command again"
            }
        }
    }
}

impl Hazard {
    fn text(self) -> &'static str {
        match self {
            Hazard::Unreadable => {
                "NOT reverted: the present value cannot be decrypted. Pass the primary's --encryption-config"
            }
            Hazard::ImmutableField => {
                "NOT reverted: the API server would refuse to change an immutable field. Revert the other fields with \
                 kubectl"
            }
            Hazard::Resized => {
                "NOT reverted: the storage was resized, and cannot shrink. Revert the other fields with kubectl"
            }
            Hazard::VolumeBinding => {
                "NOT reverted: the volume would lose its present claim, or the policy Retain. If you want that, use kubectl"
            }
            Hazard::TemplateGeneration => {
                "NOT reverted: the template generation of a DaemonSet must not decrease. Use `kubectl rollout undo`"
            }
            Hazard::DeletesClaims => {
                "NOT reverted: the StatefulSet would scale down and delete claims. If you want that, scale it with \
                 kubectl, then run the command again"
            }
            Hazard::JobProgressed => {
                "NOT reverted: the Job has progressed or expired since. To run it again, create a new one"
            }
            Hazard::StoredVersion => {
                "NOT reverted: objects may be stored in a newer version, and the resource would become unreadable. With \
                 kubectl, make the old version the storage version, rewrite all objects, and remove the new one from \
                 status.storedVersions"
            }
            Hazard::UnknownVersion => {
                "NOT restored: the CRD no longer stores their version or kind, so the resource could become unreadable. \
                 Add the version to its spec.versions and status.storedVersions first"
            }
        }
    }
}

impl Section {
    /// The name of the flag that confirms the section.
    pub fn flag(self) -> &'static str {
        match self {
            Section::Credentials => "credentials",
            Section::Jobs => "jobs",
            Section::OtherValues => "other-values",
            Section::UnprovedVersions => "unproved-versions",
        }
    }

    pub fn text(self) -> &'static str {
        match self {
            Section::Credentials => "credentials and bindings, which may have been revoked on purpose",
            Section::Jobs => {
                "Jobs that had not finished, and will run again, or CronJobs that will repeat their last run"
            }
            Section::OtherValues => "saved values that may be outdated, deleted on purpose, or from a test",
            Section::UnprovedVersions => {
                "objects in a version that no live object has. If the API servers cannot decode it, the whole resource becomes \
                 unreadable. Compare `rewind show` with `kubectl api-resources`"
            }
        }
    }
}

impl WriteBackPlan {
    /// Lists at most `limit` keys under each heading. Without a limit, a large plan counts them by kind.
    pub fn text(&self, scope: &Scope, limit: Option<usize>) -> String {
        let mut groups: BTreeMap<(State, Option<Section>), Vec<&Item>> = BTreeMap::new();
        for item in &self.items {
            let group = (item.state, item.sections.last().copied().filter(|_| item.is_planned()));
            groups.entry(group).or_default().push(item);
        }
        let mut text = self.protecting_text();
        let mut hint = "";
        for ((state, group), items) in groups {
            let heading = group.map_or(state.text().to_owned(), |group| format!("{}: {}", state.text(), group.text()));
            if is_counted(limit, self.items.len(), items.len()) {
                text += &section_heading(&heading, items.len());
                text += &counts_by_resource(scope, items.iter().map(|item| &item.earlier.key[..]), "           ");
                hint = HOW_TO_LIST;
            } else {
                text +=
                    &section(&heading, &Vec::from_iter(items.into_iter().map(key_line)), limit.unwrap_or(usize::MAX));
            }
        }
        let limit = limit.unwrap_or(EXAMPLES_SHOWN);
        let written = |is_listed: fn(&Item) -> bool| -> Vec<String> {
            let items = self.items.iter().filter(|item| item.state <= State::Reverted && is_listed(item));
            items.map(|item| printable(&item.earlier.key)).collect()
        };
        let no_volume = "of these are claims whose volumes are gone. Their data must come from a backup of the storage";
        let uncertain = "of these were changed or paused on the standby before they were recorded, and may differ from the primary's";
        let paused = "NOT restored: the changes of these kinds are not recorded, because their replication is paused";
        let shared = "of these have several owners. The garbage collector may remember a restored owner as deleted, and \
                      delete them with their next owner. Restart the cluster's kube-controller-manager afterwards";
        let retained = "of these are volumes that get the policy Retain, so that a mistake cannot destroy their disks. Set \
                        Delete again when the applications work";
        let tokens = "of these are token Secrets that return without the lost cluster's token. This cluster issues new \
                      ones, which their users outside the cluster need";
        let undecryptable = "of these cannot be decrypted, so their owners are unknown. If an object is restored before \
                             its owner, the garbage collector may delete it again. Pass --encryption-config, and check \
                             that its KMS is reachable";
        let unselected = match self.unselected {
            0 => String::new(),
            keys => format!("The selection omits {}.\n", count(keys, "other deleted key")),
        };
        text + &self.recreated_text(scope, limit)
            + &section(shared, &written(|item| object::owner_uids(item.header()).count() > 1), limit)
            + &section(retained, &written(|item| item.adjustment() == Some(Adjustment::Retained)), usize::MAX)
            + &section(tokens, &written(|item| item.adjustment() == Some(Adjustment::TokenRemoved)), usize::MAX)
            + &section(no_volume, &written(|item| item.lacks_volume), usize::MAX)
            + &section(uncertain, &written(|item| item.is_uncertain), limit)
            + &section(undecryptable, &written(|item| item.is_undecryptable), limit)
            + &section(paused, &self.paused_kinds, usize::MAX)
            + &unselected
            + hint
    }

    /// The warning about endangered disks. Empty if there are none.
    fn protecting_text(&self) -> String {
        let endangered = "PROTECT THESE DISKS FIRST, and keep their pods running until then. Their claims are being \
                          deleted, and each disk is destroyed when its claim is gone. Run:";
        section(endangered, &self.protecting_commands(), usize::MAX)
    }

    /// The commands that keep the endangered disks.
    pub fn protecting_commands(&self) -> Vec<String> {
        let patch = r#"'{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'"#;
        self.endangered_volumes.iter().map(|name| format!("kubectl patch pv {} -p {patch}", quoted(name))).collect()
    }

    fn recreated_text(&self, scope: &Scope, limit: usize) -> String {
        let recreated = self.items.iter().filter(|item| item.state == State::Recreated);
        let (kept, replaceable): (Vec<&Item>, Vec<&Item>) = recreated.partition(|item| item.is_irreplaceable);
        let commands: Vec<String> = replaceable.into_iter().filter_map(|item| save_and_delete(scope, item)).collect();
        let kept: Vec<String> = kept.into_iter().map(|item| printable(&item.earlier.key)).collect();
        let replace = "of the new objects can give way. Stop the tool that creates them, save and delete them as follows, \
                       then run this command again with --name and without --until:";
        let keep = "of the new objects should stay: replacing them destroys their contents, claims or a real resource";
        section(replace, &commands, limit) + &section(keep, &kept, limit)
    }

    pub fn json(&self) -> Vec<ItemJson> {
        let item = |item: &Item| ItemJson {
            key: printable(&item.earlier.key),
            state: item.state.to_owned(),
            section: item.sections.first().copied(),
            because_of: item.because_of.as_ref().map(|key| printable(key)),
            volume_gone: item.lacks_volume,
            uncertain: item.is_uncertain,
            adjustment: item.adjustment(),
        };
        self.items.iter().map(item).collect()
    }
}

fn key_line(item: &Item) -> String {
    let reason = item.because_of.as_ref().map(|key| format!(" ({})", printable(key))).unwrap_or_default();
    format!("{}{reason}", printable(&item.earlier.key))
}

fn save_and_delete(scope: &Scope, item: &Item) -> Option<String> {
    let name = object::name(scope, &item.earlier.key)?;
    let word = |text: &str| quoted(&printable(text.as_bytes()));
    let namespace = name.namespace.map(|namespace| format!(" -n {}", word(namespace))).unwrap_or_default();
    let object = word(&format!("{}/{}", name.resource_name(), name.name));
    let file = word(&format!("new-{}-{}-{}.yaml", name.resource, name.namespace.unwrap_or("cluster"), name.name));
    // Dependents can be claims.
    let cascade = if content::may_own(scope, &item.earlier.key) { " --cascade=orphan" } else { "" };
    Some(format!("kubectl get {object}{namespace} -o yaml > {file} && kubectl delete {object}{namespace}{cascade}"))
}

/// An [`Item`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ItemJson {
    key: String,
    state: State,
    section: Option<Section>,
    because_of: Option<String>,
    volume_gone: bool,
    uncertain: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    adjustment: Option<Adjustment>,
}
