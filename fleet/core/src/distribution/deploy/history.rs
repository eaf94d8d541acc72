//! Interprets the revisions that Helm has stored for a release.

use crate::names::is_label;

/// The revision label that records which dedicated namespace manages the release.
pub const DEPLOYER_LABEL: &str = "fleet.etcd-sync.io/deployer";
/// The label of a revision with the [`digest`](super::chart::digest) of its inputs.
pub const DIGEST_LABEL: &str = "fleet.etcd-sync.io/digest";
/// The number of revisions to keep.
pub const MAX_REVISIONS: usize = 5;
/// The status of a revision whose objects are being deleted.
pub const UNINSTALLING: &str = "uninstalling";

/// The suffix of the labels that record the CRDs in `crds/`. They are needed because Helm does not store the CRDs of
/// subcharts.
const CRD_LABEL_SUFFIX: &str = ".fleet.etcd-sync.io/crd";
const MAX_CRD_LABELS: usize = 200;

/// The revisions of a release, the oldest first.
#[derive(Clone, Debug, Default)]
pub struct History(pub Vec<Revision>);

/// The metadata of one of Helm's Secrets.
#[derive(Clone, Debug, Default)]
pub struct Revision {
    /// The revision number.
    pub number: u32,
    /// Helm's status.
    pub status: String,
    /// The value of [`DEPLOYER_LABEL`].
    pub deployer: String,
    /// The UID of the Subscription that has installed it. Releases before 0.7.0 did not record it.
    pub subscription: Option<String>,
    /// The value of [`DIGEST_LABEL`].
    pub digest: String,
    /// The creation time.
    pub created: String,
}

/// The change to a revision that lets Helm continue after it was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Store another status. The revision stays, because it lists the objects that may exist.
    SetStatus(&'static str),
    /// Delete the revision, so that the next rollback starts from the failed upgrade again.
    Delete,
}

impl History {
    /// Whether the release exists and belongs to someone other than this dedicated namespace.
    pub fn is_foreign(&self, namespace: &str) -> bool {
        self.0.last().is_some_and(|latest| latest.deployer != namespace)
    }

    /// The latest revision, if it was made from these inputs.
    pub fn latest_with_digest(&self, digest: &str) -> Option<&Revision> {
        self.0.last().filter(|latest| latest.digest == digest)
    }

    /// The latest revision, if it was made from these inputs and succeeded.
    pub fn deployed_with_digest(&self, digest: &str) -> Option<&Revision> {
        self.latest_with_digest(digest).filter(|latest| latest.status == "deployed")
    }

    /// The number of the last revision that succeeded. Its status can be `superseded`, because Helm sets that status
    /// just before it marks the next revision as `deployed`.
    pub fn last_good(&self) -> Option<u32> {
        let last = |status| self.0.iter().rfind(|revision| revision.status == status);
        last("deployed").or_else(|| last("superseded")).map(|revision| revision.number)
    }

    /// The revision to restore, if the latest one failed.
    pub fn rollback_target(&self) -> Option<u32> {
        self.0.last().filter(|latest| latest.status == "failed").and(self.last_good())
    }

    /// The revision that Helm compares an upgrade with to find the objects to delete.
    pub fn upgrade_source(&self) -> Option<u32> {
        self.0.iter().rfind(|revision| revision.status == "deployed").or(self.0.last()).map(|revision| revision.number)
    }

    /// The revisions whose objects may exist: the latest one, and the one that a rollback would restore.
    pub fn revisions_with_live_objects(&self) -> Vec<u32> {
        let latest = self.0.last().map(|latest| latest.number);
        let previous_good_revision = self.last_good().filter(|good| Some(*good) != latest && !self.is_uninstalling());
        Vec::from_iter(latest.into_iter().chain(previous_good_revision))
    }

    /// Whether the uninstallation has begun.
    pub fn is_uninstalling(&self) -> bool {
        self.is_uninstalled() || self.0.last().is_some_and(|latest| latest.status == UNINSTALLING)
    }

    /// Whether Helm has finished the uninstallation.
    pub fn is_uninstalled(&self) -> bool {
        self.0.last().is_some_and(|latest| latest.status == "uninstalled")
    }

    /// The repair of the latest revision, if its operation was interrupted.
    pub fn repair(&self) -> Option<(u32, Repair)> {
        let latest = self.0.last()?;
        let repair = match latest.status.as_str() {
            "pending-install" | "pending-upgrade" => Repair::SetStatus("failed"),
            "pending-rollback" => Repair::Delete,
            UNINSTALLING => Repair::SetStatus("superseded"),
            _ => return None,
        };
        Some((latest.number, repair))
    }
}

/// The labels, as `key=value`, that record the CRDs which a chart brings.
pub fn crd_labels(names: &[String]) -> impl Iterator<Item = String> {
    let keys = names.iter().map(|name| format!("{name}{CRD_LABEL_SUFFIX}")).filter(|key| is_label(key, ""));
    keys.take(MAX_CRD_LABELS).map(|key| key + "=true")
}

/// The CRD that a key of [`crd_labels`] names.
pub fn crd_in_label(key: &str) -> Option<&str> {
    key.strip_suffix(CRD_LABEL_SUFFIX)
}
