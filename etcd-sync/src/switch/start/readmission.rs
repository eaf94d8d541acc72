//! Restarts the pods that were created before the webhooks served, if admission would now change them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use common_kube::{Cluster, Error};
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::link::pods::OWN_PROGRAMS;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_pair::cluster::read::Scan;
use futures_util::stream::{self, StreamExt};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::EvictParams;
use kube::{Api, ResourceExt};
use serde::Serialize;

use super::PromotedPair;
use super::backends::Backend;
use super::dry_run::{Admission, admit_again, title};
use crate::kubernetes::list::list_all;
use crate::kubernetes::restart::pods::is_ready;

/// Keys in one page.
const PAGE: i64 = 5_000;
const DRY_RUNS_AT_ONCE: usize = 16;

#[derive(Default)]
pub struct Readmission<'a> {
    api_server: Option<&'a Cluster>,
    backends: Vec<Backend>,
    /// The pods that are not checked yet, as `NAMESPACE/NAME`.
    unchecked: HashSet<String>,
    created: Created,
    /// The pods that must be evicted, by the same names.
    changed: BTreeMap<String, Pod>,
    /// The pods that the latest check could not try, because their quota is full.
    over_quota: Vec<String>,
    /// The number of ready pods that each controller had before the first eviction, by its UID.
    ready_before: HashMap<String, usize>,
    /// The UIDs of the controllers whose pods a repeated check has evicted. Evicting them again would not help.
    replaced: HashSet<String>,
    /// The check must be repeated at the end of the wait.
    lacks_last_check: bool,
    report: Restarts,
}

/// The time at which the unchecked pods were created. It decides where a dry run proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Created {
    #[default]
    BeforeWebhooks,
    /// An earlier start has lifted the block, perhaps without the webhooks.
    Unknown,
    /// The pods have passed an earlier check, or are newer than the endpoints of the webhooks.
    AfterWebhooks,
}

/// The result of a [`Readmission`]. Pods are named as `NAMESPACE/NAME`.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restarts {
    pub restarted: Vec<String>,
    /// The pods that admission may change or would refuse, and that the operator must restart.
    pub left: Vec<String>,
    /// The first reason why a pod could not be checked.
    pub unchecked_because: Option<String>,
    /// All pods were looked at, so an earlier `left` is outdated.
    #[serde(skip)]
    has_checked: bool,
}

impl Restarts {
    /// Adds the result of an earlier attempt.
    pub fn add_earlier(&mut self, earlier: Restarts) {
        self.restarted.splice(..0, earlier.restarted);
        if !self.has_checked {
            self.left = earlier.left;
            self.unchecked_because = self.unchecked_because.take().or(earlier.unchecked_because);
        }
    }
}

impl<'a> Readmission<'a> {
    /// Notes the pods that exist now, if any webhook changes pods. Call it before the block is lifted.
    pub async fn of_current_pods(
        pair: &PromotedPair<'_>,
        api_server: Option<&'a Cluster>,
        backends: Vec<Backend>,
    ) -> Result<Self, common_etcd::Error> {
        if !backends.iter().any(|backend| backend.webhook.changes_pods()) {
            return Ok(Readmission::default());
        }
        let created = if pair.guards().has_whole_block().await? { Created::BeforeWebhooks } else { Created::Unknown };
        let unchecked = pod_names(pair).await?;
        Ok(Readmission { api_server, backends, unchecked, created, lacks_last_check: true, ..Readmission::default() })
    }

    /// Notes some pods that are not ready. They serve nothing, so those of backends are restarted too.
    pub fn of_unready_pods(api_server: Option<&'a Cluster>, unchecked: HashSet<String>) -> Self {
        Readmission { api_server, unchecked, ..Readmission::default() }
    }

    /// Notes all pods again, unless the last check has begun. A ready endpoint does not prove that the API server has
    /// reached it, because kube-proxy may be late, and a webhook that fails open hides that.
    pub async fn repeat(&mut self, pair: &PromotedPair<'_>) -> Result<(), common_etcd::Error> {
        if self.lacks_last_check {
            if self.unchecked.is_empty() {
                self.created = Created::AfterWebhooks;
            }
            self.unchecked = pod_names(pair).await?;
            for name in self.report.left.iter().chain(self.changed.keys()) {
                self.unchecked.remove(name);
            }
        }
        Ok(())
    }

    /// Notes all pods for the last check. Returns `false` if that has begun earlier, or is not needed.
    pub async fn repeat_finally(&mut self, pair: &PromotedPair<'_>) -> Result<bool, common_etcd::Error> {
        self.repeat(pair).await?;
        Ok(std::mem::take(&mut self.lacks_last_check))
    }

    pub fn is_pending(&self) -> bool {
        !self.unchecked.is_empty() || !self.changed.is_empty()
    }

    /// Whether another attempt would find nothing to do.
    pub fn is_complete(&self) -> bool {
        !self.is_pending() && !self.lacks_last_check && self.report.unchecked_because.is_none()
    }

    /// Checks the pods, and evicts those whose turn it is, as far as their disruption budgets allow. The rest stays pending
    /// if `limit` completes first. Returns whether it has evicted any.
    pub async fn restart_pods(&mut self, limit: impl Future<Output = ()>) -> bool {
        let Some(cluster) = self.api_server else {
            if !std::mem::take(&mut self.unchecked).is_empty() {
                self.report.unchecked_because = Some("this command has no access to the API server".to_owned());
            }
            return false;
        };
        let before = self.report.restarted.len();
        tokio::select! {
            biased;
            () = limit => {}
            () = Box::pin(self.check_and_evict(cluster)) => {}
        }
        self.report.restarted.len() > before
    }

    pub fn into_report(mut self) -> Restarts {
        self.report.left.extend(self.changed.into_keys().chain(self.over_quota));
        if !self.unchecked.is_empty() || self.lacks_last_check {
            self.report.unchecked_because.get_or_insert_with(|| "the start ended before the last check".to_owned());
        }
        self.report
    }

    /// A pod stays pending until its request is answered, so this can be cancelled at any point.
    async fn check_and_evict(&mut self, cluster: &Cluster) {
        if !self.unchecked.is_empty() {
            if let Err(error) = self.check(cluster).await {
                self.report.unchecked_because = Some(error.to_string());
            }
            self.unchecked.clear();
        }
        // After a failed read, no pod is due until the next call.
        for name in self.due_pods(cluster).await.unwrap_or_default() {
            let pod = &self.changed[&name];
            let api: Api<Pod> = Api::namespaced(cluster.client(), &pod.namespace().unwrap_or_default());
            match cluster.request("evict a pod", api.evict(&pod.name_any(), &EvictParams::default())).await {
                Ok(_) => self.report.restarted.push(name.clone()),
                Err(error) if error.status() == Some(404) => {}
                Err(error) if error.status() == Some(429) || error.is_transient() => continue,
                Err(_) => self.report.left.push(name.clone()),
            }
            self.changed.remove(&name);
        }
    }

    /// Names the pods that are not ready, and so many others that a quarter of each controller's pods is away, or one.
    async fn due_pods(&mut self, cluster: &Cluster) -> Result<Vec<String>, Error> {
        let mut ready: HashMap<String, usize> = HashMap::new();
        for namespace in BTreeSet::from_iter(self.changed.values().filter_map(Pod::namespace)) {
            let api: &Api<Pod> = &Api::namespaced(cluster.client(), &namespace);
            let list = |params| async move { cluster.request("list the pods", api.list(&params)).await };
            for owner in list_all(list, |pod: Pod| controller(&pod).filter(|_| is_ready(&pod)).cloned()).await? {
                *ready.entry(owner.uid).or_default() += 1;
            }
        }
        let is_due = |pod: &&Pod| {
            let Some(owner) = controller(pod).filter(|_| is_ready(pod)) else { return true };
            let now = ready.entry(owner.uid.clone()).or_default();
            let before = *self.ready_before.entry(owner.uid.clone()).or_insert(*now);
            let is_due = *now + (before / 4).max(1) > before;
            *now = now.saturating_sub(is_due.into());
            is_due
        };
        Ok(self.changed.values().filter(is_due).map(title).collect())
    }

    async fn check(&mut self, cluster: &Cluster) -> Result<(), Error> {
        let api: &Api<Pod> = &Api::all(cluster.client());
        let list = |params| async move { cluster.request("list the pods", api.list(&params)).await };
        let is_due = |pod: &Pod| self.unchecked.contains(&title(pod)) && is_subject_to_admission(pod);
        let pods = list_all(list, |pod| Some(pod).filter(is_due)).await?;
        let dry_runs = stream::iter(pods).map(async |pod| (admit_again(cluster, &pod).await, pod));
        let results = dry_runs.buffered(DRY_RUNS_AT_ONCE).collect().await;
        self.record(results);
        Ok(())
    }

    fn record(&mut self, results: Vec<(Result<Admission, Error>, Pod)>) {
        self.over_quota.clear();
        self.report.unchecked_because = None;
        self.report.has_checked = true;
        let mut controllers = Vec::new();
        for (result, pod) in results {
            match (result, self.created) {
                (Ok(Admission::Changed), _) | (Ok(Admission::AlwaysChanged), Created::BeforeWebhooks)
                    if self.may_restart(&pod) =>
                {
                    controllers.extend(controller(&pod).map(|owner| owner.uid.clone()));
                    self.changed.insert(title(&pod), pod);
                }
                (Ok(Admission::Unchanged), _)
                | (Ok(Admission::AlwaysChanged | Admission::Refused), Created::AfterWebhooks) => {}
                (Ok(Admission::OverQuota), _) => self.over_quota.push(title(&pod)),
                (Ok(_), _) => self.report.left.push(title(&pod)),
                (Err(error), _) => drop(self.report.unchecked_because.get_or_insert(error.to_string())),
            }
        }
        if self.created == Created::AfterWebhooks {
            self.replaced.extend(controllers);
        }
    }

    /// Whether a controller replaces the pod without harm. A Job would count a failure, two backends could refuse each
    /// other's replacements, and all other pods need those of kube-system.
    fn may_restart(&self, pod: &Pod) -> bool {
        let namespace = pod.namespace().unwrap_or_default();
        let has_label = |(key, value): &(String, String)| pod.labels().get(key) == Some(value);
        let admits_pods = |backend: &Backend| backend.webhook.admits_pods && backend.selects(&namespace, has_label);
        controller(pod).is_some_and(|owner| owner.kind != "Job" && !self.replaced.contains(&owner.uid))
            && namespace != "kube-system"
            && !self.backends.iter().any(admits_pods)
    }
}

async fn pod_names(pair: &PromotedPair<'_>) -> Result<HashSet<String>, common_etcd::Error> {
    Scan::keys(pair.etcd, pair.scope.ranges_below(PODS), PAGE).map(|pod| namespaced_name(&pod.key)).await
}

fn controller(pod: &Pod) -> Option<&OwnerReference> {
    pod.owner_references().iter().find(|owner| owner.controller == Some(true))
}

/// Whether a pod runs, and is neither a static pod nor one of ours, which may be running this command.
fn is_subject_to_admission(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    let (label, name) = OWN_PROGRAMS;
    pod.metadata.deletion_timestamp.is_none()
        && !matches!(phase, Some("Succeeded" | "Failed"))
        && pod.owner_references().iter().all(|owner| owner.kind != "Node")
        && pod.labels().get(label).is_none_or(|value| value != name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str) -> Pod {
        let owner =
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "1", "controller": true});
        let metadata = json!({"name": name, "namespace": "shop", "ownerReferences": [owner]});
        serde_json::from_value(json!({"metadata": metadata})).unwrap()
    }

    #[test]
    fn dry_run_that_proves_nothing_restarts_only_a_pod_from_before_the_webhooks() {
        for (admission, created, is_evicted, is_named) in [
            (Admission::AlwaysChanged, Created::BeforeWebhooks, true, true),
            (Admission::AlwaysChanged, Created::Unknown, false, true),
            (Admission::AlwaysChanged, Created::AfterWebhooks, false, false),
            (Admission::Refused, Created::BeforeWebhooks, false, true),
            (Admission::Refused, Created::AfterWebhooks, false, false),
            (Admission::OverQuota, Created::AfterWebhooks, false, true),
        ] {
            let mut readmission = Readmission { created, ..Readmission::default() };
            readmission.record(vec![(Ok(admission), pod("a"))]);
            let found = (readmission.is_pending(), !readmission.into_report().left.is_empty());
            assert_eq!(found, (is_evicted, is_named), "{admission:?}, {created:?}");
        }
    }

    #[test]
    fn repeated_checks_replace_the_pods_of_a_controller_once() {
        let mut readmission = Readmission { created: Created::AfterWebhooks, ..Readmission::default() };
        readmission.record(vec![(Ok(Admission::Changed), pod("a")), (Ok(Admission::Changed), pod("b"))]);
        readmission.record(vec![(Ok(Admission::Changed), pod("replacement"))]);
        assert_eq!(Vec::from_iter(readmission.changed.keys()), ["shop/a", "shop/b"]);
        assert_eq!(readmission.report.left, ["shop/replacement"]);
    }

    #[test]
    fn start_that_ends_before_the_last_check_is_incomplete() {
        let readmission = Readmission { lacks_last_check: true, ..Readmission::default() };
        assert!(!readmission.is_complete());
        assert!(readmission.into_report().unchecked_because.is_some());
    }

    #[test]
    fn repeated_start_reports_the_restarts_of_both_attempts() {
        let names = |name: &str| vec![name.to_owned()];
        let unchecked_because = Some("no answer".to_owned());
        let earlier = Restarts { restarted: names("a"), left: names("b"), unchecked_because, has_checked: true };
        let mut checked = Restarts { restarted: names("b"), has_checked: true, ..Restarts::default() };
        checked.add_earlier(earlier.clone());
        assert_eq!(json!(checked), json!({"restarted": ["a", "b"], "left": [], "uncheckedBecause": null}));
        let mut unchecked = Restarts::default();
        unchecked.add_earlier(earlier.clone());
        assert_eq!(json!(unchecked), json!(earlier));
    }
}
