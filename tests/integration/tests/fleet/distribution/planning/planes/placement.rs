//! Division and a staged rollout in two children with their controllers. The first child is also the parent.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::browser::Browser;
use etcd_sync_harness::daemon::{Output, run_program};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::Site;
use etcd_sync_harness::kube::{Api, Kwok, NODE, PlaneOptions, STUCK, objects, path};
use etcd_sync_harness::tools;
use serde_json::{Value, json};

use super::fixture::{SHORT_DELAY, SUBSCRIPTION};
use crate::distribution::planning::objects::{deployment, manifest, subscription, with};
use crate::distribution::support::{Child, Parent};

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/shop/deployments/web";
const CONTROLLERS: &str = "--controllers=deployment,replicaset,serviceaccount,horizontalpodautoscaling";
/// The allocatable CPUs of each child.
const CPUS: [&str; 2] = ["10", "20"];

struct Fixture {
    children: [Child; 2],
    parent: Parent,
    nodes: [Kwok; 2],
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_are_divided_and_moved_and_a_bad_version_stops_at_the_canary() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.spread_follows_the_reported_capacity().await.context("Spread")?;
    fixture.a_taint_moves_replicas_once_the_new_ones_are_ready().await.context("a taint")?;
    fixture.a_bad_version_stops_at_the_canary().await.context("a rollout")?;
    fixture.an_autoscaler_is_reported().await.context("an autoscaler")
}

impl Fixture {
    async fn start() -> Result<Fixture> {
        let options = || PlaneOptions { controller_args: vec![CONTROLLERS.into()], ..PlaneOptions::default() };
        let sites = tokio::try_join!(Site::start("parent", options()), Site::start("child", options()))?;
        let sites = [sites.0, sites.1].map(Arc::new);
        sites[0].install_hub().await?;
        let parent = Parent::on(sites[0].clone(), &[SHORT_DELAY]).await?;
        let start = async |index: usize| {
            let (site, node) = (&sites[index], Kwok::start(&sites[index].plane).await?);
            let node_path = format!("/api/v1/nodes/{NODE}");
            // Without the node controller, nothing removes the taint of a new node.
            site.api().patch(&node_path, &json!({"spec": {"taints": null}})).await?;
            let allocatable = json!({"status": {"allocatable": {"cpu": CPUS[index], "pods": "110"}}});
            site.api().patch(&format!("{node_path}/status"), &allocatable).await?;
            site.api().create(&objects::namespace("shop")).await?;
            let child = parent.child_in(site, "clusternet-system-a", &[]).await?;
            let labels = json!({"metadata": {"labels": {"tier": "edge", "canary": (index == 1).to_string()}}});
            parent.site.api().patch(&child.cluster.path, &labels).await?;
            parent.await_object(&child.cluster.path, |it| it["status"]["freeCapacity"]["cpu"] == CPUS[index]).await?;
            anyhow::Ok((child, node))
        };
        let (first, second) = tokio::try_join!(start(0), start(1))?;
        Ok(Fixture { children: [first.0, second.0], parent, nodes: [first.1, second.1] })
    }

    async fn spread_follows_the_reported_capacity(&self) -> Result<()> {
        // The children have no scheduler.
        let web = with(&deployment(3), json!({"spec": {"template": {"spec": {"nodeName": NODE}}}}));
        let spec = json!({"spec": {"schedulingStrategy": "Dividing", "dividingScheduling": {"type": "Dynamic"}}});
        self.api().create(&manifest(&web)).await?;
        self.api().create(&with(&subscription("default", &[&web]), spec)).await?;
        self.await_replicas([1, 2]).await?;
        let status = self.await_condition("Ready", "True").await?;
        ensure!(status["placement"][0]["reason"] == "Selected" && status["placement"][0]["count"] == 2, "{status}");
        Ok(())
    }

    async fn a_taint_moves_replicas_once_the_new_ones_are_ready(&self) -> Result<()> {
        let [first, second] = &self.children;
        self.nodes[0].pause()?;
        self.api()
            .patch(&second.cluster.path, &json!({"spec": {"taints": [{"key": "drain", "effect": "NoExecute"}]}}))
            .await?;
        self.parent.await_object(SUBSCRIPTION, |it| it["status"].to_string().contains("1 of 3 pods available")).await?;
        self.await_replicas([3, 2]).await?;
        self.nodes[0].resume()?;
        self.await_replicas([3, 0]).await?;

        self.api().patch(&second.cluster.path, &json!({"spec": {"taints": null}})).await?;
        let weighted = |child: &Child, weight| json!({"clusterAffinity": {"matchLabels": {"clusters.clusternet.io/cluster-id": child.cluster.id}}, "weight": weight});
        let spec =
            json!({"dividingScheduling": {"type": "Static"}, "subscribers": [weighted(first, 2), weighted(second, 1)]});
        self.api().patch(SUBSCRIPTION, &json!({"spec": spec})).await?;
        self.await_replicas([2, 1]).await
    }

    async fn a_bad_version_stops_at_the_canary(&mut self) -> Result<()> {
        self.expect("status app", 1, "has no spec.rollout").await?;
        let stages = json!([{"name": "<b>canary", "clusterAffinity": {"matchLabels": {"canary": "true"}}}]);
        self.api().patch(SUBSCRIPTION, &json!({"spec": {"rollout": {"stages": stages, "timeoutSeconds": 2}}})).await?;
        self.expect("pause subs/app -n default", 0, "Pause requested").await?;
        self.set_pod_labels(json!({STUCK: "true"})).await?;
        self.await_phase("Paused").await?;
        self.expect("status app --timeout=1s", 1, "canary: 0 of 1 updated").await?;
        self.expect("resume app", 0, "Resumption requested").await?;
        self.await_phase("Stopped").await?;
        self.parent.restart().await?;
        self.expect("status app", 1, &format!("stopped at {}/", self.children[1].cluster.namespace)).await?;
        let url = format!("--url=http://127.0.0.1:{}", self.parent.hub.process.port());
        let mut browser = Browser::start("rollouts.mjs", &[url])?;
        browser.await_step("done").await?;
        browser.await_success().await?;
        let has_bad_version = |it: &Value| it["spec"]["template"]["metadata"]["labels"][STUCK].is_string();
        self.children[1].await_object(DEPLOYMENT, has_bad_version).await?;
        ensure!(!has_bad_version(&self.api().need(DEPLOYMENT).await?), "the bad version passed the canary");

        self.expect("resume app --skip", 0, "Resumption requested").await?;
        self.children[0].await_object(DEPLOYMENT, has_bad_version).await?;
        self.api().patch(SUBSCRIPTION, &json!({"spec": {"rollout": {"timeoutSeconds": null}}})).await?;
        self.set_pod_labels(json!({STUCK: null})).await?;
        self.await_phase("Complete").await?;
        self.expect("status app", 0, "the current version is in 2 clusters").await?;

        // The stored status says Complete, but a hub that does not run cannot have read an edit.
        self.parent.hub.process.pause()?;
        let unconfirmed =
            self.expect("status app --timeout=4s", 1, "Waiting for the hub to read the latest feeds").await;
        self.parent.hub.process.resume()?;
        unconfirmed?;

        let nowhere = json!({"subscribers": [{"clusterAffinity": {"matchLabels": {"tier": "egde"}}}], "rollout": {}});
        let typo = json!({"metadata": {"name": "typo"}, "spec": nowhere});
        self.api().create(&with(&subscription("default", &[&deployment(3)]), typo)).await?;
        self.expect("status typo", 1, "the rollout has no cluster").await
    }

    async fn an_autoscaler_is_reported(&self) -> Result<()> {
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        let autoscaler = json!({
            "apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler", "metadata": {"namespace": "shop", "name": "web"},
            "spec": {"scaleTargetRef": target, "minReplicas": 4, "maxReplicas": 4},
        });
        self.children[1].site.api().create(&autoscaler).await?;
        self.await_replicas([2, 4]).await?;
        // A change makes the agent report at once.
        self.set_pod_labels(json!({"version": "2"})).await?;
        let message = "is scaled to 4 in the child, but the division assigns 1";
        self.parent.await_object(SUBSCRIPTION, |it| it["status"].to_string().contains(message)).await.map(drop)
    }

    fn api(&self) -> &Api {
        self.parent.site.api()
    }

    async fn set_pod_labels(&self, labels: Value) -> Result<()> {
        let patch = json!({"template": {"spec": {"template": {"metadata": {"labels": labels}}}}});
        self.api().patch(&path(&manifest(&deployment(0)))?, &patch).await.map(drop)
    }

    async fn await_replicas(&self, expected: [u32; 2]) -> Result<()> {
        for (child, replicas) in self.children.iter().zip(expected) {
            child.await_object(DEPLOYMENT, |it| it["spec"]["replicas"] == replicas).await?;
        }
        Ok(())
    }

    async fn await_condition(&self, name: &str, value: &str) -> Result<Value> {
        let is_met = |it: &Value| {
            it["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|it| it["type"] == name && it["status"] == value)
        };
        Ok(self.parent.await_object(SUBSCRIPTION, is_met).await?["status"].take())
    }

    async fn await_phase(&self, phase: &str) -> Result<()> {
        self.parent.await_object(SUBSCRIPTION, |it| it["status"]["rollout"]["phase"] == phase).await.map(drop)
    }

    /// Runs `kubectl clusternet rollout`, and checks its exit code and a part of its output.
    async fn expect(&self, arguments: &str, code: i32, text: &str) -> Result<()> {
        let (plane, home) = (&self.parent.site.plane, tempfile::tempdir()?);
        let arguments = Vec::from_iter(["rollout"].into_iter().chain(arguments.split(' ')).map(str::to_owned));
        let values = [plane.options().version.directory()?, plane.kubeconfig_file().to_owned(), home.path().to_owned()];
        let [programs, kubeconfig, home_path] = values.map(|path| path.display().to_string());
        let variables = [("PATH", programs.as_str()), ("KUBECONFIG", &kubeconfig), ("HOME", &home_path)];
        let output: Output = run_program(&tools::kubectl_clusternet()?, &arguments, &variables, WAIT_TIMEOUT).await?;
        ensure!(output.code == Some(code) && output.contains_text(text), "{arguments:?}: {output:?}");
        Ok(())
    }
}
