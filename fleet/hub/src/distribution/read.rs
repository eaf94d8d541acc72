//! Reads the planner's input from the API server. Any failure fails the whole input.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use anyhow::{Result, bail, ensure};
use common_kube::Cluster;
use common_text::names::NameRule;
use etcd_sync_fleet_api::apps::{self, Feed, OverrideSpec, Raw, Reference, hub_deploys};
use etcd_sync_fleet_api::link::{LINK_NAME, UntrustedLink};
use etcd_sync_fleet_api::{Collection, ManagedCluster};
use etcd_sync_fleet_core::distribution::capacity::Resources;
use etcd_sync_fleet_core::distribution::names::{self, CONFIG_KIND_LABEL, CONFIG_NAME_LABEL, CONFIG_NAMESPACE_LABEL};
use etcd_sync_fleet_core::distribution::planner::{self, Input, Installed, Settings, Source, Stored};
use etcd_sync_fleet_core::names::{DEPLOYER_SECRET, is_dns_label};
use k8s_openapi::api::core::v1::{Namespace, Secret};
use kube::api::ListParams;
use kube::{Resource, ResourceExt};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The kind of feed that service discovery provides.
pub const SERVICE_IMPORT: &str = "ServiceImport";

/// Objects per list page. Each can be larger than 1 MiB.
const PAGE_SIZE: u32 = 50;
/// The size limit for all Manifests of one Subscription, including the metadata that a Description omits.
const MAX_SOURCE_BYTES: usize = 8 << 20;

/// Reads from the parent without a cache.
pub struct Reader<'a> {
    pub parent: &'a Cluster,
    pub reserved_namespace: &'a str,
    /// Whether ServiceImports can be feeds.
    pub services: bool,
    pub settings: Settings,
}

/// The parts of a ManagedCluster that affect a plan.
pub fn summary(cluster: &ManagedCluster) -> planner::Cluster {
    planner::Cluster {
        name: cluster.name_any(),
        uid: cluster.uid().unwrap_or_default(),
        labels: cluster.labels().clone(),
        pulls: hub_deploys(cluster) == Some(false),
        is_malformed: cluster.is_malformed,
        is_confirmed: cluster
            .annotations()
            .get(names::CONFIRM_LABELS_ANNOTATION)
            .is_some_and(|uid| Some(uid) == cluster.metadata.uid.as_ref()),
        is_silent: cluster.is_silent(),
        reports_capacity: cluster.status.as_ref().is_some_and(|status| status.free_capacity.is_some()),
        taints: cluster.spec.taints.clone(),
        ignored_fields: cluster.spec.ignored_fields(),
    }
}

impl Reader<'_> {
    pub async fn subscription(&self, name: &Reference) -> Result<Option<planner::Subscription>> {
        self.get::<apps::Subscription, _>(name).await
    }

    /// The data of a Secret.
    pub async fn secret(&self, name: &Reference) -> Result<Option<Value>> {
        Ok(self.get::<Secret, Stored<Value>>(name).await?.and_then(|secret| secret.spec))
    }

    /// Reads the inputs that every plan needs. `complete` loads the others on demand.
    pub async fn input(&self, name: &Reference, subscription: Option<planner::Subscription>) -> Result<Input> {
        let installed = self.installed(name).await?;
        let record = self.get::<Secret, _>(&names::record(name)).await?;
        let mut input = Input { installed, record, settings: self.settings, ..Input::default() };
        let Some(subscription) = subscription else { return Ok(input) };
        let spec = subscription.spec.as_ref().filter(|_| subscription.metadata.deletion_timestamp.is_none());
        if let Some(spec) = spec.filter(|spec| spec.feeds.len() <= names::MAX_FEEDS) {
            input.sources = self.sources(&spec.feeds).await?;
            input.overrides = self.overrides(&input.sources).await?;
            let same_name = ListParams::default().fields(&format!("metadata.name={}", name.name));
            let add = |base: Stored<()>| _ = input.name_taken.insert(base.metadata.namespace);
            self.list::<apps::Base, _>(None, &same_name, add).await?;
            if spec.rollout.as_ref().is_some_and(|rollout| rollout.require_healthy_link) {
                let add = |link: UntrustedLink| {
                    _ = input.links.insert(link.namespace().unwrap_or_default(), link.report().status)
                };
                self.list::<UntrustedLink, _>(
                    None,
                    &ListParams::default().fields(&format!("metadata.name={LINK_NAME}")),
                    add,
                )
                .await?;
            }
        }
        // Read the clusters last. If a dedicated namespace is deleted meanwhile, its cluster is then missing too, and
        // its Localizations are not mistaken for overrides that a user removed.
        let (clusters, capacities) = self.clusters().await?;
        Ok(Input { clusters, capacities, subscription: Some(subscription), ..input })
    }

    async fn installed(&self, subscription: &Reference) -> Result<BTreeMap<String, Installed>> {
        let labels = names::subscription_labels(subscription).map(|(key, value)| format!("{key}={value}"));
        let params = ListParams::default().labels(&labels.join(","));
        let mut all = BTreeMap::<String, Installed>::new();
        let mut distinct = HashSet::<Raw>::new();
        // Most clusters have the same objects, so only one copy is kept in memory.
        let mut deduplicate = |raw: &mut Raw| match distinct.get(raw) {
            Some(known) => *raw = known.clone(),
            None => _ = distinct.insert(raw.clone()),
        };
        let add = |mut base: Stored<apps::BaseSpec, _>| {
            base.spec.iter_mut().flat_map(|spec| spec.applied_overrides.values_mut()).for_each(&mut deduplicate);
            let installed = all.entry(base.metadata.namespace.clone()).or_default();
            installed.base = Some(base);
        };
        self.list::<apps::Base, _>(None, &params, add).await?;
        let add = |mut description: planner::Description| {
            description.spec.iter_mut().flat_map(|spec| &mut spec.raw).for_each(&mut deduplicate);
            all.entry(description.metadata.namespace.clone()).or_default().descriptions.push(description);
        };
        self.list::<apps::Description, _>(None, &params, add).await?;
        let add = |mut release: planner::Release| {
            release.spec.iter_mut().flat_map(|spec| &mut spec.overrides).for_each(&mut deduplicate);
            all.entry(release.metadata.namespace.clone()).or_default().releases.push(release);
        };
        self.list::<apps::HelmRelease, _>(None, &params, add).await?;
        // Exclude the deployer Secret, because a child could give it this Subscription's labels.
        let params = params.fields(&format!("metadata.name!={DEPLOYER_SECRET}"));
        let add =
            |secret: Stored<Value>| all.entry(secret.metadata.namespace.clone()).or_default().secrets.push(secret);
        self.list::<Secret, _>(None, &params, add).await?;
        Ok(all)
    }

    /// The oldest ManagedCluster of each namespace that is not being deleted, and their free capacities.
    pub async fn clusters(&self) -> Result<(BTreeMap<String, planner::Cluster>, BTreeMap<String, Resources>)> {
        let mut found = Vec::new();
        let add = |cluster: ManagedCluster| {
            let free = cluster.status.iter().flat_map(|status| status.free_capacity.iter().flatten());
            let free = Resources::parse(free.map(|(name, quantity)| (name, &quantity.0)));
            found.push((
                cluster.creation_timestamp(),
                cluster.namespace().unwrap_or_default(),
                summary(&cluster),
                free,
            ));
        };
        self.list::<ManagedCluster, _>(None, &ListParams::default(), add).await?;
        found.sort_by(|a, b| b.0.cmp(&a.0));
        let mut clusters = BTreeMap::new();
        let mut capacities = BTreeMap::new();
        for (_, namespace, cluster, free) in found {
            clusters.insert(namespace.clone(), cluster);
            capacities.insert(namespace, free);
        }
        let terminating = ListParams::default().fields("status.phase=Terminating");
        let remove = |namespace: Stored<()>| _ = clusters.remove(&namespace.metadata.name);
        self.list::<Namespace, _>(None, &terminating, remove).await?;
        Ok((clusters, capacities))
    }

    async fn sources(&self, feeds: &[Feed]) -> Result<Vec<Source>> {
        let mut sources = Vec::new();
        for feed in feeds {
            let name = Reference { namespace: feed.namespace.clone(), name: feed.name.clone() };
            if feed.kind == "HelmChart"
                && let Some(chart) = self.get::<apps::HelmChart, Value>(&name).await?
            {
                // These fields tell the planner when the chart was edited. They do not reach the children.
                let mut metadata = json!(name);
                for field in ["uid", "creationTimestamp", "managedFields"] {
                    metadata[field] = chart["metadata"][field].clone();
                }
                let chart = json!({
                    "apiVersion": names::API_VERSION, "kind": feed.kind, "metadata": metadata, "spec": chart["spec"],
                });
                sources.push(Source { feed: Feed::of(&chart), objects: vec![chart] });
            } else if feed.kind == SERVICE_IMPORT && self.services && is_valid(&name) {
                let objects = crate::services::feed(self.parent, &name.namespace, &name.name).await?;
                sources.extend(objects.map(|objects| Source { feed: feed.clone(), objects }));
            }
        }
        // A Manifest must not stand in for a missing ServiceImport, because the derived Service would then be removed.
        let manifest_feeds: Vec<&Feed> = feeds.iter().filter(|feed| feed.kind != SERVICE_IMPORT).collect();
        sources.extend(self.manifests(&manifest_feeds).await?);
        let mut seen = BTreeSet::new();
        sources.retain(|source| seen.insert(source.feed.clone()));
        Ok(sources)
    }

    async fn manifests(&self, feeds: &[&Feed]) -> Result<Vec<Source>> {
        let mut sources = Vec::new();
        let mut bytes = 0;
        let mut malformed = None;
        for feeds in feeds.chunks(PAGE_SIZE as usize) {
            let labels: Vec<_> = feeds.iter().map(|feed| names::manifest_labels(feed)).collect();
            let keys = [CONFIG_KIND_LABEL, CONFIG_NAMESPACE_LABEL, CONFIG_NAME_LABEL];
            let selector = keys.map(|key| {
                let values: BTreeSet<&str> = labels.iter().map(|labels| labels[key].as_str()).collect();
                format!("{key} in ({})", Vec::from_iter(values).join(","))
            });
            let add = |manifest: Stored<Value>| {
                let Some(object) = manifest.spec else {
                    let is_named = |wanted: &BTreeMap<String, String>| {
                        keys.iter().all(|&key| wanted.get(key) == manifest.metadata.labels.get(key))
                    };
                    if labels.iter().any(is_named) {
                        malformed = Some(manifest.metadata.name);
                    }
                    return;
                };
                let feed = Feed::of(&object);
                // Ignore Manifests that contain a HelmChart, which could reference a pull Secret in any namespace.
                let is_chart = feed.kind == "HelmChart" && feed.group() == names::GROUP;
                if bytes <= MAX_SOURCE_BYTES && !is_chart && feeds.iter().any(|wanted| wanted.matches(&feed)) {
                    bytes += object.to_string().len();
                    sources.push(Source { feed, objects: vec![object] });
                }
            };
            let params = ListParams::default().labels(&selector.join(","));
            self.list::<apps::Manifest, _>(Some(self.reserved_namespace), &params, add).await?;
            if let Some(name) = &malformed {
                bail!("the Manifest {name} is malformed or nested too deeply; correct it");
            }
            ensure!(
                bytes <= MAX_SOURCE_BYTES,
                "the feeds exceed a Description's limit of 1 MiB; split the Subscription"
            );
        }
        Ok(sources)
    }

    async fn overrides(&self, sources: &[Source]) -> Result<Vec<Stored<OverrideSpec>>> {
        let objects: Vec<Feed> = sources.iter().flat_map(|source| &source.objects).map(Feed::of).collect();
        let mut found = Vec::new();
        let mut add = |Stored { metadata, spec, .. }: Stored<Value>| {
            // Skip overrides for other feeds, even malformed ones. Keep an override whose feed cannot be parsed.
            let feed = spec.as_ref().and_then(|spec| Feed::deserialize(&spec["feed"]).ok());
            if feed.is_none_or(|feed| objects.iter().any(|object| object.matches(&feed))) {
                found.push(Stored {
                    metadata,
                    spec: spec.and_then(|spec| serde_json::from_value(spec).ok()),
                    status: (),
                });
            }
        };
        self.list::<apps::Globalization, _>(None, &ListParams::default(), &mut add).await?;
        self.list::<apps::Localization, _>(None, &ListParams::default(), &mut add).await?;
        Ok(found)
    }

    async fn get<K: Resource<DynamicType = ()>, T: DeserializeOwned>(&self, name: &Reference) -> Result<Option<T>> {
        if !is_valid(name) {
            return Ok(None);
        }
        Ok(Collection::of::<K>("parent", self.parent.client()).get(&name.namespace, &name.name).await?)
    }

    pub(super) async fn list<K: Resource<DynamicType = ()>, T: DeserializeOwned>(
        &self,
        namespace: Option<&str>,
        params: &ListParams,
        on_item: impl FnMut(T),
    ) -> Result<()> {
        let collection = Collection::of::<K>("parent", self.parent.client());
        Ok(collection.for_each(namespace, params.clone().limit(PAGE_SIZE), on_item).await?)
    }
}

/// Whether a name from a spec is safe in a URL.
fn is_valid(Reference { namespace, name }: &Reference) -> bool {
    is_dns_label(namespace) && !name.starts_with('.') && NameRule::any_case("-.").max_len(253).matches(name)
}
