//! Detects PersistentVolumes whose claim will be absent or have a different UID on the standby.
//!
//! Such a volume is released and then reclaimed. Source: `syncVolume` in
//! kubernetes/pkg/controller/volume/persistentvolume/pv_controller.go.

use bytes::Bytes;

use super::Kind;
use super::bounded::BoundedMap;
use super::report::ConflictCollector;
use crate::fields::{Fields, Path, RECLAIM_POLICY};
use etcd_sync_core::scope::{Decision, Scope};

const CLAIM_NAMESPACE: Path = Path("/spec/claimRef/namespace", &[2, 4, 2]);
const CLAIM_NAME: Path = Path("/spec/claimRef/name", &[2, 4, 3]);
const CLAIM_UID: Path = Path("/spec/claimRef/uid", &[2, 4, 4]);

/// A claim by its name and UID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeededClaim {
    /// `namespace/name`.
    pub name: String,
    pub uid: String,
}

/// Returns the claim whose absence would make the storage driver destroy the backing volume, if there is one.
pub fn needed_claim(plain: &[u8]) -> Option<NeededClaim> {
    let volume = Fields::of_well_formed(plain)?;
    bound_claim(&volume).filter(|_| volume.text(RECLAIM_POLICY) != "Retain")
}

/// A claim reference without a UID means that the volume is not bound yet.
fn bound_claim(volume: &Fields) -> Option<NeededClaim> {
    let name = format!("{}/{}", volume.text(CLAIM_NAMESPACE), volume.text(CLAIM_NAME));
    Some(NeededClaim { name, uid: volume.text(CLAIM_UID) }).filter(|claim| !claim.uid.is_empty())
}

#[derive(Debug)]
pub(super) struct Volumes {
    volumes: BoundedMap<Bytes, Volume>,
    claims: BoundedMap<Bytes, Claim>,
    /// Keys that hold a different volume on the standby.
    taken: BoundedMap<Bytes, ()>,
    /// Keys of the claims that the standby keeps.
    own_claims: BoundedMap<Bytes, ()>,
}

#[derive(Debug)]
struct Volume {
    claim: Bytes,
    /// Namespace and name.
    claim_name: String,
    uid: String,
    reclaim_policy: String,
}

/// The UIDs of the synchronized claim and of the standby's existing claim with the same key.
#[derive(Debug)]
struct Claim {
    written: Option<String>,
    standby: Option<String>,
    standby_deleted: bool,
}

impl Volumes {
    pub fn new(max: usize) -> Self {
        Volumes {
            volumes: BoundedMap::new(max),
            claims: BoundedMap::new(max),
            taken: BoundedMap::new(max),
            own_claims: BoundedMap::new(max),
        }
    }

    pub fn add_own_claim(&mut self, key: &[u8]) {
        self.own_claims.entry(Bytes::copy_from_slice(key), || ());
    }

    /// Whether a promotion omits this volume of the primary.
    fn is_omitted(&self, key: &Bytes) -> bool {
        self.volumes.get(key).is_some_and(|volume| self.own_claims.get(&volume.claim).is_some())
    }

    /// Records that the standby has a different volume with this name.
    pub fn add_name_collision(&mut self, key: &Bytes) {
        self.taken.entry(key.clone(), || ());
    }

    /// Records a claim's UID on each side.
    pub fn add_claim(&mut self, key: &Bytes, written: Option<&str>, standby: Option<&str>, standby_deleted: bool) {
        let written = written.map(str::to_owned);
        let standby = standby.map(str::to_owned);
        self.claims.entry(key.clone(), || Claim { written, standby, standby_deleted });
    }

    /// Records a synchronized volume. Returns `false` if decoding fails.
    pub fn add_synchronized(&mut self, key: &Bytes, prefix: &str, plain: &[u8]) -> bool {
        let Some(stored) = Fields::of_well_formed(plain) else { return false };
        let claim = bound_claim(&stored).filter(|_| !stored.text(CLAIM_NAME).is_empty());
        let Some(NeededClaim { name: claim_name, uid }) = claim else { return true };
        let volume = Volume {
            claim: Bytes::from(format!("{prefix}persistentvolumeclaims/{claim_name}")),
            claim_name,
            uid,
            reclaim_policy: stored.text(RECLAIM_POLICY),
        };
        self.volumes.entry(key.clone(), || volume);
        true
    }

    pub fn finish(&self, scope: &Scope, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        for (key, volume) in self.volumes.iter().filter(|(key, _)| !self.is_omitted(key)) {
            if let Some((kind, problem)) = self.find_conflict(scope, volume) {
                let detail =
                    format!("claim {}: {problem}; reclaim policy {}", volume.claim_name, volume.reclaim_policy);
                let is_on_standby = self.claims.get(&volume.claim).is_some_and(|claim| claim.standby.is_some());
                // An absent claim is harmless with the policy `Retain`: such a volume can outlive its claim on the
                // primary too.
                let is_harmless = kind == Kind::VolumeClaimAbsent && volume.reclaim_policy == "Retain";
                found.add_with_severity(
                    kind,
                    is_harmless,
                    key,
                    is_on_standby.then_some(&volume.claim[..]).as_slice(),
                    detail,
                );
            }
        }
        for (key, ()) in self.taken.iter().filter(|(key, ())| !self.is_omitted(key)) {
            found.add(Kind::VolumeName, key, &[], "each cluster has a different volume with this name");
        }
        if !(self.volumes.is_complete() && self.claims.is_complete()) {
            gaps.push(format!("Only the first {} PersistentVolumes or claims were checked.", self.volumes.max()));
        }
    }

    fn find_conflict(&self, scope: &Scope, volume: &Volume) -> Option<(Kind, String)> {
        let claim = self.claims.get(&volume.claim);
        if claim.is_none() && !self.claims.is_complete() {
            return None;
        }
        let written = claim.and_then(|claim| claim.written.as_deref());
        let standby = claim.and_then(|claim| claim.standby.as_deref());
        let surviving_claim = standby.filter(|_| !claim.is_some_and(|claim| claim.standby_deleted));
        match written.or(surviving_claim) {
            Some(uid) if uid != volume.uid => {
                Some((Kind::VolumeClaimOtherUid, "the standby keeps another object of that name".to_owned()))
            }
            Some(_) if standby.is_some_and(|uid| uid != volume.uid) => Some((
                Kind::VolumeClaimOtherUid,
                "the standby has another object of that name until the sync replaces it".to_owned(),
            )),
            Some(_) => None,
            None => Some((
                Kind::VolumeClaimAbsent,
                match scope.decide(&volume.claim) {
                    Decision::Out(reason) => format!("out of scope, {reason}"),
                    Decision::InScope => "the primary has none, or it is not in scope".to_owned(),
                },
            )),
        }
    }
}
