//! Unsafe and faulty PediaClusters beside a working one.

use std::fs::OpenOptions;
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt;

use anyhow::{Context, Result};
use etcd_sync_catalog_core::row::Flag;
use etcd_sync_harness::catalog::Catalog;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::kube::objects;
use serde_json::{Value, json};

use crate::controller::faulty::{FaultyServer, PRIVATE_TEXT};
use crate::controller::site::{CLUSTERS, NAMESPACE, Site, WAIT_TIMEOUT, await_forgotten, encode, stored};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn faulty_pediaclusters_report_errors_without_affecting_healthy_ones() -> Result<()> {
    let site = Site::start().await?;
    site.install_crds().await?;
    let token = site.reader().await?;
    let catalog = site.manager(&["--feed-max-rows=1000", "--v=7"])?;
    site.add_cluster("good", site.spec(&token, &["configmaps"])?).await?;
    site.await_ready("good").await.with_context(|| catalog.process.tail())?;

    unsafe_kubeconfigs_are_refused(&site).await?;
    invalid_specs_are_explained(&site, &token).await?;
    wrong_credentials_are_reported(&site, &token).await?;
    faulty_servers_affect_only_their_feed(&site, &catalog).await.with_context(|| catalog.process.tail())?;

    let statuses = site.api().need(CLUSTERS).await?["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["status"].to_string())
        .collect::<String>();
    for secret in [token.as_str(), &encode(&token), "wrong-token", PRIVATE_TEXT] {
        assert!(!statuses.contains(secret));
        catalog.ensure_absent(secret)?;
    }
    catalog.stop().await
}

async fn unsafe_kubeconfigs_are_refused(site: &Site) -> Result<()> {
    let (marker, pipe) = (site.folder.path().join("executed"), site.folder.path().join("pipe"));
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status()?.success());
    let proxy = TcpListener::bind("127.0.0.1:0")?;
    proxy.set_nonblocking(true)?;
    let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "touch", "args": [marker]});
    let provider = json!({"name": "gcp", "config": {"cmd-path": "touch", "cmd-args": marker}});
    let cases = [
        ("user", "exec", exec),
        ("user", "auth-provider", provider),
        ("user", "tokenFile", json!(pipe)),
        ("user", "client-certificate", json!(pipe)),
        ("user", "client-key", json!(pipe)),
        ("cluster", "certificate-authority", json!(pipe)),
        ("cluster", "proxy-url", json!(format!("http://{}", proxy.local_addr()?))),
    ];
    for (entry, field, value) in &cases {
        let mut kubeconfig = site.kubeconfig(json!({}))?;
        kubeconfig[format!("{entry}s")][0][entry][field] = value.clone();
        site.add_cluster(
            &field.to_lowercase(),
            json!({"kubeconfig": encode(kubeconfig.to_string()), "syncResources": []}),
        )
        .await?;
    }
    for (entry, field, _) in cases {
        site.await_condition(&field.to_lowercase(), "Validated", "InvalidConfig", &format!("{entry}.{field},")).await?;
    }
    assert!(!marker.exists());
    // ENXIO from a non-blocking open proves that the catalog is not reading the FIFO.
    let writer = OpenOptions::new().write(true).custom_flags(nix::libc::O_NONBLOCK).open(pipe);
    assert_eq!(writer.unwrap_err().raw_os_error(), Some(nix::libc::ENXIO));
    assert_eq!(proxy.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    Ok(())
}

async fn invalid_specs_are_explained(site: &Site, token: &str) -> Result<()> {
    let from_secret = json!({"tokenData": null, "authenticationFrom": {"token": {"name": "login", "key": "token"}}});
    let cases = [
        ("primary", json!({}), "InvalidConfig", "belongs to a cluster of the pair"),
        ("plain", json!({"apiserver": format!("http://{}", site.plane.address())}), "InvalidConfig", "https://"),
        ("no-user", json!({"tokenData": null}), "InvalidConfig", "needs tokenData"),
        (
            "bad-key",
            json!({"certData": site.ca_data()?, "keyData": encode("wrong-token")}),
            "InvalidConfig",
            "client key",
        ),
        ("secret", from_secret, "InvalidConfig", "ClusterAuthenticationFromSecret=true"),
        ("custom", json!({"syncAllCustomResources": true}), "InvalidSyncResources", "AllowSyncAllCustomResources=true"),
        (
            "all",
            json!({"syncResources": [{"group": "*", "resources": ["*"]}]}),
            "InvalidSyncResources",
            "AllowSyncAllResources=true",
        ),
        ("no-list", json!({"syncResourcesRefName": "absent"}), "InvalidSyncResources", "\"absent\" does not exist"),
    ];
    for (name, changes, ..) in &cases {
        site.add_cluster(name, with(site.spec(token, &["configmaps"])?, changes)).await?;
    }
    for (name, _, reason, text) in cases {
        site.await_condition(name, "Validated", reason, text).await?;
        site.await_condition(name, "Ready", "NotReady", "Validated").await?;
    }
    Ok(())
}

async fn wrong_credentials_are_reported(site: &Site, token: &str) -> Result<()> {
    let other_ca = rcgen::generate_simple_self_signed(["other".to_owned()])?.cert.pem();
    let cases = [
        ("bad-token", json!({"tokenData": encode("wrong-token")}), "401"),
        ("anonymous", json!({"kubeconfig": encode(site.kubeconfig(json!({}))?.to_string())}), "403"),
        ("bad-ca", json!({"caData": encode(other_ca)}), "certificate"),
    ];
    for (name, changes, text) in &cases {
        site.add_cluster(name, with(site.spec(token, &["configmaps"])?, changes)).await?;
        site.await_condition(name, "Validated", "InvalidConfig", text).await?;
    }
    site.change_cluster("bad-token", json!({"tokenData": encode(format!("{token}\n"))})).await?;
    site.await_ready("bad-token").await?;

    // This user may read neither Secrets nor CRDs.
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["list", "watch"]}]);
    let spec = site.spec(&site.account("limited", rules).await?, &["configmaps", "secrets", "typos"])?;
    site.add_cluster("limited", spec).await?;
    let text = "cannot read secrets; the cluster does not serve typos";
    let status = site.await_condition("limited", "SynchroRunning", "Running", text).await?;
    let condition = |index: usize| &status["syncResources"][0]["resources"][index]["syncConditions"][0];
    assert_eq!([&condition(0)["status"], &condition(1)["status"]], ["Syncing", "Error"]);
    assert!(condition(1)["message"].as_str().unwrap().contains("403"));
    Ok(())
}

async fn faulty_servers_affect_only_their_feed(site: &Site, catalog: &Catalog) -> Result<()> {
    let server = FaultyServer::start().await?;
    let without_ca = json!({"apiserver": server.url("unverified"), "caData": null});
    site.add_cluster("unverified", with(site.spec("any", &["configmaps"])?, &without_ca)).await?;
    site.await_condition("unverified", "Validated", "InvalidConfig", "CA into spec.caData").await?;
    assert_eq!(server.requests(), 0, "an unverified server must not get the token");

    let add = async |fault: &str| {
        let changes = json!({"apiserver": server.url(fault), "caData": encode(&server.certificate)});
        site.add_cluster(fault, with(site.spec("any", &["configmaps"])?, &changes)).await
    };
    let cases = [
        ("redirects", "ClusterHealthy", "Unhealthy", "Redirects are not followed"),
        ("unhealthy", "ClusterHealthy", "Unhealthy", "status 500"),
        ("endless-health", "ClusterHealthy", "Unhealthy", "limit of 1 MiB"),
        ("endless-list", "SynchroRunning", "Shutdown", "the limit is 1000"),
        ("endless-object", "SynchroRunning", "Running", "cannot read configmaps"),
        ("compresses", "SynchroRunning", "Running", "cannot read configmaps"),
        ("odd-objects", "Validated", "Validated", ""),
        ("hangs", "ClusterHealthy", "NotReachable", "did not answer"),
    ];
    for (fault, ..) in cases {
        add(fault).await?;
    }
    for (fault, kind, reason, text) in cases {
        site.await_condition(fault, kind, reason, text).await?;
    }
    assert_eq!(server.redirected(), 0);
    let status = site.api().need(&format!("{CLUSTERS}/endless-object")).await?["status"].to_string();
    assert!(status.contains("an object exceeds the limit of 8 MiB"), "{status}");
    let feed = catalog.await_feed("endless-list", "stops", |feed| feed.problem.is_some()).await?;
    assert!(feed.problem.unwrap().contains("--feed-max-rows"));
    assert!(stored(catalog, "endless-list", "configmaps").await?.len() <= 1_500);

    add("overloaded").await?;
    catalog.await_feed("overloaded", "is complete", |feed| feed.fill.is_none()).await?;
    assert_eq!(stored(catalog, "overloaded", "configmaps").await?.len(), 2);
    assert_eq!(server.overloaded_pages(), [1, 2], "a refused page must not start the list again");

    site.await_ready("odd-objects").await?;
    await_true("an object without numeric versions is updated", WAIT_TIMEOUT, || async {
        Ok(catalog
            .database
            .rows("odd-objects")
            .await?
            .1
            .iter()
            .any(|stored| stored.row.object.0.contains("\"second\"")))
    })
    .await?;
    let flags: Vec<_> = catalog.database.rows("odd-objects").await?.1.iter().map(|stored| stored.row.flag).collect();
    assert_eq!(flags, [Some(Flag::CannotBeStored), Some(Flag::CannotBeStored), None]);

    add("endless-watch").await?;
    let flood = catalog.await_feed("endless-watch", "receives changes", |feed| feed.position.revision > 2_000).await?;
    site.api().create(&objects::config_map(NAMESPACE, "during-the-flood", &[])).await?;
    site.await_same(catalog, "good", "/api/v1/configmaps").await?;
    let search = catalog.command(&["search", "during-the-flood", "--cluster", "good"]).await?;
    assert!(search.code == Some(0) && search.stdout.contains("during-the-flood"), "{search:?}");
    catalog.await_feed("endless-watch", "continues", |feed| feed.position > flood.position).await?;
    let memory = std::fs::read_to_string(format!("/proc/{}/status", catalog.process.id()))?;
    let peak = memory.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no peak")?;
    println!("peak memory: {}", peak.trim());
    assert!(peak.trim().trim_end_matches(" kB").parse::<u64>()? < 256 << 10, "{peak}");

    for name in ["endless-watch", "hangs"] {
        site.api().delete(&format!("{CLUSTERS}/{name}")).await?;
        await_forgotten(catalog, name).await?;
    }
    Ok(())
}

fn with(mut spec: Value, changes: &Value) -> Value {
    spec.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    spec
}
