//! The free capacity of a cluster, and the requests of a pod.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::distribution::deploy::objects::items;
use crate::quantity;

/// The maximum number of resource names in a ManagedCluster's free capacity.
pub const MAX_RESOURCES: usize = 64;

/// Amounts in thousandths, by resource name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Resources(BTreeMap<String, u64>);

impl Resources {
    /// Parses pairs of a name and a quantity. Malformed quantities are skipped.
    pub fn parse<'a>(quantities: impl IntoIterator<Item = (&'a String, impl AsRef<str>)>) -> Resources {
        let amounts =
            quantities.into_iter().filter_map(|(name, text)| Some((name.clone(), quantity::millis(text.as_ref())?)));
        Resources(amounts.collect())
    }

    /// The amounts that the Kubernetes scheduler reserves for a pod with this spec.
    pub fn of_pod(spec: &Value) -> Resources {
        let mut running = Resources::default();
        let mut startup_peak = Resources::default();
        for container in items(&spec["initContainers"]) {
            let mut with_sidecars = running.clone();
            with_sidecars.add(&Resources::of_container(container));
            startup_peak.raise_to(&with_sidecars);
            if container["restartPolicy"] == "Always" {
                running = with_sidecars;
            }
        }
        items(&spec["containers"]).for_each(|container| running.add(&Resources::of_container(container)));
        running.raise_to(&startup_peak);
        running.0.extend(Resources::of_map(&spec["resources"]["requests"]).0);
        running.add(&Resources::of_map(&spec["overhead"]));
        running.0.insert("pods".to_owned(), 1000);
        running
    }

    /// Adds the amounts of `other`.
    pub fn add(&mut self, other: &Resources) {
        self.combine(other, u64::saturating_add);
    }

    /// Subtracts the requests of `count` pods. An amount never falls below zero.
    pub fn reserve(&mut self, requests: &Resources, count: u32) {
        for (name, free) in &mut self.0 {
            *free = free.saturating_sub(requests.0.get(name).unwrap_or(&0).saturating_mul(count.into()));
        }
    }

    /// The number of pods with these requests that fit.
    pub fn room_for(&self, requests: &Resources) -> u32 {
        let counts = requests.0.iter().filter_map(|(name, amount)| self.0.get(name).unwrap_or(&0).checked_div(*amount));
        counts.min().unwrap_or(0).try_into().unwrap_or(u32::MAX)
    }

    /// The amounts as quantities. Beyond [`MAX_RESOURCES`], those of device plugins are omitted.
    pub fn quantities(&self) -> impl Iterator<Item = (String, String)> {
        let mut amounts = Vec::from_iter(&self.0);
        amounts.sort_by_key(|(name, _)| name.contains('/'));
        amounts.into_iter().take(MAX_RESOURCES).map(|(name, &millis)| {
            let text = if millis.is_multiple_of(1000) { (millis / 1000).to_string() } else { format!("{millis}m") };
            (name.clone(), text)
        })
    }

    /// A container's requests, which default to its limits.
    fn of_container(container: &Value) -> Resources {
        let mut amounts = Resources::of_map(&container["resources"]["limits"]);
        amounts.0.extend(Resources::of_map(&container["resources"]["requests"]).0);
        amounts
    }

    fn of_map(quantities: &Value) -> Resources {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Resources::parse(quantities.as_object().into_iter().flatten().map(|(name, value)| (name, text(value))))
    }

    fn raise_to(&mut self, other: &Resources) {
        self.combine(other, u64::max);
    }

    fn combine(&mut self, other: &Resources, operation: fn(u64, u64) -> u64) {
        for (name, &amount) in &other.0 {
            let own = self.0.entry(name.clone()).or_default();
            *own = operation(*own, amount);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pod_requests_include_limits_sidecars_init_containers_and_overhead() {
        let spec = json!({
            "initContainers": [
                {"restartPolicy": "Always", "resources": {"requests": {"cpu": "100m", "memory": "10"}}},
                {"resources": {"requests": {"cpu": 2}}},
            ],
            "containers": [{"resources": {"limits": {"cpu": "4", "memory": "1k"}, "requests": {"cpu": 0.5}}}],
            "overhead": {"memory": "5"},
        });
        let requests = BTreeMap::from_iter(Resources::of_pod(&spec).quantities());
        assert_eq!(json!(requests), json!({"cpu": "2100m", "memory": "1015", "pods": "1"}));
    }

    #[test]
    fn scarcest_resource_limits_the_number_of_pods() {
        let mut free = Resources::of_map(&json!({"cpu": "4", "memory": "3Gi", "pods": "110"}));
        let pod = |requests: Value| Resources::of_pod(&json!({"containers": [{"resources": {"requests": requests}}]}));
        let small = pod(json!({"cpu": "0", "memory": "1Gi"}));
        assert_eq!(
            [&small, &pod(json!({})), &pod(json!({"example.com/gpu": 1}))].map(|it| free.room_for(it)),
            [3, 110, 0]
        );
        free.reserve(&small, 2);
        assert_eq!(free.room_for(&small), 1);
    }
}
