//! The synchronizer sets and keeps the pod block, and only a promotion lifts it.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::pod_block::LIFT_COMMAND;
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use super::switches::{FORCED, run};
use super::{
    LEASE, MACHINE, MACHINE_SECRET, NAMESPACE, POD, await_settled, begin_without_pod_block, block_keys,
    create_namespace, exempt_namespaces, first_change, is_blocked, object, pod, start_pair, status, stream,
};

const WEBHOOK: &str = "/registry/validatingwebhookconfigurations/shop";

async fn add_webhook(link: &Link) -> Result<()> {
    let mut webhook = object("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "shop");
    let service = json!({"namespace": "shop", "name": "webhook"});
    webhook["webhooks"] = json!([{"clientConfig": {"service": service}, "failurePolicy": "Ignore"}]);
    link.primary.put(WEBHOOK, webhook.to_string()).await.map(drop)
}

/// Starts a pair in which only the pod block waits for the promotion.
async fn start_pair_without_holds() -> Result<Link> {
    let link = start_pair().await?;
    for key in [LEASE, MACHINE, MACHINE_SECRET] {
        link.primary.delete(key).await?;
    }
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    Ok(link)
}

async fn warnings(link: &Link, flags: &[&str]) -> Result<Vec<String>> {
    let report: Value = serde_json::from_str(&link.run("preflight", &[flags, &["-o=json"]].concat()).await?.stdout)?;
    let findings = report["findings"].as_array().context("there are no findings")?.iter();
    let warned = findings.filter(|finding| finding["check"] == "outside" && finding["level"] != "pass");
    Ok(warned.filter_map(|finding| finding["id"].as_str().map(str::to_owned)).collect())
}

#[tokio::test]
async fn block_precedes_the_copies_and_is_lifted_after_the_activation() -> Result<()> {
    const OWN_POD: &str = "/registry/pods/own-addon/a";
    let link = start_pair().await?;
    add_webhook(&link).await?;
    create_namespace(&link.standby, "own-addon", "own").await?;
    link.standby.put(OWN_POD, pod("ReplicaSet")).await?;
    let daemon = stream(&link, &[]).await?;
    let [policy, binding] = block_keys("/registry/");
    let history = link.standby_history(1).await?;
    ensure!(first_change(&history, &binding, true)? < first_change(&history, NAMESPACE, true)?);
    ensure!(is_blocked(&link.standby, "shop").await? && link.standby.get(WEBHOOK).await?.is_none());
    ensure!(!is_blocked(&link.standby, "own-addon").await? && link.standby.get(OWN_POD).await?.is_some());
    let check = link.run("check", &["--deep"]).await?;
    ensure!(check.contains_text("surplus keys: 1 /registry/namespaces/own-addon"), "{check:?}");
    ensure!(warnings(&link, &[]).await?.is_empty());
    daemon.terminate(WAIT_TIMEOUT).await?;

    // The namespace is the standby's own, so it still runs while it has no pod.
    link.standby.delete(OWN_POD).await?;
    link.standby.delete(&policy).await?;
    ensure!(warnings(&link, &[]).await? == ["missing-pod-block"]);
    link.primary.kill_all()?;
    let _daemon = link.daemon(&[])?;
    await_true("the block is restored", WAIT_TIMEOUT, || is_blocked(&link.standby, "shop")).await?;
    ensure!(!is_blocked(&link.standby, "own-addon").await?);

    let before = link.standby.revision().await?;
    let failover = run(&link, "failover", None, &["--yes", "--accept-unchecked", "--silent-for=1s"]).await?;
    ensure!(failover.is_complete() && exempt_namespaces(&link.standby).await?.is_none(), "{failover:?}");
    let history = link.standby_history(before + 1).await?;
    for key in [WEBHOOK, MACHINE, MACHINE_SECRET] {
        ensure!(first_change(&history, key, true)? < first_change(&history, &binding, false)?, "{key}");
    }
    Ok(())
}

#[tokio::test]
async fn pair_is_not_protected_while_a_pod_runs_in_spite_of_the_block() -> Result<()> {
    let link = start_pair().await?;
    let _daemon = stream(&link, &[]).await?;
    link.standby.put("/registry/pods/shop/static", pod("Node")).await?;
    let monitor = link.monitor(&[])?;
    let has_status = async |expected| Ok(monitor.http("/check?fail=1").await.is_ok_and(|(code, _)| code == expected));
    await_true("the pair is protected", WAIT_TIMEOUT, || has_status(200)).await?;

    link.standby.put(POD, pod("ReplicaSet")).await?;
    let text = link.run("status", &[]).await?;
    ensure!(text.contains_text("NOT PROTECTED: a copied program runs on the standby"), "{text:?}");
    await_true("the monitor notices the pod", WAIT_TIMEOUT, || has_status(409)).await?;
    let preflight = link.run("preflight", &[]).await?;
    ensure!(preflight.contains_text("has not stopped 1 pod (shop/operator)"), "{preflight:?}");

    link.standby.delete(POD).await?;
    await_true("the pair is protected again", WAIT_TIMEOUT, || has_status(200)).await
}

#[tokio::test]
async fn link_of_0_6_0_gets_the_block_before_its_webhooks_wait() -> Result<()> {
    let link = start_pair().await?;
    add_webhook(&link).await?;
    begin_without_pod_block(&link).await?;
    link.standby.put(POD, pod("ReplicaSet")).await?;
    ensure!(warnings(&link, &[]).await? == ["missing-pod-block", "unblocked-pods"]);

    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "run-namespace: []\nblock-namespace: [shop]\n")?;
    let setting = format!("--config={}", file.path().display());
    let plan = link.run("plan", &[&setting]).await?;
    ensure!(plan.contains_text("This ends 1 pod (shop/operator)"), "{plan:?}");
    let before = link.standby.revision().await?;
    let daemon = link.daemon(&[&setting])?;
    await_true("the webhook waits", WAIT_TIMEOUT, || async { Ok(link.standby.get(WEBHOOK).await?.is_none()) }).await?;
    await_settled(&link).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let history = link.standby_history(before + 1).await?;
    let [_, binding] = block_keys("/registry/");
    let order = [
        first_change(&history, &binding, true)?,
        first_change(&history, POD, false)?,
        first_change(&history, WEBHOOK, false)?,
    ];
    ensure!(order.is_sorted(), "{order:?}");
    ensure!(warnings(&link, &[]).await?.is_empty());

    let _daemon = link.daemon(&["--run-namespace=*"])?;
    await_true("the pair streams without a block", WAIT_TIMEOUT, || async {
        Ok(link.checkpoint().await?.is_some_and(|found| !found.pods.has_block() && found.phase == Phase::Streaming))
    })
    .await?;
    ensure!(exempt_namespaces(&link.standby).await?.is_none() && link.standby.get(WEBHOOK).await?.is_some());
    ensure!(warnings(&link, &[]).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn kind_without_a_profile_is_a_warning_only_if_a_running_namespace_may_access_it() -> Result<()> {
    let link = start_pair().await?;
    let mut role = object("rbac.authorization.k8s.io/v1", "ClusterRole", "widgets");
    role["rules"] = json!([{"apiGroups": ["acme.io"], "resources": ["widgets"], "verbs": ["*"]}]);
    let mut binding = object("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "widgets");
    binding["roleRef"] = json!({"kind": "ClusterRole", "name": "widgets"});
    binding["subjects"] = json!([{"kind": "ServiceAccount", "name": "operator", "namespace": "shop"}]);
    for (key, value) in [
        ("/registry/acme.io/widgets/shop/a", object("acme.io/v1", "Widget", "a")),
        ("/registry/clusterroles/widgets", role),
        ("/registry/clusterrolebindings/widgets", binding),
    ] {
        link.primary.put(key, value.to_string()).await?;
    }
    ensure!(warnings(&link, &[]).await?.is_empty());
    ensure!(warnings(&link, &["--run-namespace=monitoring"]).await?.is_empty());
    ensure!(warnings(&link, &["--run-namespace=shop"]).await? == ["no-profile"]);
    let plan = link.run("plan", &["--run-namespace=shop"]).await?;
    ensure!(plan.contains_text("these namespaces: shop (1 controller held)"), "{plan:?}");
    Ok(())
}

#[tokio::test]
async fn block_that_a_promotion_has_left_is_reported_until_activate_lifts_it() -> Result<()> {
    let link = start_pair_without_holds().await?;
    let mut block = Vec::new();
    for key in block_keys("/registry/") {
        block.push(link.standby.get(key).await?.context("there is no block")?);
    }
    ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());
    for object in block {
        link.standby.put(object.key, object.value).await?;
    }

    let text = link.run("status", &[]).await?;
    ensure!(text.contains_text("PODS BLOCKED") && text.contains_text(LIFT_COMMAND), "{text:?}");
    let monitor = link.monitor(&[])?;
    let reports = async |value| Ok(monitor.metric("etcd_sync_monitor_pod_block").await == Some(value));
    await_true("the monitor reports the block", WAIT_TIMEOUT, || reports(1.0)).await?;
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
    ensure!(rejoin.code == Some(1) && rejoin.contains_text("has left the pod block"), "{rejoin:?}");

    let activate = link.run("activate", &[]).await?;
    ensure!(activate.code == Some(0) && status(&link).await?["podBlock"] == false, "{activate:?}");
    await_true("the monitor reports no block", WAIT_TIMEOUT, || reports(0.0)).await
}

#[tokio::test]
async fn uninstallation_starts_no_workload_without_a_promotion() -> Result<()> {
    let link = start_pair_without_holds().await?;
    let hook = link.run("before-uninstall", &[]).await?;
    ensure!(hook.code == Some(0) && hook.contains_text(LIFT_COMMAND), "{hook:?}");
    ensure!(is_blocked(&link.standby, "shop").await?);

    let mut workload = object("apps/v1", "ReplicaSet", "a");
    workload["spec"] = json!({"replicas": 1});
    link.primary.put("/registry/replicasets/shop/a", workload.to_string()).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let refused = link.run("before-uninstall", &[]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("the pods of copied workloads wait"), "{refused:?}");
    ensure!(is_blocked(&link.standby, "shop").await?);
    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    let hook = link.run("before-uninstall", &["--silent-for=1s"]).await?;
    ensure!(hook.code == Some(0) && exempt_namespaces(&link.standby).await?.is_none(), "{hook:?}");
    Ok(())
}

#[tokio::test]
async fn pods_that_an_earlier_link_has_left_end_after_a_decision() -> Result<()> {
    let link = start_pair().await?;
    let mut workload = object("apps/v1", "ReplicaSet", "a");
    workload["metadata"]["uid"] = json!("a");
    for cluster in [&link.primary, &link.standby] {
        cluster.put("/registry/replicasets/shop/a", workload.to_string()).await?;
    }
    link.standby.put(POD, pod("ReplicaSet")).await?;
    let undecided = link.run("plan", &[]).await?;
    ensure!(undecided.code == Some(1) && undecided.contains_text("in these namespaces: shop"), "{undecided:?}");
    let plan = link.run("plan", &["--block-namespace=shop"]).await?;
    ensure!(plan.contains_text("This ends 1 pod (shop/operator)"), "{plan:?}");
    let _daemon = stream(&link, &["--block-namespace=shop"]).await?;
    ensure!(is_blocked(&link.standby, "shop").await? && link.standby.get(POD).await?.is_none());
    Ok(())
}
