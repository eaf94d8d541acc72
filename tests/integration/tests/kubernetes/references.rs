//! Objects whose missing references would make the standby's API server refuse requests are filtered.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map, create_namespace_if_missing, key_of, namespace, secret};
use etcd_sync_harness::kube::{KubePair, path};
use serde_json::{Value, json};

/// The APIService of a metrics server.
fn metrics() -> Value {
    json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1beta1.metrics.dr.example.com"},
        "spec": {
            "group": "metrics.dr.example.com", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100,
            "insecureSkipTLSVerify": true, "service": {"namespace": "kube-system", "name": "metrics-server"},
        },
    })
}

/// A policy for Secrets, and a binding that denies requests if its parameters in `kube-system` are missing.
fn policy() -> [Value; 2] {
    let group = "admissionregistration.k8s.io/v1";
    let secrets = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]});
    [
        json!({
            "apiVersion": group, "kind": "ValidatingAdmissionPolicy", "metadata": {"name": "limits"},
            "spec": {
                "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}, "matchConstraints": {"resourceRules": [secrets]},
                "validations": [{"expression": "params.data.mode == 'plain'"}],
            },
        }),
        json!({
            "apiVersion": group, "kind": "ValidatingAdmissionPolicyBinding", "metadata": {"name": "limits"},
            "spec": {
                "policyName": "limits", "validationActions": ["Deny"],
                "paramRef": {"namespace": "kube-system", "name": "limits", "parameterNotFoundAction": "Deny"},
            },
        }),
    ]
}

pub async fn objects_that_would_block_the_standby_api_server_are_filtered(pair: &KubePair) -> Result<()> {
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    let [policy, binding] = policy();
    let filtered = [metrics(), binding];
    create_namespace_if_missing(primary, APPS).await?;
    primary.create_all(&[config_map("kube-system", "limits", &[]), policy.clone()]).await?;
    primary.create_all(&filtered).await?;
    let daemon = pair.sync(&[]).await?;
    let outcome = async {
        pair.caught_up().await?;
        ensure!(standby.get(&path(&policy)?).await?.is_some(), "the policy did not come");
        for object in &filtered {
            ensure!(standby.get(&path(object)?).await?.is_none(), "{object} came");
            let explain = format!("--explain={}", String::from_utf8_lossy(&key_of(object)?));
            let explanation = pair.link.run("plan", &[&explain]).await?.stdout;
            let explanation = explanation.split_whitespace().collect::<Vec<_>>().join(" ");
            ensure!(
                explanation.contains("out of scope (an APIService's Service, or an admission policy"),
                "{explanation}"
            );
        }
        let plan = pair.link.run("plan", &["--verbose"]).await?.stdout;
        ensure!(plan.contains("its Service or its parameters are not synchronized"), "{plan}");
        let report = pair.check(&[]).await?;
        ensure!(report["localMissedKeys"] == json!([]), "missed: {}", report["localMissedKeys"]);
        // Namespace deletion completes only if every API group responds.
        let local_namespace = namespace("own");
        standby.create(&local_namespace).await?;
        standby.create(&secret("own", "allowed", &[])).await?;
        let place = path(&local_namespace)?;
        standby.delete(&place).await?;
        await_until("the standby can delete a namespace", WAIT_TIMEOUT, || async {
            Ok(standby.get(&place).await?.map(|namespace| namespace["status"].to_string()))
        })
        .await
    };
    pair.explain(Some(&daemon), outcome.await)
}
