//! With version skew, only the kinds that the standby cannot read are paused. They resume once it can.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, GROUP, config_map, crd, create_namespace_if_missing, custom, namespace};
use etcd_sync_harness::kube::{ControlPlane, KubePair, PairOptions, path};
use serde_json::{Value, json};

/// A CRD whose first version is its storage version.
fn definition(kind: &str, versions: &[&str], fields: &[&str]) -> Value {
    let mut crd = crd(kind, "Namespaced");
    let mut schema = crd["spec"]["versions"][0]["schema"].take();
    fields.iter().for_each(|field| schema["openAPIV3Schema"]["properties"][*field] = json!({"type": "string"}));
    let version =
        |name: &&str| json!({"name": name, "served": true, "storage": *name == versions[0], "schema": schema});
    crd["spec"]["versions"] = versions.iter().map(version).collect();
    crd
}

async fn update_crd(plane: &ControlPlane, crd: &Value) -> Result<()> {
    plane.api().patch(&path(crd)?, &json!({"spec": crd["spec"]})).await.map(drop)
}

async fn has(plane: &ControlPlane, crd: &Value) -> Result<bool> {
    Ok(plane.api().need(&path(crd)?).await?["spec"]["versions"] == crd["spec"]["versions"])
}

/// Retries until the kind is served.
async fn create(plane: &ControlPlane, object: &Value) -> Result<()> {
    await_until("the object is made", WAIT_TIMEOUT, || async {
        Ok(plane.api().create(object).await.err().map(|error| error.to_string()))
    })
    .await
}

async fn await_paused(pair: &KubePair, resources: &[String]) -> Result<()> {
    await_until(&format!("exactly {resources:?} are paused"), WAIT_TIMEOUT, || async {
        let status: Value = serde_json::from_str(&pair.link.run("status", &["-o=json"]).await?.stdout)?;
        let is_expected = status["pausedKinds"].as_object().is_some_and(|paused| paused.keys().eq(resources));
        Ok((!is_expected || status["checkpoint"]["phase"] != "streaming").then(|| status.to_string()))
    })
    .await
}

pub async fn crd_replication_pauses_while_its_versions_conflict_with_the_standby(pair: &KubePair) -> Result<()> {
    let (primary, standby) = (&*pair.primary, &*pair.standby);
    let v1_definition = |kind| definition(kind, &["v1"], &[]);
    let (newer_before, newer_later) =
        (definition("Early", &["v1", "v2"], &[]), definition("Late", &["v1"], &["color"]));
    let (both, shrinking) = (definition("Old", &["v1beta1", "v1"], &[]), definition("Small", &["v1"], &["color"]));
    create_namespace_if_missing(primary.api(), APPS).await?;
    primary.api().create_all(&[v1_definition("Early"), v1_definition("Late"), both, shrinking]).await?;
    standby.api().create(&newer_before).await?;
    let plan = pair.link.run("plan", &[]).await?.stdout;
    ensure!(plan.contains("the standby's definition is newer"), "{plan}");

    let daemon = pair.sync(&[]).await?;
    let outcome = async {
        update_crd(standby, &newer_later).await?;
        let local_object = custom("Old", "kube-system", "own", &[]);
        create(standby, &local_object).await?;
        // Follow the documented migration: change the storage version, drop the old one from `storedVersions`, then
        // remove it.
        update_crd(primary, &definition("Old", &["v1", "v1beta1"], &[])).await?;
        let status = format!("{}/status", path(&v1_definition("Old"))?);
        primary.api().patch(&status, &json!({"status": {"storedVersions": ["v1"]}})).await?;
        update_crd(primary, &v1_definition("Old")).await?;
        update_crd(primary, &v1_definition("Small")).await?;
        let object = custom("Late", APPS, "goes-on", &[]);
        create(primary, &object).await?;
        let paused = ["earlys", "lates", "olds"].map(|plural| format!("{plural}.{GROUP}"));
        await_paused(pair, &paused).await?;

        // The kinds stay paused after a restart.
        daemon.terminate(WAIT_TIMEOUT).await?;
        primary.api().patch(&path(&newer_later)?, &json!({"metadata": {"labels": {"touched": "yes"}}})).await?;
        let _daemon = pair.sync(&[]).await?;
        pair.caught_up().await?;
        for stays in [&newer_before, &newer_later, &v1_definition("Small")] {
            ensure!(has(standby, stays).await?, "the standby has not {stays}");
        }
        ensure!(!has(standby, &v1_definition("Old")).await?, "the version of the standby's own object is gone");
        standby.api().need(&path(&object)?).await?;
        let report = pair.check(&["--deep"]).await?;
        ensure!(
            report["complete"] == true && report["pausedKinds"][&paused[2]]["why"] == "dropped-version",
            "{report}"
        );

        let newest = [
            definition("Early", &["v1", "v2"], &["color"]),
            definition("Late", &["v1"], &["color", "size"]),
            v1_definition("Old"),
        ];
        for crd in &newest {
            update_crd(primary, crd).await?;
        }
        standby.api().delete(&path(&local_object)?).await?;
        await_paused(pair, &[]).await?;
        for crd in &newest {
            ensure!(has(standby, crd).await?, "the standby has not {crd}");
        }
        Ok(())
    };
    pair.explain(Some(&daemon), outcome.await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn version_not_served_by_standby_pauses_only_that_kind() -> Result<()> {
    let mut options = PairOptions::new();
    (options.primary.controllers, options.standby.controllers) = (false, false);
    options.standby.apiserver_args.push("--runtime-config=autoscaling/v2=false".to_owned());
    let pair = KubePair::start(options).await?;
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    primary.create(&namespace(APPS)).await?;
    let account =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "sync", "namespace": "kube-system"}});
    standby.create(&account).await?;
    let token = tempfile::NamedTempFile::new()?;
    std::fs::write(&token, standby.token("kube-system", "sync").await?)?;
    let api = [
        format!("--standby-api-server=https://{}", pair.standby.address()),
        format!("--standby-api-token-file={}", token.path().display()),
        format!("--standby-api-cacert={}", pair.standby.authority_file().display()),
    ];
    let daemon = pair.sync(&api.each_ref().map(String::as_str)).await?;
    let outcome = check_unserved_version(&pair, &daemon).await;
    pair.explain(Some(&daemon), outcome)
}

async fn check_unserved_version(pair: &KubePair, daemon: &Daemon) -> Result<()> {
    const KEY: &str = "/registry/horizontalpodautoscalers/apps/web";
    let scaler = json!({
        "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "web", "namespace": APPS},
        "spec": {"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}},
    });
    pair.primary.api().create(&scaler).await?;

    let other = pair.primary.api().create(&config_map(APPS, "goes-on", &[])).await?;
    await_paused(pair, &["horizontalpodautoscalers".to_owned()]).await?;
    pair.caught_up().await?;
    pair.standby.api().need(&path(&other)?).await?;
    ensure!(daemon.metric("etcd_sync_paused_kinds").await == Some(1.0));
    let check = pair.link.run("check", &[]).await?.stdout;
    ensure!(
        check.contains("PAUSED KIND: horizontalpodautoscalers are stored as autoscaling/v2") && check.contains(KEY),
        "{check}"
    );

    pair.standby.kill_apiserver()?;
    pair.standby.start_apiserver_with(&["--runtime-config=autoscaling/v2=true".to_owned()]).await?;
    let entry = pair.link.keys.waiting_entry(KEY.as_bytes());
    await_true("the kind comes", WAIT_TIMEOUT, || async { Ok(pair.link.standby.get(&entry).await?.is_some()) }).await?;
    await_paused(pair, &[]).await?;
    Ok(())
}
