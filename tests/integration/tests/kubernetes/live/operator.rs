//! After random changes on the standby, it converges to the primary's state and writes stop.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_harness::compare::{Difference, await_until, dump};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, default_scope, is_synchronized};
use etcd_sync_harness::kube::objects::{config_map, namespace, secret};
use etcd_sync_harness::kube::{KubePair, PairOptions, path};
use etcd_sync_harness::link::{await_ready, registry};
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use super::{deployment, every_pod_has_its_owner, object, pair, template};

const NAMESPACES: usize = 4;
/// Delay between two changes.
const CHANGE_INTERVAL: Duration = Duration::from_millis(400);
/// Timeout for repairing a repeatedly deleted key, whose back-off is at most one minute.
const REPEATED_REPAIR_TIMEOUT: Duration = Duration::from_secs(90);
/// The interval at which a contested object is repaired (docs/concepts.md).
const CONTESTED_INTERVAL: Duration = Duration::from_mins(5);
/// Required period without writes in scope at the end of the test.
const QUIET_PERIOD: Duration = Duration::from_secs(15);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn random_changes_on_the_standby_are_repaired() -> Result<()> {
    let time = soak::seconds(20, 300);
    let seed = soak::seed()?;
    let (pair, _nodes) = pair(PairOptions::new()).await?;
    let objects = create(&pair).await?;
    let daemon = pair.sync(&[]).await?;
    let monitor = pair.link.monitor(&["--check-interval=1d", "--deep-check-interval=0"])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    let outcome = async {
        await_consistent(&pair, &monitor, REPEATED_REPAIR_TIMEOUT).await?;
        let done = Cell::new(false);
        let operator = async {
            let outcome = make_random_changes(&pair, &objects, seed, time).await;
            done.set(true);
            outcome
        };
        let observer = async {
            while !done.get() {
                verify_check_result(&pair, &monitor).await?;
                tokio::time::sleep(CHANGE_INTERVAL / 4).await;
            }
            anyhow::Ok(())
        };
        tokio::try_join!(operator, observer)?;
        await_same_except_contested(&pair, &daemon).await?;
        every_pod_has_its_owner(&pair.standby).await?;
        pair.await_quiet(&default_scope()?, QUIET_PERIOD, WAIT_TIMEOUT).await?;
        await_same_except_contested(&pair, &daemon).await?;
        let contested = daemon.metric("etcd_sync_contested_keys").await.context("no count of contested keys")?;
        await_consistent(
            &pair,
            &monitor,
            if contested > 0.0 { CONTESTED_INTERVAL + REPEATED_REPAIR_TIMEOUT } else { REPEATED_REPAIR_TIMEOUT },
        )
        .await
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// Waits until only objects recorded as contested differ. If keys keep vanishing, restarts the garbage collector as the
/// synchronizer advises. After a foreground and a background deletion of one owner, the collector deletes its
/// dependents until it is restarted.
async fn await_same_except_contested(pair: &KubePair, daemon: &Daemon) -> Result<()> {
    let advice_followed = Cell::new(false);
    await_until("the standby is the primary's copy, but for what is contested", REPEATED_REPAIR_TIMEOUT, || async {
        let report = pair.check(&["--deep"]).await?;
        let mut wrong = Vec::new();
        for found in report["details"].as_array().into_iter().flatten() {
            let (difference, key) = (&found["difference"], found["key"].as_str().context("a key")?);
            let entry = pair.link.standby.get(pair.link.keys.edited_entry(key.as_bytes())).await?;
            let is_contested = entry.and_then(|kv| Damage::decode(&kv.value)).is_some_and(|damage| damage.contested);
            if difference != "mismatched" || !is_contested {
                wrong.push(format!("{difference} {key}"));
            }
        }
        let is_advised = daemon.metric("etcd_sync_vanishing_keys").await.is_some_and(|keys| keys > 0.0);
        if !wrong.is_empty() && is_advised && !advice_followed.replace(true) {
            pair.standby.kill_controllers()?;
            pair.standby.start_controllers()?;
        }
        Ok((!wrong.is_empty()).then(|| wrong.join(", ")))
    })
    .await
}

/// Creates namespaces with workloads on the primary, and returns the objects in them.
async fn create(pair: &KubePair) -> Result<Vec<Value>> {
    let api = pair.primary.api();
    let mut objects = Vec::new();
    for number in 0..NAMESPACES {
        let team = format!("team-{number}");
        api.create(&namespace(&team)).await?;
        let replicated =
            |app: &str| json!({"selector": {"matchLabels": {"app": app}}, "template": template(app, "Always")});
        let mut stateful = replicated("store");
        stateful["serviceName"] = json!("store");
        let service = json!({"selector": {"app": "web"}, "ports": [{"port": 80}]});
        let mut team_objects = vec![
            deployment(&team, "web", 2),
            deployment(&team, "worker", 3),
            object("apps/v1", "StatefulSet", &team, "store", stateful),
            object("apps/v1", "DaemonSet", &team, "agent", replicated("agent")),
            object("v1", "Service", &team, "web", service),
            secret(&team, "password", &[]),
        ];
        team_objects.extend((0..5).map(|number| config_map(&team, &format!("settings-{number}"), &[])));
        objects.extend(api.create_all(&team_objects).await?);
    }
    Ok(objects)
}

/// Randomly deletes, edits, scales and labels objects on the standby.
async fn make_random_changes(pair: &KubePair, objects: &[Value], seed: u64, time: Duration) -> Result<()> {
    let (api, mut random, begun) = (pair.standby.api(), Random::new(seed), Instant::now());
    let (mut acts, mut refused) = (0, 0);
    while begun.elapsed() < time {
        let object = random.pick(objects);
        let api_path = path(object)?;
        let merge = |patch: Value| ("PATCH", api_path.clone(), Some(patch));
        let (method, api_path, body) = match random.range(0..20) {
            0 => ("DELETE", path(&namespace(&format!("team-{}", random.range(0..NAMESPACES))))?, None),
            1..8 => {
                let policy = random.pick(&["Background", "Foreground", "Orphan"]);
                (
                    "DELETE",
                    api_path,
                    Some(json!({"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": policy})),
                )
            }
            8..12 if object["spec"]["replicas"].is_u64() => merge(json!({"spec": {"replicas": random.range(0..5)}})),
            12..14 if object["kind"] == "ConfigMap" => merge(json!({"data": {"mode": random.text(20)}})),
            14..16 => merge(json!({"metadata": {"annotations": {"note": random.suffix(5)}}})),
            _ => merge(json!({"metadata": {"labels": {"touched": random.suffix(5)}}})),
        };
        let answer = api.request(method, &api_path, body.as_ref()).await?;
        // The object may be temporarily absent.
        let accepted = (200..300).contains(&answer.status);
        ensure!(accepted || matches!(answer.status, 404 | 409), "{method} {api_path}: {}", answer.text());
        acts += 1;
        refused += usize::from(!accepted);
        tokio::time::sleep(CHANGE_INTERVAL).await;
    }
    println!("{acts} acts, {refused} of them refused");
    Ok(())
}

/// Waits until `/check` reports consistency. Fails at once if that report is wrong.
async fn await_consistent(pair: &KubePair, monitor: &Daemon, timeout: Duration) -> Result<()> {
    let deadline = Instant::now() + timeout;
    while !verify_check_result(pair, monitor).await? {
        ensure!(Instant::now() < deadline, "/check never says consistent: {}", monitor.http("/check").await?.1);
        tokio::time::sleep(CHANGE_INTERVAL).await;
    }
    Ok(())
}

/// Returns whether `/check` says "consistent", and fails if keys were missing at the revisions that it names.
async fn verify_check_result(pair: &KubePair, monitor: &Daemon) -> Result<bool> {
    let (status, body) = monitor.http_with("/check?format=json", &[], WAIT_TIMEOUT).await?;
    // The check may be inconclusive.
    let Ok(report) = serde_json::from_str::<Value>(&body) else { return Ok(false) };
    if status != 200 || report["consistent"] != true {
        return Ok(false);
    }
    let at = |name: &str| report[name].as_i64().with_context(|| format!("no {name}: {report}"));
    let (scope, range) = (default_scope()?, registry());
    let (primary, standby) = (pair.link.primary.client(), pair.link.standby.client());
    let (mut expected, actual) = tokio::try_join!(
        dump(&primary, &range, at("primaryRevision")?),
        dump(&standby, &range, at("standbyRevision")?)
    )?;
    expected.retain(|_, kv| is_synchronized(&scope, kv));
    let missed = Difference::between(&expected, &actual).missed;
    ensure!(missed.is_empty(), "/check says consistent, and {} are missing: {missed:?}", missed.len());
    Ok(true)
}
