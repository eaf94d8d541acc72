//! Every answer to "am I protected?" agrees with the others, and with what a failover then does.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::holds::HOLDS_MAX;
use etcd_sync_core::link::stored_elsewhere::{MAIN_ETCD_MARK, NEVER_EMPTY};
use etcd_sync_core::object::lease::Lease;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::{Daemon, Output};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::load::load;
use etcd_sync_harness::soak;
use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use serde_json::{Value, json};

use crate::passive::stream;

const API_SERVER: &str = "/registry/masterleases/192.0.2.1";
const CONTROLLER: &str = "/registry/leases/shop/operator";
const CLAIM: &str = "/registry/persistentvolumeclaims/default/data";
const SCREEN_LINES: usize = 24;
const FAIL: &[&str] = &["--fail"];

/// The warnings that a pair without real API servers has in any state.
const REVIEWED: &[&str] = &["--reviewed=revisions", "--reviewed=api-servers:address-not-set"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    MissedKey,
    ClaimInDefault,
    TooManyHolds,
    /// The standby's Leases are encrypted with an unknown key, so that no hold can be renewed.
    FailingHolds,
    NoApiServer,
    NoSynchronizer,
    TwoPrimaries,
    NoMonitor,
}

impl Fault {
    /// The faults in an order in which each can follow the earlier ones.
    const ALL: [Fault; 8] = [
        Fault::ClaimInDefault,
        Fault::MissedKey,
        Fault::TooManyHolds,
        Fault::FailingHolds,
        Fault::NoApiServer,
        Fault::NoSynchronizer,
        Fault::TwoPrimaries,
        Fault::NoMonitor,
    ];

    /// Whether a failover without an `--accept…` flag is refused. The others lose writes, or harm production until then.
    fn stops_failover(self) -> bool {
        matches!(self, Fault::MissedKey | Fault::TwoPrimaries | Fault::NoMonitor)
    }
}

struct Pair {
    link: Link,
    synchronizer: Daemon,
    monitor: Daemon,
}

/// Writes the key that a running API server renews.
async fn renew_lease(cluster: &Cluster) -> Result<()> {
    cluster.put_leased(API_SERVER, "running").await
}

fn leader() -> Vec<u8> {
    Lease { holder: "pod".to_owned(), duration_seconds: Some(1), ..Lease::default() }.encode()
}

impl Pair {
    async fn start() -> Result<Pair> {
        let standby = ClusterOptions { extra_args: vec!["--max-request-bytes=200000".into()], ..Default::default() };
        let link = Link::start(ClusterOptions::default(), standby).await?;
        let namespace =
            |name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "uid": name}});
        for cluster in [&link.primary, &link.standby] {
            cluster.put("/registry/namespaces/kube-system", namespace("kube-system").to_string()).await?;
            renew_lease(cluster).await?;
        }
        link.primary.put("/registry/namespaces/shop", namespace("shop").to_string()).await?;
        link.primary.put(CONTROLLER, leader()).await?;
        let synchronizer = stream(&link, &[]).await?;
        let monitor = link.monitor(&["--check-interval=1s"])?;
        let pair = Pair { link, synchronizer, monitor };
        pair.await_record("primary-addresses", |record| record["hasHadApiServer"] == true).await?;
        pair.await_record("verdict", |_| true).await?;
        Ok(pair)
    }

    async fn await_record(&self, name: &str, is_expected: impl Fn(&Value) -> bool) -> Result<()> {
        await_true(&format!("the record {name} is as expected"), WAIT_TIMEOUT, || async {
            let Some(stored) = self.link.standby.get(format!("/etcd-sync/default/{name}")).await? else {
                return Ok(false);
            };
            Ok(is_expected(&serde_json::from_slice(&stored.value)?))
        })
        .await
        .with_context(|| self.synchronizer.tail())
    }

    async fn cause(&self, fault: Fault) -> Result<()> {
        let Link { primary, standby, keys } = &self.link;
        match fault {
            Fault::MissedKey => {
                primary.put("/registry/configmaps/shop/large", vec![b'x'; 900_000]).await?;
                self.await_record("verdict", |verdict| verdict["missed"]["count"] == 1).await
            }
            Fault::ClaimInDefault => {
                primary.put(CLAIM, "claim").await?;
                self.await_record("default-objects", |record| record["count"] == 1).await
            }
            Fault::TooManyHolds => {
                let leases = (0..HOLDS_MAX).map(|index| (format!("{CONTROLLER}-{index}").into_bytes(), leader()));
                load(&primary.client(), leases.collect(), 4).await?;
                self.await_record("hold-fault", |record| record["fault"] == "too-many").await
            }
            Fault::FailingHolds => {
                let encrypted = [&b"k8s:enc:aescbc:v1:unknown:"[..], &[7; 48]].concat();
                standby.put("/registry/leases/kube-system/kube-scheduler", encrypted).await?;
                standby.delete(CONTROLLER).await?;
                self.await_record("hold-fault", |record| record["fault"] == "failing").await
            }
            // Tools that copy all keys leave such a key, which never expires.
            Fault::NoApiServer => standby.put(API_SERVER, "stale").await.map(drop),
            Fault::NoSynchronizer => self.synchronizer.terminate(WAIT_TIMEOUT).await.map(drop),
            Fault::TwoPrimaries => {
                renew_lease(standby).await?;
                let flags = ["--yes", "--despite-live-primary=lose its writes", "--accept-missing=1"];
                let (output, document) = self.fail_over(&flags, true).await?;
                ensure!(document["run"]["state"] == "completed", "{output:?}");
                Ok(())
            }
            Fault::NoMonitor => {
                self.monitor.terminate(WAIT_TIMEOUT).await?;
                standby.delete(&keys.verdict).await.map(drop)
            }
        }
    }

    /// Whether each view says that the pair is protected.
    async fn answers(&self) -> Result<Vec<(&'static str, bool)>> {
        let mut answers = Vec::new();
        for (command, flags) in [("status", FAIL), ("check", FAIL), ("preflight", REVIEWED), ("drill", REVIEWED)] {
            let output = self.link.run(command, flags).await?;
            ensure!(flags == REVIEWED || matches!(output.code, Some(0 | 1)), "{output:?}");
            ensure!(!output.stdout.contains("score"), "{output:?}");
            if command == "status" && output.code == Some(1) {
                let screen = Vec::from_iter(output.stdout.lines().rev().take(SCREEN_LINES));
                ensure!(screen.iter().any(|line| line.starts_with("NOT PROTECTED: ")), "{}", output.stdout);
            }
            println!("{}", output.stdout);
            answers.push((command, output.code == Some(0)));
        }
        if self.monitor.exited()?.is_none() {
            answers.push(("/check", self.monitor.http("/check?fail=1").await?.0 == 200));
            answers.push(("metric", self.monitor.metric("etcd_sync_monitor_protected").await == Some(1.0)));
            // The dashboard is green if the monitor names no situation, and its last comparison found no difference.
            let state: Value = serde_json::from_str(&self.monitor.http("/api/state").await?.1)?;
            let last = state["results"].as_array().and_then(|results| results.last()).context("no result")?;
            answers.push(("dashboard", state["observed"]["situation"].is_null() && last["verdict"] == "consistent"));
        }
        Ok(answers)
    }

    /// Runs a failover, and returns its output and its JSON document.
    async fn fail_over(&self, flags: &[&str], has_api_server: bool) -> Result<(Output, Value)> {
        let api_server = async {
            loop {
                if has_api_server {
                    renew_lease(&self.link.standby).await?;
                }
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        };
        let flags = [flags, &["--output=json"]].concat();
        let output: Output = tokio::select! {
            output = self.link.run("failover", &flags) => output,
            failed = api_server => failed,
        }?;
        let document = serde_json::from_str(&output.stdout)?;
        Ok((output, document))
    }
}

async fn check_state(faults: &[Fault]) -> Result<()> {
    let pair = Pair::start().await?;
    for fault in faults {
        pair.cause(*fault).await?;
    }
    // The monitor reads the clusters every two seconds.
    await_until("all answers agree", WAIT_TIMEOUT, || async {
        let mut wrong = pair.answers().await?;
        wrong.retain(|(_, is_protected)| *is_protected != faults.is_empty());
        Ok((!wrong.is_empty()).then(|| format!("{wrong:?}")))
    })
    .await?;

    pair.link.primary.kill_all()?;
    // The leader records its last contact up to five seconds late, and a failover would take that for a new one.
    if !faults.iter().any(|fault| matches!(fault, Fault::NoSynchronizer | Fault::TwoPrimaries)) {
        pair.await_record("primary-silence", |_| true).await?;
    }
    let has_api_server = !faults.contains(&Fault::NoApiServer);
    let (output, mut document) = pair.fail_over(&["--yes"], has_api_server).await?;
    if faults.iter().any(|fault| fault.stops_failover()) {
        ensure!(output.code == Some(1) && document["refused"].is_string(), "{output:?}");
        return Ok(());
    }
    if !has_api_server {
        let task = &document["leftToYou"][0];
        let is_about_api_server = task["what"].as_str().is_some_and(|what| what.starts_with("Start the API servers"));
        ensure!(output.code == Some(3) && is_about_api_server && task["urgent"] == true, "{output:?}");
        ensure!(document["run"]["state"] == "open" && document["recoveryTimeMilliseconds"].is_null(), "{output:?}");
        renew_lease(&pair.link.standby).await?;
        (_, document) = pair.fail_over(&["--yes"], true).await?;
    }
    ensure!(document["run"]["state"] == "completed", "{document:#}");
    Ok(())
}

#[tokio::test]
async fn applications_in_default_need_a_decision_and_a_failover_names_them() -> Result<()> {
    const DATABASE: &str = "/registry/example.com/databases/default/shop";
    let mut pair = Pair::start().await?;
    let await_status = async |pair: &Pair, code: i32| {
        await_until("the status is as expected", WAIT_TIMEOUT, || async {
            let status = pair.link.run("status", FAIL).await?;
            let has_reason = status.contains_text("NOT PROTECTED: applications in the namespace default");
            Ok((status.code != Some(code) || has_reason != (code == 1)).then_some(status.stdout))
        })
        .await
    };
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "databases.example.com", "uid": "crd"},
        "spec": {"group": "example.com", "names": {"plural": "databases", "kind": "Database"}, "scope": "Namespaced"},
    });
    let primary = &pair.link.primary;
    primary
        .put("/registry/apiextensions.k8s.io/customresourcedefinitions/databases.example.com", crd.to_string())
        .await?;
    primary.put("/registry/secrets/default/login", "secret").await?;
    primary.put(DATABASE, "database").await?;
    await_status(&pair, 1).await?;
    primary.delete(DATABASE).await?;
    await_status(&pair, 0).await?;
    primary.put(DATABASE, "database").await?;
    primary.put(CLAIM, "claim").await?;
    await_status(&pair, 1).await?;

    for (flags, code) in [(&["--exclude-namespace=default"][..], 0), (&[], 1)] {
        pair.synchronizer.terminate(WAIT_TIMEOUT).await?;
        pair.synchronizer = stream(&pair.link, flags).await?;
        await_status(&pair, code).await?;
        let preflight = pair.link.run("preflight", flags).await?;
        ensure!(preflight.contains_text("warn filtered") == (code == 1), "{preflight:?}");
        ensure!(preflight.contains_text(CLAIM) == (code == 1), "{preflight:?}");
    }

    pair.link.primary.kill_all()?;
    let plan = pair.link.run("failover", &["--dry-run"]).await?;
    let loss =
        format!("LOSS: 2 objects of applications in the namespace default, which is not copied {DATABASE} {CLAIM}");
    ensure!(plan.contains_text(&loss), "{plan:?}");
    let (output, document) = pair.fail_over(&["--yes"], true).await?;
    let entry = &document["account"]["entries"][0];
    ensure!(document["run"]["state"] == "completed" && entry["effect"] == "loss", "{output:?}");
    ensure!(entry["cause"] == "default-objects" && entry["names"] == json!([DATABASE, CLAIM]), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn resources_in_another_etcd_need_a_rule_and_a_failover_names_them() -> Result<()> {
    let mut pair = Pair::start().await?;
    let Link { primary, standby, .. } = &pair.link;
    // The primary's pod shows the flag. The standby is k3s, whose Node shows it, and has no Services.
    let flag = "--etcd-servers-overrides=/events#https://192.0.2.2:2379,/secrets#https://192.0.2.3:2379";
    let pod = json!({"kind": "Pod", "spec": {"containers": [{"command": ["kube-apiserver", flag]}]}});
    primary.put("/registry/pods/kube-system/kube-apiserver-one", pod.to_string()).await?;
    let metadata = json!({"labels": {"kube-aggregator.kubernetes.io/automanaged": "onstart"}});
    let mark = json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": metadata});
    for cluster in [standby, primary] {
        cluster.put(&format!("/registry/{MAIN_ETCD_MARK}"), mark.to_string()).await?;
        for (_, directory) in NEVER_EMPTY {
            cluster.put(&format!("/registry/{directory}own"), json!({"metadata": {}}).to_string()).await?;
        }
    }
    standby.delete("/registry/services/specs/default/own").await?;
    let arguments =
        json!(["server", "--kube-apiserver-arg", "etcd-servers-overrides=batch/jobs#https://192.0.2.4:2379"]);
    let node = json!({"kind": "Node", "metadata": {"annotations": {"k3s.io/node-args": arguments.to_string()}}});
    standby.put("/registry/minions/one", node.to_string()).await?;
    standby.put("/registry/clusterroles/system:k3s-controller", json!({"metadata": {}}).to_string()).await?;

    let rules = ["--rule=exclude jobs", "--rule=exclude secrets", "--rule=exclude services"];
    for (flags, is_lost) in [(&[][..], true), (&rules, false), (&[], true)] {
        pair.synchronizer.terminate(WAIT_TIMEOUT).await?;
        pair.synchronizer = stream(&pair.link, flags).await?;
        await_until("the status is as expected", WAIT_TIMEOUT, || async {
            let status = pair.link.run("status", FAIL).await?;
            let record = pair.link.standby.get(&pair.link.keys.stored_elsewhere).await?;
            // The monitor has other rules than the synchronizer, so only the record shows their effect.
            let has_reason = status.contains_text("NOT PROTECTED: a resource is stored in another etcd");
            Ok((record.is_some() != is_lost || has_reason != is_lost).then_some(status.stdout))
        })
        .await?;
        let preflight = pair.link.run("preflight", flags).await?;
        ensure!(preflight.contains_text("out of the pair's etcd: jobs, secrets, services") == is_lost, "{preflight:?}");
        ensure!(!preflight.contains_text("matches nothing on the primary: exclude secrets"), "{preflight:?}");
    }

    pair.link.primary.kill_all()?;
    let plan = pair.link.run("failover", &["--dry-run"]).await?;
    ensure!(plan.contains_text("3 resources in another etcd, which is not copied jobs secrets services"), "{plan:?}");
    Ok(())
}

/// A healthy pair, each fault alone, and seeded combinations.
#[tokio::test]
async fn all_answers_agree_with_each_other_and_with_the_failover() -> Result<()> {
    let seed = soak::seed()?;
    let mut random = Random::new(seed);
    let mut states = vec![vec![]];
    states.extend(Fault::ALL.map(|fault| vec![fault]));
    for _ in 0..soak::rounds(1, 30) {
        states.push(Fault::ALL.into_iter().filter(|_| random.one_in(3)).collect());
    }
    let checks = iter(states).map(async |faults| {
        Box::pin(check_state(&faults)).await.with_context(|| format!("ETCD_SYNC_SEED={seed}: {faults:?}"))
    });
    checks.buffer_unordered(3).try_collect().await
}
