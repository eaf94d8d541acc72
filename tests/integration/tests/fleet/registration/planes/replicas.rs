//! Elections, and the role of the parent.

use std::time::Duration;

use anyhow::{Context, Result};
use common_kube::role::{self, Observation};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{NAMESPACE, Program, Registered, SOCKETS};
use etcd_sync_harness::kube::{objects, path};
use etcd_sync_harness::{ports, tools};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::parent::{Applicant, Parent};
use crate::gate;

const LEADER: &str = "fleet.etcd-sync.io/leader";

pub async fn a_second_agent_takes_over(parent: &Parent, first: Program, child: &Registered) -> Result<()> {
    let second = parent.site.start_agent(NAMESPACE, &[]).await?;
    first.stop().await?;
    let line = second.process.wait_line("registered with the parent", WAIT_TIMEOUT).await?;
    assert!(line.contains(&child.namespace), "{line}");
    second.stop().await
}

pub async fn only_the_peer_is_served_on_a_standby(parent: &mut Parent) -> Result<()> {
    let (known, new, peer) = (Applicant::new()?, Applicant::new()?, Applicant::new()?);
    parent.submit(&known.request).await?;
    let gate = path(&parent.api().create(&gate()).await?)?;
    parent.restart(&["--peer-cluster-id", &peer.id]).await?;
    let (known, new) = (path(&known.request)?, path(&parent.api().create(&new.request).await?)?);
    let before = parent.api().need(&known).await?;
    assert_eq!(parent.submit(&peer.request).await?["result"], "Approved");
    for object in [parent.api().need(&path(&peer.request)?).await?, parent.site.managed_cluster(&peer.id).await?] {
        assert_eq!(object["metadata"]["labels"]["fleet.etcd-sync.io/cluster-local"], "true");
    }
    assert!(parent.api().need(&known).await? == before && parent.api().need(&new).await?["status"].is_null());

    parent.api().delete(&gate).await?;
    parent.await_status(&new, |status| status["result"] == "Approved").await?;
    parent.await_status(&known, |status| status["token"] != before["status"]["token"]).await.map(drop)
}

/// The catalog has published the role `standby`, and has died before the promotion.
pub async fn a_dead_catalogs_last_role_does_not_stop_a_promoted_hub(parent: &Parent) -> Result<()> {
    let (api, log) = (parent.api(), &parent.hub.process);
    let mark = log.mark();
    let gate = path(&api.create(&gate()).await?)?;
    log.wait_line_from(mark, "writing only cluster-local objects", WAIT_TIMEOUT).await?;
    let mut published = objects::config_map("cpaas-system", role::NAME, &[]);
    let last_role = Observation { role: "standby".to_owned(), observed_at: Timestamp::now() };
    published["data"] = json!({"role": last_role.role, "observedAt": last_role.observed_at});
    parent.site.create_missing(&[objects::namespace("cpaas-system"), published]).await?;
    let request = path(&api.create(&Applicant::new()?.request).await?)?;

    api.delete(&gate).await?;
    let check = parent.site.hub_command(&["check"]).await?;
    assert!(check.contains_text("the cluster is not a standby"), "{check:?}");
    parent.await_status(&request, |status| status["result"] == "Approved").await?;
    assert!(last_role.is_recent(Timestamp::now()), "the hub has waited until the catalog's role was stale");
    Ok(())
}

pub async fn a_present_or_unreadable_gate_stops_writes(parent: &Parent) -> Result<()> {
    const BINDING: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-public/rolebindings/etcd-sync-hub";
    let (api, log) = (parent.api(), &parent.hub.process);
    let mark = log.mark();
    let gate = path(&api.create(&gate()).await?)?;
    log.wait_line_from(mark, "has the gate kube-public/etcd-sync; writing only cluster-local", WAIT_TIMEOUT).await?;
    let request = path(&api.create(&Applicant::new()?.request).await?)?;
    let standby = parent.site.hub_command(&["check"]).await?;
    assert!(standby.contains_text("the cluster is a standby"), "{standby:?}");
    let ignored = parent.site.hub_command(&["check", "--role-from=none"]).await?;
    assert!(ignored.contains_text("remove --role-from=none"), "{ignored:?}");

    let subjects = api.need(BINDING).await?["subjects"].take();
    api.patch(BINDING, &json!({"subjects": []})).await?;
    log.wait_line_from(mark, "cannot read the gate", WAIT_TIMEOUT).await?;
    api.delete(&gate).await?;
    log.wait_line_from(mark, "cannot be read; writing only cluster-local", WAIT_TIMEOUT).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(api.need(&request).await?["status"].is_null());
    assert!(log.http("/metrics").await?.1.contains("\netcd_sync_fleet_role_known 0\n"));

    api.patch(BINDING, &json!({"subjects": subjects})).await?;
    parent.await_status(&request, |status| status["result"] == "Approved").await.map(drop)
}

/// Starts with two pods labelled as leader, of which only the first runs a hub.
pub async fn only_the_leaders_pod_has_the_leader_label(parent: &Parent) -> Result<()> {
    let pods = ["running", "crashed"].map(|name| {
        let metadata = json!({"namespace": NAMESPACE, "name": name, "labels": {LEADER: "true"}});
        let spec = json!({"serviceAccountName": "etcd-sync-hub", "containers": [{"name": "hub", "image": "hub"}]});
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    });
    parent.api().create_all(&pods).await?;
    let kubeconfig = parent.site.kubeconfig(&parent.api().token(NAMESPACE, "etcd-sync-hub").await?)?;
    let port = ports::free(1)?[0];
    let args = [
        format!("--kubeconfig={}", kubeconfig.display()),
        format!("--secure-port={port}"),
        "--bind-address=127.0.0.1".to_owned(),
    ];
    let second = Daemon::start_program(&tools::etcd_sync_hub()?, &args, &[("POD_NAME", "running")])?;
    let await_label = async |pod: &Value, expected: Value| {
        let has_label =
            || async { Ok(parent.api().need(&path(pod)?).await?["metadata"]["labels"][LEADER] == expected) };
        let result =
            etcd_sync_harness::compare::await_true("a pod has the expected label", WAIT_TIMEOUT, has_label).await;
        result.with_context(|| second.tail())
    };
    await_label(&pods[0], Value::Null).await?;
    parent.hub.stop().await?;
    await_label(&pods[0], "true".into()).await?;
    await_label(&pods[1], Value::Null).await?;

    // The API server can reach the new leader only by verifying the certificate that it publishes.
    let verified = json!({"spec": {"service": {"port": port}, "insecureSkipTLSVerify": null}});
    parent.api().patch("/apis/apiregistration.k8s.io/v1/apiservices/v1alpha1.proxies.clusternet.io", &verified).await?;
    let answers = || async { Ok(parent.api().request("GET", SOCKETS, None).await?.status == 200) };
    let result = etcd_sync_harness::compare::await_true("the hub is verified", WAIT_TIMEOUT, answers).await;
    result.with_context(|| second.tail())
}
