//! Evidence that a Kubernetes standby is newly installed and has not served users.
//!
//! A new standby has the primary's object names with different UIDs. But a production cluster looks the same if the
//! endpoints are swapped and the "primary" was rebuilt. So the standby must show little use, and must be younger or
//! clearly less used than the primary.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use common_text::UnixMs;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{self, managers};
use etcd_sync_core::revision::StandbyRevision;

/// Times are counted by the hour, so that memory does not grow with the number of objects.
const HOUR_SECONDS: i64 = 3_600;

/// An installation ends this long after its first object was created. Only changes in the `BUSY_HOURS_MAX` busiest
/// hours of that period count as part of it.
const INSTALLATION_HOURS: i64 = 24;
const BUSY_HOURS_MAX: usize = 4;

/// Writes within this time after an object's creation count as initialization, not as edits.
const INITIALIZATION_SECONDS: i64 = 600;

/// Field managers that show an edit by a person. `Mozilla` is the user agent of a browser.
const INTERACTIVE_MANAGERS: [&str; 4] = ["kubectl-edit", "kubectl-rollout", "kubectl-set", "Mozilla"];

/// Share of a new standby's objects that may be created or changed after the installation, for example by a plugin.
const LATE_PERCENT_MAX: u64 = 10;

/// Share of a new standby's objects that the primary may lack, because installers generate some names.
const UNMATCHED_PERCENT_MAX: u64 = 25;

/// Share of a new standby's objects that may be in namespaces that the primary lacks.
const OWN_NAMESPACE_PERCENT_MAX: u64 = 5;
const NAMESPACES_MAX: usize = 10_000;

/// Share of a new standby's objects that may have been edited.
const REWRITTEN_PERCENT_MAX: u64 = 25;

/// Stricter limit for a standby that is not younger than the primary. It applies to the sum of objects changed after
/// the installation and objects in standby-only namespaces.
const IDLE_PERCENT_MAX: u64 = 2;

/// Minimum number of objects unique to one cluster that counts as evidence of use.
const OWN_OBJECTS_MIN: u64 = 10;

/// The reason why a Kubernetes standby does not count as newly installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotNew {
    #[error("it is neither younger nor clearly less used than the primary")]
    NotYounger,
    #[error("many of its objects were created or changed after its installation")]
    ChangedLater,
    #[error("it has many objects that the primary lacks")]
    OwnObjects,
    #[error("many of its objects were edited")]
    Rewritten,
}

/// Collects the evidence, one object of the standby at a time.
#[derive(Debug, Default)]
pub(crate) struct InstallationEvidence {
    standby: ObjectTimes,
    /// Creation and modification times of the primary's objects whose names also exist on the standby.
    primary: ObjectTimes,
    /// Objects without an owner that the primary lacks: in total, and by namespace.
    unmatched: u64,
    unmatched_by_namespace: BTreeMap<String, NamespaceUse>,
    rewritten: u64,
    /// Objects that were created after, at the same time as, and before the primary's object of the same name.
    younger: u64,
    same_age: u64,
    older: u64,
    /// Number of keys in scope, ignoring content: on both clusters, only on the standby, and on the primary (counted so
    /// far).
    shared_keys: u64,
    standby_only_keys: u64,
    primary_keys: u64,
}

#[derive(Debug, Default)]
struct NamespaceUse {
    objects: u64,
    /// The primary lacks the namespace itself.
    is_own: bool,
}

/// Creation and modification times of one cluster's objects.
#[derive(Debug, Default)]
struct ObjectTimes {
    first_created: Option<i64>,
    /// Objects without an owner, by the hour of their last change. Controllers create dependents on an idle cluster too.
    changed: BTreeMap<i64, u64>,
}

impl InstallationEvidence {
    /// Counts a key of the standby.
    pub(crate) fn add_key(&mut self, is_on_primary: bool) {
        self.shared_keys += u64::from(is_on_primary);
        self.standby_only_keys += u64::from(!is_on_primary);
    }

    /// Counts a key of the primary.
    pub(crate) fn add_primary_key(&mut self) {
        self.primary_keys += 1;
    }

    /// Whether further keys of the primary can change the result.
    pub(crate) fn needs_primary_keys(&self) -> bool {
        self.has_same_name_objects() && !self.primary_has_more_unique_keys()
    }

    /// Adds a value of the standby, and the primary's value of that key. Values that are not readable objects are no evidence.
    pub(crate) fn add(&mut self, keyring: &Keyring, standby: &KeyValue, primary: Option<&KeyValue>, now_ms: UnixMs) {
        let Some(object) = Object::read(keyring, standby, now_ms) else { return };
        self.standby.add(&object);
        if object.changed.is_some() {
            self.rewritten += u64::from(object.is_rewritten);
            if primary.is_none() {
                self.add_unmatched(&object);
            }
        }
        let counterpart = primary.and_then(|primary| Object::read(keyring, primary, now_ms));
        let Some(counterpart) = counterpart.filter(|other| other.uid != object.uid) else { return };
        self.primary.add(&counterpart);
        match object.created.cmp(&counterpart.created) {
            Ordering::Greater => self.younger += 1,
            Ordering::Equal => self.same_age += 1,
            Ordering::Less => self.older += 1,
        }
    }

    /// Returns the end of the installation in Unix seconds, and the reason if the standby is not new. Returns `None` if no
    /// object was created independently on both clusters.
    pub(crate) fn evaluate(&self) -> Option<(i64, Option<NotNew>)> {
        let until = self.standby.installed_until().filter(|_| self.has_same_name_objects())?;
        let late = self.standby.changed_after_installation();
        let exceeds = |count, percent| self.standby.exceeds(count, percent);
        let own_namespaces = self.unmatched_by_namespace.values().filter(|namespace| namespace.is_own);
        let in_own_namespaces: u64 = own_namespaces.map(|namespace| namespace.objects).sum();
        let has_own_objects = exceeds(self.unmatched, UNMATCHED_PERCENT_MAX)
            || (in_own_namespaces >= OWN_OBJECTS_MIN && exceeds(in_own_namespaces, OWN_NAMESPACE_PERCENT_MAX))
            || self.unmatched > 2 * self.primary_only_keys() + OWN_OBJECTS_MIN;
        let is_primary_used = self.primary_has_more_unique_keys()
            || self.primary.exceeds(self.primary.changed_after_installation(), LATE_PERCENT_MAX);
        let is_idle = !exceeds(late + in_own_namespaces, IDLE_PERCENT_MAX);
        let looks_like_standby = self.younger > self.older || (is_idle && is_primary_used);
        let reasons = [
            (exceeds(late, LATE_PERCENT_MAX), NotNew::ChangedLater),
            (exceeds(self.rewritten, REWRITTEN_PERCENT_MAX), NotNew::Rewritten),
            (has_own_objects, NotNew::OwnObjects),
            (!looks_like_standby, NotNew::NotYounger),
        ];
        Some((until, reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))))
    }

    fn add_unmatched(&mut self, object: &Object) {
        self.unmatched += 1;
        let namespaces = &mut self.unmatched_by_namespace;
        if namespaces.len() < NAMESPACES_MAX || namespaces.contains_key(&object.namespace) {
            let namespace = namespaces.entry(object.namespace.clone()).or_default();
            namespace.objects += 1;
            namespace.is_own |= object.is_namespace;
        }
    }

    fn has_same_name_objects(&self) -> bool {
        self.younger + self.same_age + self.older > 0
    }

    fn primary_only_keys(&self) -> u64 {
        self.primary_keys.saturating_sub(self.shared_keys)
    }

    /// Whether clearly more keys are unique to the primary than to the standby.
    fn primary_has_more_unique_keys(&self) -> bool {
        self.primary_only_keys() >= 2 * self.standby_only_keys + OWN_OBJECTS_MIN
    }
}

impl ObjectTimes {
    fn add(&mut self, object: &Object) {
        self.first_created = Some(self.first_created.map_or(object.created, |first| first.min(object.created)));
        if let Some(changed) = object.changed {
            *self.changed.entry(end_of_hour(changed)).or_default() += 1;
        }
    }

    fn installed_until(&self) -> Option<i64> {
        Some(end_of_hour(self.first_created?) + INSTALLATION_HOURS * HOUR_SECONDS)
    }

    /// The number of objects whose last change is outside the busiest hours of the installation.
    fn changed_after_installation(&self) -> u64 {
        let first_day = self.changed.range(..=self.installed_until().unwrap_or(0));
        let mut hours: Vec<u64> = first_day.map(|(_, count)| *count).collect();
        hours.sort_unstable();
        self.objects() - hours.iter().rev().take(BUSY_HOURS_MAX).sum::<u64>()
    }

    fn objects(&self) -> u64 {
        self.changed.values().sum()
    }

    fn exceeds(&self, count: u64, percent: u64) -> bool {
        count * 100 > self.objects() * percent
    }
}

/// Returns the time, in Unix seconds, until which the installation must have lasted for `standby` to count as an
/// installer's object. Returns `None` if the object is unreadable, or has the same UID as the primary's.
pub(crate) fn installed_at(
    keyring: &Keyring,
    standby: &KeyValue,
    primary: &KeyValue,
    base: StandbyRevision,
    now_ms: UnixMs,
) -> Option<i64> {
    let object = Object::read(keyring, standby, now_ms)?;
    // Ignore changes made after the copy began. Controllers then change objects in reaction to the copy, including
    // objects that it has already replaced.
    if StandbyRevision(standby.mod_revision) > base {
        return Some(0);
    }
    let has_other_uid = Object::read(keyring, primary, now_ms)?.uid != object.uid;
    has_other_uid.then(|| object.changed.map_or(0, end_of_hour))
}

/// The identity and times of an object, in Unix seconds.
struct Object {
    uid: String,
    /// The object's namespace, or the name of a Namespace object.
    namespace: String,
    is_namespace: bool,
    created: i64,
    /// Time of the last change outside the status: the current time if unknown, `i64::MAX` for a manual edit, and
    /// `None` for a dependent.
    changed: Option<i64>,
    is_rewritten: bool,
}

impl Object {
    fn read(keyring: &Keyring, kv: &KeyValue, now_ms: UnixMs) -> Option<Object> {
        let plaintext = keyring.decrypt(&kv.key, &kv.value).ok()?;
        let header = object::header(&plaintext).ok().filter(|header| !header.uid.is_empty())?;
        let created = header.created.filter(|created| *created > 0)?;
        let is_modified = kv.mod_revision > kv.create_revision;
        let now = (now_ms.seconds()).cast_signed();
        let written = if is_modified { managers::last_write_time(&plaintext) } else { Some(created) };
        let is_interactive = is_modified
            && managers::last_manager(&plaintext)
                .is_some_and(|manager| INTERACTIVE_MANAGERS.contains(&manager.as_str()));
        let changed = if is_interactive { i64::MAX } else { written.unwrap_or(now).max(created) };
        // These kinds have no status, so every write is an edit.
        let is_configuration = matches!(header.kind.as_str(), "ConfigMap" | "Secret");
        let is_settled = written.is_some_and(|written| written.saturating_sub(created) <= INITIALIZATION_SECONDS);
        let is_namespace = header.kind == "Namespace";
        Some(Object {
            created,
            changed: header.owners.is_empty().then_some(changed),
            is_rewritten: is_modified && (is_configuration || !is_settled),
            namespace: if is_namespace { header.name } else { header.namespace },
            is_namespace,
            uid: header.uid,
        })
    }
}

/// The last second of the hour. Times after the year 9999 are not valid in Kubernetes.
fn end_of_hour(seconds: i64) -> i64 {
    const YEAR_10000: i64 = 253_402_300_800;
    (seconds.min(YEAR_10000) / HOUR_SECONDS + 1) * HOUR_SECONDS - 1
}
