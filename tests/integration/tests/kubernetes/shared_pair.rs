//! Cases that need only a link of their own between two default control planes.

use anyhow::Result;
use etcd_sync_harness::cases::run_in_turn;
use etcd_sync_harness::kube::{KubePair, PairOptions};

use crate::{crds, cut, namespaces, references, rules, skew};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_replicate_and_filter_objects_between_default_control_planes() -> Result<()> {
    let pair = &KubePair::start(PairOptions::new()).await?;
    run_in_turn([
        // First, because it creates and deletes the namespace that the others use.
        pair.with_new_link("a deleted namespace", namespaces::namespace_deletion_affects_only_that_namespace(pair)),
        pair.with_new_link("the life of a CRD", crds::standby_follows_crd_creation_update_and_deletion(pair)),
        pair.with_new_link(
            "conflicting CRD versions",
            skew::crd_replication_pauses_while_its_versions_conflict_with_the_standby(pair),
        ),
        // After the cases that compare all objects, because it copies some that are out of the default scope.
        pair.with_new_link("rules", rules::rules_include_workload_cluster_objects_but_not_global_cluster_objects(pair)),
        // Late, because its APIService blocks the deletion of namespaces on the primary.
        pair.with_new_link(
            "missing references",
            references::objects_that_would_block_the_standby_api_server_are_filtered(pair),
        ),
        // Last, because it promotes the standby.
        pair.with_new_link(
            "a primary whose etcd is unreachable",
            cut::primary_with_a_ready_api_server_is_not_considered_down(pair),
        ),
    ])
    .await
}
