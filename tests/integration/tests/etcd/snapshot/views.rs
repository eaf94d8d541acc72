//! `rewind list`, `rewind show` and `rewind diff`.

use etcd_sync_harness::daemon::run_command_with;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;

use super::*;
use crate::rewind::{await_recording, rewind};

#[tokio::test]
async fn values_stay_hidden_and_control_characters_escaped() -> Result<()> {
    const SECRET: &str = "/registry/secrets/shop/login";
    let site = Site::start().await?;
    let write = async |secret: &str, text: &str| {
        let metadata = json!({"annotations": {"copy": secret}, "labels": {"text": text}});
        site.put(SECRET, "v1/Secret", json!({"metadata": metadata, "data": {"password": secret}})).await?;
        site.etcd.put("/app/\u{1b}[2J", secret).await
    };
    write("c2VjcmV0MQ==", "\u{1b}[2J\u{9b}\u{202e}").await?;
    let file = site.save().await?;
    expect(site.live("diff").await?, 0, "0 deleted, 0 changed, 2 equal")?;
    write("c2VjcmV0Mg==", "\u{1b}\r").await?;
    site.etcd.put("/app/new", "c2VjcmV0").await?;

    for words in ["show", "show -o json", "diff", "diff -o json"] {
        let hidden = site.live(words).await?;
        let shown = site.live(&format!("{words} --show-values")).await?;
        ensure!(
            !hidden.contains_text("c2VjcmV0") && shown.stdout.matches("c2VjcmV0MQ==").count() == 3,
            "{hidden:?} {shown:?}"
        );
        ensure!(
            !shown.contains_text("do not apply") && (words == "diff" || hidden.contains_text("do not apply")),
            "{hidden:?}"
        );
        ensure!(words.starts_with("show") || hidden.stdout.matches("Hidden values differ").count() == 2, "{hidden:?}");
        ensure!(![hidden.stdout, shown.stdout].concat().contains(['\u{1b}', '\u{9b}', '\u{202e}', '\r']), "{words}");
    }
    expect(site.live("diff --below /app/").await?, 1, "never deleted by a restore: /app/new")?;
    let from_variable =
        run_command_with(&arguments(&file, "show"), &[("ETCD_SYNC_SHOW_VALUES", "true")], WAIT_TIMEOUT).await?;
    ensure!(!expect(from_variable, 0, "only on the command line")?.contains_text("c2VjcmV0"));
    Ok(())
}

#[tokio::test]
async fn objects_with_an_old_uid_are_marked_unless_they_are_exported() -> Result<()> {
    const MARK: &str = "refers to an old UID, do not apply";
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "owner"});
    let bound = |claim: Value| json!({"spec": {"claimRef": claim, "persistentVolumeReclaimPolicy": "Delete"}});
    let objects = [
        ("persistentvolumes/bound", "v1/PersistentVolume", bound(json!({"name": "data", "uid": "claim"}))),
        ("persistentvolumes/reserved", "v1/PersistentVolume", bound(json!({"name": "other"}))),
        (
            "persistentvolumeclaims/shop/data",
            "v1/PersistentVolumeClaim",
            json!({"metadata": {"ownerReferences": [owner]}}),
        ),
        ("configmaps/shop/settings", "v1/ConfigMap", json!({})),
    ];
    let site = Site::start().await?;
    for (key, kind, fields) in &objects {
        site.put(&format!("/registry/{key}"), kind, fields.clone()).await?;
    }
    site.save().await?;
    for (key, ..) in &objects {
        site.etcd.delete(&format!("/registry/{key}")).await?;
    }
    for (words, marks) in [("show", 2), ("show --show-values -o json", 2), ("diff -o json", 2), ("show --export", 0)] {
        let output = site.live(words).await?;
        ensure!(output.stdout.contains("reserved") && output.stdout.matches(MARK).count() == marks, "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn prefixes_of_openshift_are_found_and_its_kinds_are_shown_by_metadata_and_restored() -> Result<()> {
    const ROUTE: &str = "/openshift.io/routes/shop/web";
    let field = |number: u8, bytes: &[u8]| [&[(number << 3) | 2, bytes.len() as u8], bytes].concat();
    let of_type = [field(1, b"route.openshift.io/v1"), field(2, b"Route")].concat();
    let body = [field(1, &[field(1, b"web"), field(5, b"route-uid")].concat()), field(2, b"private key")].concat();
    let route = [b"k8s\0".to_vec(), field(1, &of_type), field(2, &body)].concat();
    let site = Site::start().await?;
    for name in ["kube-system", "shop"] {
        site.put(&format!("/kubernetes.io/namespaces/{name}"), "v1/Namespace", json!({})).await?;
    }
    site.etcd.put("/openshift.io/routes/other/web", &route).await?;
    let revision = site.etcd.put(ROUTE, &route).await?;
    let file = site.save().await?;

    let list = document(offline(&file, "list --namespace shop -o json").await?)?;
    ensure!(
        list["snapshot"]["revision"] == revision
            && list["snapshot"]["prefixes"] == json!(["/kubernetes.io/", "/openshift.io/"])
    );
    ensure!(list["objects"][1] == json!({"namespace": "shop", "resource": "routes", "count": 1}), "{list}");
    let shown = expect(offline(&file, "show --kind route --show-values").await?, 0, "only the metadata is shown")?;
    ensure!(shown.stdout.contains("uid: route-uid") && shown.stdout.contains("do not apply"), "{shown:?}");

    // The Namespace is below the other prefix.
    for key in [ROUTE, "/kubernetes.io/namespaces/shop"] {
        site.etcd.delete(key).await?;
    }
    expect(site.live("restore --namespace shop --kind routes --yes").await?, 0, "restored")?;
    ensure!(
        site.etcd.get(ROUTE).await?.is_some_and(|kv| kv.value == route)
            && site.has("/kubernetes.io/namespaces/shop").await?
    );
    Ok(())
}

#[tokio::test]
async fn an_edit_is_shown_before_its_revert_and_then_from_the_saved_file() -> Result<()> {
    const KEY: &str = "/registry/configmaps/shop/settings";
    let object = |color: &str| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"uid": "1"}, "data": {"color": color}}).to_string()
    };
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let to = format!("--to=revision:{}", link.primary.put(KEY, object("red")).await?);
    let _daemon = link.daemon(&[])?;
    await_recording(&link).await?;
    link.primary.put(KEY, object("blue")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;

    expect(rewind(&link, "show", &[&to]).await?, 0, "color: red")?;
    let diff = expect(rewind(&link, "diff", &[&to]).await?, 1, "1 changed")?;
    ensure!(diff.stdout.contains("\n-  color: blue\n+  color: red\n"), "{diff:?}");
    let folder = tempfile::tempdir()?;
    let saved = folder.path().join("saved.jsonl");
    let backup = format!("--backup={}", saved.display());
    expect(rewind(&link, "restore", &[&to, &backup, "--revert-edits", "--yes"]).await?, 0, "reverted")?;
    expect(rewind(&link, "diff", &[&to]).await?, 0, "1 equal")?;
    expect(offline(&saved, "show").await?, 0, "color: blue").map(drop)
}
