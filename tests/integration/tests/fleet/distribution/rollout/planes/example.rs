//! The files in `examples/rollout`, deployed with the default rights of the deployer's account.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{manifests, shipped};
use etcd_sync_harness::kube::objects::config_map;
use etcd_sync_harness::kube::path;
use etcd_sync_harness::{soak, tools};
use serde_json::{Value, json};

use super::node::Pods;
use super::primary::{Primary, secret};
use super::standby::Standby;
use crate::distribution::repository::{LOGIN, Repository};
use crate::distribution::support::{APPS, Parent, helm};

const SUBSCRIPTION: &str = "/apis/apps.clusternet.io/v1alpha1/namespaces/rollout/subscriptions/etcd-sync";
const CHART: &str = "/apis/apps.clusternet.io/v1alpha1/namespaces/rollout/helmcharts/etcd-sync";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/cpaas-system/deployments/etcd-sync";
const NAMESPACE: &str = "/api/v1/namespaces/cpaas-system";

pub async fn installs_upgrades_and_uninstalls(primary: &Primary, standbys: &[Standby], pods: Pods) -> Result<()> {
    let rollout = Rollout { parent: &primary.parent, standbys, pods, repository: Repository::start().await? };
    rollout.install().await?;
    if pods == Pods::All {
        rollout.await_phase("Complete").await?;
        rollout.await_synchronizers(standbys, "1.0.0").await?;
        rollout.a_version_that_breaks_the_link_stops_at_the_canary().await?;
    }
    // Without running pods, no cluster ever has a healthy Link.
    if pods == Pods::AgentAndHook {
        rollout.without_stages_all_clusters_install_at_once().await?;
    }
    if soak::is_enabled() || pods == Pods::All {
        rollout.upgrade("1.1.0").await?;
        if pods == Pods::All {
            rollout.await_phase("Progressing").await?;
            rollout.await_phase("Complete").await?;
        }
        rollout.await_synchronizers(standbys, "1.1.0").await?;
        rollout.await_completed(3, "").await?;
    }
    if soak::is_enabled() && pods == Pods::AgentAndHook {
        rollout.a_failed_hook_keeps_the_old_version().await?;
        rollout.one_cluster_can_upgrade_first().await?;
        rollout.the_rights_cover_the_optional_objects().await?;
    }
    rollout.uninstall().await
}

struct Rollout<'a> {
    parent: &'a Parent,
    standbys: &'a [Standby],
    pods: Pods,
    repository: Repository,
}

impl Rollout<'_> {
    /// Applies the example. The canary lacks its values at first, which stops the rollout until they are added.
    async fn install(&self) -> Result<()> {
        let (site, registry) = (&self.parent.site, self.publish("1.0.0").await?);
        let variables = [("${REGISTRY}", registry.as_str()), ("${VERSION}", "1.0.0")];
        site.create_missing(&manifests("examples/rollout/subscription.yaml", &variables)?).await?;
        // The test's registry has a login and no TLS.
        site.api().create(&secret("rollout", "login", json!({"username": LOGIN.0, "password": LOGIN.1}))).await?;
        let access = json!({"plainHTTP": true, "chartPullSecret": {"namespace": "rollout", "name": "login"}});
        site.api().patch(CHART, &json!({"spec": access})).await?;
        site.api().patch(SUBSCRIPTION, &json!({"spec": {"rollout": {"waitSeconds": 1}}})).await?;

        let (complete, failing) = (&self.standbys[..2], &self.standbys[2]);
        for standby in complete {
            site.api().create(&localization(standby)?).await?;
        }
        for standby in self.standbys.iter().rev() {
            let is_canary = (standby.namespace() == failing.namespace()).to_string();
            let labels = json!({"etcd-sync.io/rollout": "true", "etcd-sync.io/canary": is_canary});
            site.api().patch(&path(&standby.cluster)?, &json!({"metadata": {"labels": labels}})).await?;
        }
        let reason = self.await_completed(0, "active_cluster_vip is not set").await?;
        ensure!(reason.starts_with(&format!("the rollout stopped at {}/", failing.namespace())), "{reason}");
        site.api().create(&localization(failing)?).await?;
        failing.await_object(DEPLOYMENT, |it| it.to_string().contains(&format!("{registry}/etcd-sync:"))).await
    }

    /// The broken version runs no synchronizer. Kubernetes considers that healthy, so only the Link shows it.
    async fn a_version_that_breaks_the_link_stops_at_the_canary(&self) -> Result<()> {
        let (api, folder) = (self.parent.site.api(), tempfile::tempdir()?);
        let chart = folder.path().join("chart");
        ensure!(Command::new("cp").arg("-rL").arg(shipped("../charts/etcd-sync")).arg(&chart).status()?.success());
        let template = chart.join("templates/deployment.yaml");
        fs::write(&template, fs::read_to_string(&template)?.replace("{{ .Values.replicas }}", "0"))?;
        self.repository.add_folder(&chart, "1.0.1").await?;
        self.repository.add_to_registry("etcd-sync", "1.0.1")?;
        api.patch(CHART, &json!({"spec": {"version": "1.0.1"}})).await?;
        self.parent
            .await_object(SUBSCRIPTION, |it| it["status"]["rollout"].to_string().contains("no synchronizer is running"))
            .await?;
        api.patch(SUBSCRIPTION, &json!({"spec": {"rollout": {"timeoutSeconds": 1}}})).await?;
        let parts = ["Stopped", self.standbys[2].namespace(), "no synchronizer is running"];
        let is_stopped = |it: &Value| parts.iter().all(|part| it["status"]["rollout"].to_string().contains(part));
        self.parent.await_object(SUBSCRIPTION, is_stopped).await?;
        self.await_synchronizers(&self.standbys[..2], "1.0.0").await?;
        api.patch(SUBSCRIPTION, &json!({"spec": {"rollout": {"timeoutSeconds": null}}})).await.map(drop)
    }

    async fn without_stages_all_clusters_install_at_once(&self) -> Result<()> {
        ensure!(self.standbys[0].plane.api().get(DEPLOYMENT).await?.is_none(), "a cluster did not wait for the canary");
        self.parent.site.api().patch(SUBSCRIPTION, &json!({"spec": {"rollout": null}})).await?;
        self.await_completed(3, "").await?;
        self.await_synchronizers(self.standbys, "1.0.0").await?;
        for standby in self.standbys {
            let api = standby.plane.api();
            let config = api.need(&format!("{NAMESPACE}/configmaps/etcd-sync-config")).await?["data"].to_string();
            ensure!(config.contains(&format!("https://{}:2379", standby.primary_address)), "{config}");
        }
        Ok(())
    }

    async fn a_failed_hook_keeps_the_old_version(&self) -> Result<()> {
        let (api, path) = (self.standbys[0].plane.api(), format!("{NAMESPACE}/secrets/remote-etcd-ca"));
        let data = api.need(&path).await?["data"].take();
        api.patch(&path, &json!({"stringData": {"ca.crt": "broken"}})).await?;
        self.upgrade("1.2.0").await?;
        self.await_completed(2, "etcd-sync-bootstrap").await?;
        self.await_synchronizers(&self.standbys[1..], "1.2.0").await?;
        self.await_synchronizers(&self.standbys[..1], "1.1.0").await?;
        api.patch(&path, &json!({"data": data})).await?;
        // The deployer retries the failed version, and a newer one would have to wait for that attempt.
        self.await_synchronizers(&self.standbys[..1], "1.2.0").await?;
        self.upgrade("1.3.0").await?;
        self.await_synchronizers(self.standbys, "1.3.0").await
    }

    async fn one_cluster_can_upgrade_first(&self) -> Result<()> {
        self.publish("1.4.0").await?;
        let mut object = localization(&self.standbys[1])?;
        let version = json!({"type": "Helm", "overrideChart": true, "value": "spec: {version: 1.4.0}"});
        object["spec"]["overrides"] = json!([object["spec"]["overrides"][0], version]);
        self.parent.site.api().patch(&path(&object)?, &object).await?;
        self.await_synchronizers(&self.standbys[1..2], "1.4.0").await?;
        self.await_synchronizers(&self.standbys[2..], "1.3.0").await
    }

    async fn the_rights_cover_the_optional_objects(&self) -> Result<()> {
        let standby = &self.standbys[0];
        standby.plane.kubectl(&["apply", "--server-side", "-f", &tools::crds()?.to_string_lossy()]).await?;
        standby.plane.kubectl(&["wait", "crd", "--all", "--for=condition=Established"]).await?;
        let values = json!({
            "drill": {"enabled": true},
            "metrics": {"serviceMonitor": true, "rules": true},
            "certManager": {"enabled": true, "issuerRef": {"name": "primary"}},
        });
        let mut more = localization(standby)?;
        more["metadata"]["name"] = "optional".into();
        more["spec"]["overrides"][0]["value"] = values.to_string().into();
        self.parent.site.api().create(&more).await?;
        let certificates = "/apis/cert-manager.io/v1/namespaces/cpaas-system/certificates";
        standby.await_object(certificates, |list| list["items"][0].is_object()).await?;
        self.await_completed(3, "").await.map(drop)
    }

    /// Uninstalls the example. Deleting its overrides first must not enable the hook that can promote a standby.
    async fn uninstall(&self) -> Result<()> {
        let (api, standby) = (self.parent.site.api(), &self.standbys[2]);
        api.delete(&path(&localization(standby)?)?).await?;
        self.await_completed(2, "active_cluster_vip is not set").await?;
        let kubeconfig = format!("--kubeconfig={}", standby.plane.kubeconfig_file().display());
        let hooks = helm(&[&kubeconfig, "--namespace=cpaas-system", "get", "hooks", "etcd-sync"]).await?;
        ensure!(hooks.contains("pre-upgrade") && !hooks.contains("pre-delete"), "{hooks}");

        api.delete(SUBSCRIPTION).await?;
        self.parent.await_object(SUBSCRIPTION, Value::is_null).await?;
        ensure!(api.need(&format!("/apis/{APPS}/helmreleases")).await?["items"] == json!([]));
        for standby in self.standbys {
            standby.await_object(DEPLOYMENT, Value::is_null).await?;
            ensure!(standby.plane.api().need(NAMESPACE).await?["status"]["phase"] == "Active");
        }
        Ok(())
    }

    /// Publishes the synchronizer's chart, and returns the registry's address.
    async fn publish(&self, version: &str) -> Result<String> {
        self.repository.add_folder(&shipped("../charts/etcd-sync"), version).await?;
        Ok(self.repository.add_to_registry("etcd-sync", version)?.replace("oci://", ""))
    }

    async fn upgrade(&self, version: &str) -> Result<()> {
        self.publish(version).await?;
        self.parent.site.api().patch(CHART, &json!({"spec": {"version": version}})).await.map(drop)
    }

    /// Waits until the rollout has this phase. Each cluster may take the whole time limit.
    async fn await_phase(&self, phase: &str) -> Result<()> {
        await_until(&format!("the rollout is {phase}"), 3 * WAIT_TIMEOUT, || async {
            let rollout = self.parent.site.api().need(SUBSCRIPTION).await?["status"]["rollout"].take();
            Ok((rollout["phase"] != phase).then(|| rollout.to_string()))
        })
        .await
    }

    /// Waits until `count` clusters are up to date and the reason contains `problem`. Returns the reason.
    async fn await_completed(&self, count: u8, problem: &str) -> Result<String> {
        let reason = |object: &Value| object["status"]["reason"].as_str().unwrap_or_default().to_owned();
        let is_reached = |object: &Value| {
            let status = &object["status"];
            status["desiredReleases"] == 3 && status["completedReleases"] == count && reason(object).contains(problem)
        };
        Ok(reason(&self.parent.await_object(SUBSCRIPTION, is_reached).await?))
    }

    /// Waits until this chart version is installed. With `Pods::All`, also waits until the new synchronizers replicate.
    async fn await_synchronizers(&self, standbys: &[Standby], version: &str) -> Result<()> {
        let has_version =
            |object: &Value| object["metadata"]["labels"]["helm.sh/chart"] == format!("etcd-sync-{version}");
        for standby in standbys {
            standby.await_object(DEPLOYMENT, has_version).await?;
        }
        if self.pods != Pods::All {
            return Ok(());
        }
        let is_current = |deployment: &Value| {
            let (metadata, status) = (&deployment["metadata"], &deployment["status"]);
            status["observedGeneration"] == metadata["generation"]
                && ["replicas", "updatedReplicas", "readyReplicas"].iter().all(|count| status[count] == 2)
        };
        for standby in standbys {
            standby.await_object(DEPLOYMENT, is_current).await?;
        }
        let object = self
            .parent
            .site
            .api()
            .create(&config_map("rollout", &format!("{version}-{}", standbys.len()), &[]))
            .await?;
        for standby in standbys {
            standby.await_object(&path(&object)?, Value::is_object).await?;
            // The parent is the primary of these standbys, so the example's Subscription is replicated and would
            // survive a failover.
            standby.await_object(SUBSCRIPTION, Value::is_object).await?;
        }
        Ok(())
    }
}

fn localization(standby: &Standby) -> Result<Value> {
    let address = standby.primary_address.to_string();
    let variables = [("${DEDICATED_NAMESPACE}", standby.namespace()), ("${PRIMARY_VIP}", &address)];
    Ok(manifests("examples/rollout/localization.yaml", &variables)?.remove(0))
}
