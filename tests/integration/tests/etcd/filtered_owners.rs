//! Filtering follows ownership to any depth, in whatever order the keys of owners and dependents come.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, registry};
use etcd_sync_harness::soak;
use serde_json::json;

use crate::passive::stream;
use crate::passive::switches::{FORCED, run};

const RULE: &str = "--rule=exclude * label=site=one";

/// The directory, API version and kind of each resource. CronJobs wait.
const RESOURCES: [(&str, &str, &str); 6] = [
    ("acme.io/widgets", "acme.io/v1", "Widget"),
    ("configmaps", "v1", "ConfigMap"),
    ("cronjobs", "batch/v1", "CronJob"),
    ("deployments", "apps/v1", "Deployment"),
    ("replicasets", "apps/v1", "ReplicaSet"),
    ("secrets", "v1", "Secret"),
];

#[derive(Clone, Copy, PartialEq)]
enum Parent {
    None,
    /// The object has the label of [`RULE`].
    Label,
    /// A Node owns the object, so the owner is filtered by its key.
    Node,
    Object(usize),
}

/// Objects by their numbers, each with its index in [`RESOURCES`].
#[derive(Default)]
struct Forest(Vec<(usize, Parent)>);

impl Forest {
    fn key(&self, number: usize) -> String {
        format!("/registry/{}/shop/o{number}", RESOURCES[self.0[number].0].0)
    }

    fn is_filtered(&self, number: usize) -> bool {
        match self.0[number].1 {
            Parent::Object(owner) => self.is_filtered(owner),
            parent => parent != Parent::None,
        }
    }

    fn keys(&self, are_filtered: bool) -> BTreeSet<String> {
        (0..self.0.len()).filter(|n| self.is_filtered(*n) == are_filtered).map(|n| self.key(n)).collect()
    }

    async fn write(&self, cluster: &Cluster, number: usize) -> Result<()> {
        let (resource, parent) = self.0[number];
        let (_, api_version, kind) = RESOURCES[resource];
        let mut metadata = json!({"name": format!("o{number}"), "namespace": "shop", "uid": format!("u{number}")});
        match parent {
            Parent::None => {}
            Parent::Label => metadata["labels"] = json!({"site": "one"}),
            Parent::Node => {
                metadata["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "n"}]);
            }
            Parent::Object(owner) => {
                let (_, api_version, kind) = RESOURCES[self.0[owner].0];
                let (name, uid) = (format!("o{owner}"), format!("u{owner}"));
                metadata["ownerReferences"] =
                    json!([{"apiVersion": api_version, "kind": kind, "name": name, "uid": uid}]);
            }
        }
        let object = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata});
        cluster.put(self.key(number), object.to_string()).await.map(drop)
    }

    async fn grow(&mut self, random: &mut Random, cluster: &Cluster) -> Result<()> {
        for number in self.0.len()..self.0.len() + 60 {
            let parent = match random.range(0..10) {
                0 => Parent::None,
                1 => Parent::Label,
                2 => Parent::Node,
                _ if number == 0 => Parent::Label,
                _ => Parent::Object(random.range(0..number)),
            };
            self.0.push((random.range(0..RESOURCES.len()), parent));
            self.write(cluster, number).await?;
        }
        Ok(())
    }
}

/// Fails if the standby has ever had a live object that is filtered now, or lacks another.
async fn verify(link: &Link, forest: &Forest) -> Result<()> {
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let filtered = forest.keys(true);
    for event in link.standby_history(1).await? {
        ensure!(!filtered.contains(&*String::from_utf8_lossy(event.key())), "{:?} was live", event.key());
    }
    await_true("the check passes", WAIT_TIMEOUT, || async {
        Ok(link.run("check", &["--deep", RULE]).await?.is_complete())
    })
    .await
}

/// The primary's garbage collector marks a dependent after its owner is gone. On the standby, that would run the finalizers.
#[tokio::test]
async fn dependent_stays_filtered_after_its_owner_is_deleted() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let forest = Forest(vec![(0, Parent::Label), (1, Parent::Object(0)), (1, Parent::None)]);
    for number in 0..forest.0.len() {
        forest.write(&link.primary, number).await?;
    }
    let _daemon = stream(&link, &[RULE]).await?;
    link.primary.delete(forest.key(0)).await?;
    forest.write(&link.primary, 1).await?;
    verify(&link, &forest).await
}

#[tokio::test]
async fn dependents_of_filtered_owners_are_never_live_and_all_others_arrive() -> Result<()> {
    let random = &mut Random::new(soak::seed()?);
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/namespaces/shop", json!({"kind": "Namespace", "metadata": {}}).to_string()).await?;
    let mut forest = Forest::default();
    forest.grow(random, &link.primary).await?;
    // The second leader has seen none of the owners.
    for _ in 0..2 {
        let daemon = stream(&link, &[RULE]).await?;
        verify(&link, &forest).await?;
        forest.grow(random, &link.primary).await?;
        verify(&link, &forest).await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
        forest.grow(random, &link.primary).await?;
    }
    let daemon = stream(&link, &[RULE]).await?;
    let labelled = Vec::from_iter((0..forest.0.len()).filter(|number| forest.0[*number].1 == Parent::Label));
    for number in labelled.into_iter().step_by(2) {
        forest.0[number].1 = Parent::None;
        forest.write(&link.primary, number).await?;
    }
    let has_all = || async {
        let mut stored = BTreeSet::new();
        for event in link.standby_history(1).await? {
            let key = link.keys.waiting_key(event.key()).unwrap_or_else(|| event.key().clone());
            stored.insert(String::from_utf8_lossy(&key).into_owned());
        }
        Ok(stored.is_superset(&forest.keys(false)))
    };
    await_true("the dependents follow their owners into the scope", WAIT_TIMEOUT, has_all).await?;
    verify(&link, &forest).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    let failover = run(&link, "failover", None, &[&FORCED[..], &[RULE]].concat()).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    let live = dump(&link.standby.client(), &registry(), 0).await?;
    let live = live.keys().map(|key| String::from_utf8_lossy(key).into_owned());
    assert_eq!(BTreeSet::from_iter(live.filter(|key| key.contains("/shop/"))), forest.keys(false));
    Ok(())
}
