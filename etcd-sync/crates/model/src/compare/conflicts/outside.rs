//! Resources whose controllers change external systems. If their objects are live on the standby, both clusters make
//! those changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::directory::directory;
use etcd_sync_core::scope::profile::Class;
use etcd_sync_core::scope::profiles::Profiles;

use super::Kind;
use super::report::ConflictCollector;
use crate::fields::{Fields, Path};

const SERVICE_TYPE: Path = Path("/spec/type", &[2, 4]);

/// The report label for Services that provision a load balancer.
const LOAD_BALANCERS: &str = "services of type LoadBalancer";

/// The first key and the count of live standby objects, by resource.
#[derive(Debug, Default)]
pub struct ExternalResources {
    found: BTreeMap<String, (Bytes, u64)>,
}

impl ExternalResources {
    /// Records a synchronized object. `plain` is read only if [`needs_value`] is true.
    pub fn add_live_object(&mut self, profiles: &Profiles, key: &Bytes, name: &ObjectKey<'_>, plain: &[u8]) {
        let Some(resource) = resource(profiles, name).or_else(|| load_balancer(name, plain)) else { return };
        self.found.entry(resource).or_insert_with(|| (key.clone(), 0)).1 += 1;
    }

    pub fn counts(self) -> Vec<(String, u64)> {
        self.found.into_iter().map(|(resource, (_, count))| (resource, count)).collect()
    }

    pub(super) fn finish(self, found: &mut ConflictCollector) {
        for (resource, (key, count)) in self.found {
            found.add(Kind::ActsOutside, &key, &[], format!("{count} of {resource}"));
        }
    }
}

/// Whether objects of the key's resource may change external systems.
pub fn may_act_outside(profiles: &Profiles, name: &ObjectKey<'_>) -> bool {
    needs_value(name) || resource(profiles, name).is_some()
}

/// Whether the value is needed to decide if the object changes external systems.
pub fn needs_value(name: &ObjectKey<'_>) -> bool {
    name.group.is_none() && name.resource == "services"
}

fn load_balancer(name: &ObjectKey<'_>, plain: &[u8]) -> Option<String> {
    (needs_value(name) && is_load_balancer(plain)).then(|| LOAD_BALANCERS.to_owned())
}

/// Whether a stored Service has the type LoadBalancer.
pub fn is_load_balancer(plain: &[u8]) -> bool {
    Fields::of_well_formed(plain).is_some_and(|service| service.text(SERVICE_TYPE) == "LoadBalancer")
}

/// Returns the `--defer` name of the resource, if its controllers change external systems.
fn resource(profiles: &Profiles, name: &ObjectKey<'_>) -> Option<String> {
    let directory = directory(name.group.unwrap_or_default(), name.resource);
    let has_external_effects = profiles.class(directory.as_bytes()) == Some(Class::ActsOutside);
    has_external_effects
        .then(|| profiles.name(directory.as_bytes()).map_or_else(|| name.resource_name(), str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_names_in_the_report_match_the_defer_flag() {
        let profiles = Profiles::new(&[], false);
        let mut outside = ExternalResources::default();
        for key in ["cronjobs/a/b", "cronjobs/a/c", "bootstrap.cluster.x-k8s.io/kubeadmconfigs/a/b", "secrets/a/b"] {
            outside.add_live_object(&profiles, &key.into(), &ObjectKey::parse(key.as_bytes()).unwrap(), b"");
        }
        let expected = [("cronjobs.batch", 2), ("kubeadmconfigs.bootstrap.cluster.x-k8s.io", 1)];
        assert_eq!(outside.counts(), expected.map(|(name, count)| (name.to_owned(), count)));
    }
}
