//! Rules include workload clusters' objects from an excluded namespace, but not those of the cluster `global`.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{GROUP, config_map, crd, custom, key_of, namespace, owned_by, secret};
use etcd_sync_harness::kube::{KubePair, path};
use serde_json::{Value, json};

const PLATFORM: &str = "cpaas-system";
const RULES: [&str; 4] = [
    "--rule=exclude machines.dr.example.com name=global",
    "--rule=exclude secrets label=cluster=global",
    "--rule=include secrets namespace=cpaas-system name=plan-*",
    "--rule=include clusters.dr.example.com namespace=cpaas-system name=business",
];

fn machine(name: &str) -> Value {
    json!({"apiVersion": format!("{GROUP}/v1"), "kind": "Machine", "metadata": {"name": name}, "spec": {"cluster": name}})
}

fn plan(name: &str, cluster: &str, owners: &[Value]) -> Value {
    let mut plan = secret(PLATFORM, name, owners);
    plan["metadata"]["labels"] = json!({"cluster": cluster});
    plan
}

pub async fn rules_include_workload_cluster_objects_but_not_global_cluster_objects(pair: &KubePair) -> Result<()> {
    for plane in [&pair.primary, &pair.standby] {
        plane.api().create(&namespace(PLATFORM)).await?;
    }
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    primary.create_all(&[crd("Machine", "Cluster"), crd("Cluster", "Namespaced")]).await?;
    for plural in ["machines", "clusters"] {
        let served = format!("/apis/{GROUP}/v1/{plural}");
        await_true("the primary serves the kind", WAIT_TIMEOUT, || async { Ok(primary.get(&served).await?.is_some()) })
            .await?;
    }
    let business = primary.create(&custom("Cluster", PLATFORM, "business", &[])).await?;
    let outside = primary.create(&config_map(PLATFORM, "outside", &[])).await?;
    let included = [machine("business"), plan("plan-business", "business", &[owned_by(&business)])];
    // The last object's owner is filtered, so the standby would delete it.
    let filtered = [
        machine("global"),
        plan("plan-global", "global", &[]),
        secret(PLATFORM, "token", &[]),
        plan("plan-of-other", "x", &[owned_by(&outside)]),
    ];
    primary.create_all(&included).await?;
    primary.create_all(&filtered).await?;
    let own = standby.create(&plan("plan-own", "global", &[])).await?;

    let daemon = pair.sync(&RULES).await?;
    let outcome = async {
        let later = [machine("later"), plan("plan-later", "later", &[owned_by(&business)])];
        primary.create_all(&later).await?;
        for object in [&business].into_iter().chain(&included).chain(&later) {
            await_until("it comes", WAIT_TIMEOUT, || async {
                let found = standby.get(&path(object)?).await?;
                Ok(found.is_none().then(|| object["metadata"]["name"].to_string()))
            })
            .await?;
        }
        pair.caught_up().await?;
        for object in &filtered {
            ensure!(standby.get(&path(object)?).await?.is_none(), "{} came", object["metadata"]["name"]);
        }
        let found = standby.need(&path(&own)?).await?;
        ensure!(found["metadata"]["uid"] == own["metadata"]["uid"], "the standby's own Secret was replaced");
        let report = pair.check(&RULES).await?;
        ensure!(report["localMissedKeys"] == json!([]), "missed: {}", report["localMissedKeys"]);

        // Explain the decision for one key.
        let explain = format!("--explain={}", String::from_utf8_lossy(&key_of(&filtered[1])?));
        let explanation = pair.link.run("plan", &[&RULES[..], &[&explain]].concat()).await?.stdout;
        ensure!(explanation.contains("not synchronized: excluded by the rule: exclude secrets"), "{explanation}");
        Ok(())
    };
    pair.explain(Some(&daemon), outcome.await)
}
