//! Fills a database directly, as feeds would.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use etcd_sync_catalog_core::decode::{Decoder, Options, api_key, built_in_kinds};
use etcd_sync_catalog_core::feed::{Alias, Feed, Source};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::row::{Change, Row};
use etcd_sync_catalog_store::{Access, Batch, StorageArgs, Store, WriteArgs};
use etcd_sync_harness::catalog::{Database, PRIMARY, STANDBY};
use serde_json::{Value, json};

/// The name of a PediaCluster.
pub const EDGE: &str = "edge";

pub const HOUR_MS: i64 = 3_600_000;

/// A database with the feeds of a pair and of one PediaCluster. The catalog runs at the standby.
pub struct Seed {
    pub database: Database,
    /// The time of the next batch.
    pub now_ms: i64,
    store: Store,
    decoder: Decoder,
    feeds: BTreeMap<String, Feed>,
}

impl Seed {
    pub async fn new(database: Database) -> Result<Seed> {
        let args = StorageArgs::url(database.url());
        let store = Store::open(&args, Access::Write(&WriteArgs::default())).await?;
        let now_ms = common_runtime::clock::now_ms().signed() / 1_000 * 1_000 - HOUR_MS;
        let mut seed = Seed { database, now_ms, store, decoder: Decoder::new(&Options::default())?, feeds: [].into() };
        for (cluster, alias) in [(PRIMARY, Some(Alias::Primary)), (STANDBY, Some(Alias::Standby)), (EDGE, None)] {
            let feed = Feed {
                cluster: cluster.to_owned(),
                source: if alias.is_some() { Source::Etcd } else { Source::Kubernetes },
                alias,
                local: cluster == STANDBY,
                // Use a future contact time, so that the feed never becomes stale during a test.
                last_contact_ms: now_ms + 2 * HOUR_MS,
                excluded_namespaces: Vec::from_iter(alias.map(|_| "private".to_owned())),
                ..Feed::default()
            };
            seed.feeds.insert(cluster.to_owned(), feed);
            seed.update(cluster, |feed| feed.position.revision = 100).await?;
        }
        Ok(seed)
    }

    /// Changes the state of a feed.
    pub async fn update(&mut self, cluster: &str, change: impl FnOnce(&mut Feed)) -> Result<()> {
        change(self.feed(cluster));
        self.apply(cluster, &[], &[]).await
    }

    /// Writes objects, each at a new revision, and returns the last one.
    pub async fn put(&mut self, cluster: &str, objects: &[Value]) -> Result<i64> {
        self.put_with(cluster, objects, |_| {}).await
    }

    pub async fn put_with(&mut self, cluster: &str, objects: &[Value], adjust: impl Fn(&mut Row)) -> Result<i64> {
        let (mut changes, mut kinds) = (Vec::new(), Vec::new());
        for mut object in objects.iter().cloned() {
            object["metadata"]["resourceVersion"] = self.next_revision(cluster).to_string().into();
            let (kind, version) = kind_of(&object)?;
            let decoded = self.decoder.api_object(cluster, &kind, version, object.to_string().as_bytes());
            let mut row = decoded.context("the resource is excluded")?.row;
            adjust(&mut row.row);
            changes.push(Change::Put(Box::new(row)));
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
        self.apply(cluster, &changes, &kinds).await?;
        Ok(self.feed(cluster).position.revision)
    }

    pub async fn delete(&mut self, cluster: &str, object: &Value) -> Result<()> {
        let text = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
        let key = api_key(&kind_of(object)?.0.resource, text("namespace"), text("name"));
        let revision = self.next_revision(cluster);
        self.apply(cluster, &[Change::Delete { key, revision }], &[]).await
    }

    async fn apply(&self, cluster: &str, changes: &[Change], kinds: &[Kind]) -> Result<()> {
        Ok(self.store.apply(Batch { feed: &self.feeds[cluster], changes, kinds, now_ms: self.now_ms }).await?)
    }

    fn next_revision(&mut self, cluster: &str) -> i64 {
        self.feed(cluster).position.revision += 1;
        self.feed(cluster).position.revision
    }

    fn feed(&mut self, cluster: &str) -> &mut Feed {
        self.feeds.get_mut(cluster).expect("one of the three clusters")
    }
}

/// An object of a type such as `apps/v1/Deployment`, with a name such as `shop/web`. Its UID is `uid-<kind>-<name>`.
pub fn object(of_type: &str, name: &str) -> Value {
    let (api_version, kind) = of_type.rsplit_once('/').expect("a version and a kind");
    let uid = format!("uid-{kind}-{}", name.replace('/', "-"));
    let mut metadata = json!({"name": name, "uid": uid, "creationTimestamp": "2026-01-01T00:00:00Z"});
    if let Some((namespace, name)) = name.split_once('/') {
        (metadata["namespace"], metadata["name"]) = (namespace.into(), name.into());
    }
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata})
}

/// An event about an object.
pub fn event(name: &str, about: &Value) -> Value {
    let mut event = object("v1/Event", name);
    event["involvedObject"] = json!({"name": about["metadata"]["name"], "uid": about["metadata"]["uid"]});
    event
}

/// The object's kind and version. A custom kind has the versions v1 and v2, which share a schema only for `Widget`.
fn kind_of(object: &Value) -> Result<(Kind, &str)> {
    let (api_version, name) = object["apiVersion"].as_str().zip(object["kind"].as_str()).context("no type")?;
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let built_in = built_in_kinds().iter().find(|kind| kind.resource.group == group && kind.kind == name);
    let kind = built_in.cloned().unwrap_or_else(|| Kind {
        resource: GroupResource::new(group, &format!("{}s", name.to_lowercase())),
        kind: name.to_owned(),
        singular: name.to_lowercase(),
        namespaced: true,
        versions: vec!["v2".to_owned(), "v1".to_owned()],
        same_in_all_versions: name == "Widget",
        ..Kind::default()
    });
    Ok((kind, version))
}
