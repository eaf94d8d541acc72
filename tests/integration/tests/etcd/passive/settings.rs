//! Upgrades and changes of the settings complete the guards, and hide no object from a running program.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{ACTING, await_ready};
use serde_json::{Value, json};

use super::{
    API_SERVER, LEASE, MACHINE, await_settled, begin_without_pod_block, block_keys, create_namespace, deploy,
    downgrade, first_change, is_acting, is_blocked, is_passive, leader, object, start_pair, status, stream,
};

const POD: &str = "/registry/pods/shop/a";
const GATE: &str = "/registry/configmaps/kube-public/etcd-sync";

fn has_current_format(checkpoint: &[u8]) -> Result<bool> {
    Ok(serde_json::from_slice::<Value>(checkpoint)?["format"] == 6)
}

#[tokio::test]
async fn format_is_raised_without_the_primary_and_later_keys_stay_local() -> Result<()> {
    const LOCAL: &str = "/registry/configmaps/shop/local";
    let link = start_pair().await?;
    begin_without_pod_block(&link).await?;
    link.standby.put(LOCAL, object("v1", "ConfigMap", "local").to_string()).await?;
    link.primary.kill_all()?;
    let daemon = link.daemon(&[])?;
    await_true("the format is raised", WAIT_TIMEOUT, || async {
        has_current_format(&link.standby.get(&link.keys.checkpoint).await?.context("no checkpoint")?.value)
    })
    .await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    // Only the revision of the last commit now shows that the synchronizer has not written the key.
    link.standby.compact(link.standby.revision().await?).await?;
    link.primary.restart_all().await?;
    let _daemon = stream(&link, &[]).await?;
    let entry = link.keys.local_entry(LOCAL.as_bytes());
    await_true("the ledger has the key", WAIT_TIMEOUT, || async { Ok(link.standby.get(&entry).await?.is_some()) })
        .await?;
    ensure!(link.standby.get(&entry).await?.is_some_and(|entry| entry.value.is_empty()), "its origin is unknown");
    Ok(())
}

#[tokio::test]
async fn pair_without_guards_gets_all_of_them_and_saves_the_dependents_of_what_begins_to_wait() -> Result<()> {
    const OWN_DEPENDENT: &str = "/registry/configmaps/shop/own";
    let link = start_pair().await?;
    create_namespace(&link.standby, "kube-public", "standbys").await?;
    deploy(&link.primary, "shop", "copy", false).await?;
    let daemon = stream(&link, &ACTING).await?;
    deploy(&link.standby, "shop", "copy", true).await?;
    link.standby.put(LEASE, leader(2)).await?;
    let mut dependent = object("v1", "ConfigMap", "own");
    dependent["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Machine", "name": "a", "uid": "Machine-a"}]);
    link.standby.put(OWN_DEPENDENT, dependent.to_string()).await?;
    link.record_check_result(&ACTING).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    downgrade(&link, None).await?;
    link.standby.delete(GATE).await?;
    ensure!(is_acting(&link.standby).await?);
    let plan = link.run("plan", &[]).await?;
    ensure!(plan.contains_text("This ends 1 pod (shop/a)"), "{plan:?}");

    let before = link.standby.revision().await?;
    let daemon = link.daemon(&[])?;
    await_true("the standby is passive", WAIT_TIMEOUT, || is_passive(&link, &link.standby)).await?;
    await_settled(&link).await.with_context(|| daemon.tail())?;
    let history = link.standby_history(before + 1).await?;
    let hidden = first_change(&history, MACHINE, false)?;
    let block = first_change(&history, &block_keys("/registry/")[1], true)?;
    let gate = first_change(&history, GATE, true)?;
    let raised =
        history.iter().find(|event| event.key() == &link.keys.checkpoint).context("the checkpoint has not changed")?;
    ensure!(has_current_format(raised.value().unwrap_or_default())?);
    ensure!(raised.revision() < gate.min(block).min(first_change(&history, LEASE, true)?));
    ensure!([block, first_change(&history, POD, false)?, hidden].is_sorted());
    ensure!(first_change(&history, LEASE, true)? < hidden);
    let saved = link.run("restore", &["--saved", "--dry-run"]).await?;
    ensure!(saved.contains_text("shop/own"), "{saved:?}");
    Ok(())
}

#[tokio::test]
async fn controller_that_leads_steps_down_before_its_objects_wait() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &ACTING).await?.terminate(WAIT_TIMEOUT).await?;
    link.standby.put(LEASE, leader(2)).await?;
    link.standby.put_leased(API_SERVER, "").await?;
    let daemon = link.daemon(&[])?;
    await_true("the standby is passive", WAIT_TIMEOUT, || is_passive(&link, &link.standby)).await?;
    daemon.wait_line("to step down", WAIT_TIMEOUT).await.map(drop)
}

#[tokio::test]
async fn list_of_an_earlier_release_needs_a_decision_and_is_not_protected_until_then() -> Result<()> {
    let link = start_pair().await?;
    deploy(&link.primary, "shop", "copy", false).await?;
    let daemon = stream(&link, &["--run-namespace=shop"]).await?;
    deploy(&link.standby, "shop", "copy", true).await?;
    link.record_check_result(&[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    downgrade(&link, Some(&["shop"])).await?;

    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "in these namespaces: shop.", WAIT_TIMEOUT).await?;
    ensure!(status(&link).await?["situation"]["protected"] == false && link.standby.get(POD).await?.is_some());
    daemon.terminate(WAIT_TIMEOUT).await?;

    let _daemon = stream(&link, &["--block-namespace=shop"]).await?;
    ensure!(is_blocked(&link.standby, "shop").await? && link.standby.get(POD).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn pods_that_run_end_before_a_new_setting_makes_objects_wait() -> Result<()> {
    const WIDGET: &str = "/registry/acme.io/widgets/shop/a";
    let profile = tempfile::NamedTempFile::new()?;
    for class in ["wait", "acts-outside", "--defer"] {
        let link = start_pair().await?;
        link.primary.put(WIDGET, object("acme.io/v1", "Widget", "a").to_string()).await?;
        deploy(&link.primary, "shop", "copy", false).await?;
        stream(&link, &["--run-namespace=shop"]).await?.terminate(WAIT_TIMEOUT).await?;
        link.standby.put(POD, super::owned_pod("Deployment", "copy")).await?;
        std::fs::write(&profile, format!("- {{resources: [widgets.acme.io], class: {class}}}"))?;
        let setting = match class {
            "--defer" => "--defer=widgets.acme.io".to_owned(),
            _ => format!("--profiles-file={}", profile.path().display()),
        };

        let before = link.standby.revision().await?;
        let daemon = stream(&link, &[&setting]).await?;
        await_settled(&link).await.with_context(|| daemon.tail())?;
        let history = link.standby_history(before + 1).await?;
        ensure!(first_change(&history, POD, false)? < first_change(&history, WIDGET, false)?, "{class}");
        ensure!(!is_blocked(&link.standby, "shop").await?, "{class}");
    }
    Ok(())
}

#[tokio::test]
async fn malformed_settings_are_refused_with_the_remedy() -> Result<()> {
    let link = start_pair().await?;
    for (flags, expected) in [
        (&["--run-namespace=Shop"][..], "does not name a namespace"),
        (&["--block-namespace=a/b"], "--block-namespace: \"a/b\" does not name a namespace"),
        (&["--allow-reader=dns"], "write NAMESPACE/NAME"),
        (&["--run-namespace="], "for the empty list, write none"),
        (&["--run-controller=operator"], "write NAMESPACE/LEASE"),
        (&["--hold-controller=kube-system/kube-scheduler"], "does not work without it"),
    ] {
        let refused = link.run("run", &[flags, &["--listen=127.0.0.1:0"]].concat()).await?;
        ensure!(refused.code == Some(2) && refused.contains_text(expected), "{refused:?}");
    }
    ensure!(link.checkpoint().await?.is_none());
    Ok(())
}
