//! Failures of etcd members and of the database, and an etcd user who may only read.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY, STANDBY};
use etcd_sync_harness::certs::Authority;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::docs;
use etcd_sync_harness::etcd::{ClusterOptions, PASSWORD, USER};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::postgres::{self, Postgres};
use etcd_sync_harness::{ports, soak};

use super::fixture::{CONFIG_MAPS, cluster_with_objects, ensure_check_passes, ensure_exact, flags, object};
use super::fixture::{put_config_maps, start};
use super::load::Load;

#[tokio::test(flavor = "multi_thread")]
async fn feed_continues_after_watched_etcd_member_fails() -> Result<()> {
    let cluster = cluster_with_objects(ClusterOptions::three(), 100).await?;
    let catalog = start(&cluster, &[])?;
    catalog.await_current(PRIMARY, &cluster).await?;

    // Cover every member, because the test does not know which one serves the watch.
    for member in 0..cluster.members() {
        let load = Load::start(&cluster, &catalog, soak::seed()? + member as u64);
        catalog.await_revision(PRIMARY, cluster.revision().await? + 10).await?;
        cluster.kill_member(member)?;
        catalog.await_revision(PRIMARY, cluster.revision().await? + 10).await?;
        load.stop().await?;
        ensure!(ensure_exact(&catalog, &cluster).await?.position.timeline == 0, "{}", catalog.process.tail());
        if catalog.process.lines().iter().any(|line| line.contains("the feed is interrupted")) {
            return Ok(());
        }
        cluster.restart_member(member).await?;
    }
    anyhow::bail!("no member had the watch")
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_works_as_read_only_etcd_user_and_detects_hung_cluster() -> Result<()> {
    let cluster = cluster_with_objects(ClusterOptions { auth: true, ..ClusterOptions::default() }, 100).await?;
    let environment = [("ETCDCTL_USER", USER), ("ETCDCTL_PASSWORD", PASSWORD), ("PREFIX", "/registry/")];
    docs::run_block(&docs::page("security.md"), "grants-primary", &cluster, &environment).await?;
    cluster.etcdctl(&["user", "add", &format!("reader:{PASSWORD}")]).await?;
    cluster.etcdctl(&["user", "grant-role", "reader", "etcd-sync-reader"]).await?;
    let as_reader = |flag: String| flag.replace(&format!("-user={USER}"), "-user=reader");
    let reader: Vec<String> = flags(&cluster, &[]).into_iter().map(as_reader).collect();
    ensure!(reader.contains(&"--primary-user=reader".to_owned()));

    let mut catalog = Catalog::start(Database::sqlite()?, "run", &reader, &[])?;
    let load = Load::start(&cluster, &catalog, soak::seed()?);
    catalog.await_current(PRIMARY, &cluster).await?;
    catalog.restart().await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    ensure_check_passes(&catalog, &reader).await?;
    load.stop().await?;
    let before = ensure_exact(&catalog, &cluster).await?;

    cluster.pause_member(0)?;
    catalog.await_feed(PRIMARY, "notices the silence", |feed| feed.problem.is_some()).await?;
    cluster.resume_member(0)?;
    let after = catalog.await_current(PRIMARY, &cluster).await?;
    ensure!(after.position == before.position && after.position.timeline == 0, "nothing was written meanwhile");
    catalog.ensure_absent(PASSWORD)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn on_postgresql_a_crash_of_the_database_loses_no_change() -> Result<()> {
    let (cluster, mut server) =
        tokio::try_join!(cluster_with_objects(ClusterOptions::default(), 300), Postgres::start())?;
    let catalog = Catalog::start(Database::at(server.create_database("feed")?), "run", &flags(&cluster, &[]), &[])?;
    let load = Load::start(&cluster, &catalog, soak::seed()?);
    let before = ensure_exact(&catalog, &cluster).await?;

    server.crash().await?;
    catalog.process.wait_line("the feed has stopped", WAIT_TIMEOUT).await?;
    load.stop().await?;
    put_config_maps(&cluster, 0..3, "during the crash").await?;
    cluster.delete(format!("{CONFIG_MAPS}c1")).await?;
    server.resume().await?;
    let after = ensure_exact(&catalog, &cluster).await?;
    ensure!((after.position.timeline, after.watched_from) == (0, before.watched_from), "the feed must resume");

    // A running feed reads a forgotten cluster again.
    let output = catalog.command(&["forget", PRIMARY, "--yes"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(ensure_exact(&catalog, &cluster).await?.watched_from == after.position.revision);
    catalog.stop().await?;
    catalog.ensure_absent(postgres::PASSWORD).context("the password must stay out of the log")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_catalog_serves_before_any_etcd_answers_and_reports_its_lag() -> Result<()> {
    let (cluster, folder) = (cluster_with_objects(ClusterOptions::default(), 40).await?, tempfile::tempdir()?);
    // A Namespace with protobuf field 15, which no Kubernetes release defines.
    let unknown = b"k8s\0\x0a\x0f\x0a\x02v1\x12\x09Namespace\x12\x07\x0a\x03\x0a\x01n\x78\x01";
    cluster.put("/registry/namespaces/n", unknown).await?;
    cluster.put("/registry/secrets/shop/login", object("Secret", "login", "s3cr3t")).await?;
    cluster.kill_all()?;
    let [ca, cert, key] = ["ca.crt", "admin.crt", "admin.key"].map(|name| folder.path().join(name));
    Authority::create(&ca)?.issue("admin", Some("system:masters"), &cert, &key)?;
    let standby = format!("--standby-endpoints=127.0.0.1:{}", ports::free(1)?[0]);
    let catalog =
        start(&cluster, &[&standby, "--standby-name", STANDBY, &format!("--client-ca-file={}", ca.display())])?;
    let get = async |path: &str| -> Result<String> {
        let mut curl = tokio::process::Command::new("curl");
        curl.args(["--silent", "--fail", "--insecure", "--noproxy", "*", "--cert"]).arg(&cert).arg("--key").arg(&key);
        let output = curl.arg(format!("https://127.0.0.1:{}{path}", catalog.port())).output().await?;
        ensure!(output.status.success(), "GET {path}: {}", output.status);
        Ok(String::from_utf8(output.stdout)?)
    };
    let metric = async |name: &str| -> Result<f64> {
        let (text, series) = (get("/metrics").await?, format!("etcd_sync_catalog_{name}{{cluster=\"{PRIMARY}\"}} "));
        Ok(text.lines().find_map(|line| line.strip_prefix(&series)).context("no such series")?.parse()?)
    };

    for name in [PRIMARY, STANDBY] {
        catalog.await_feed(name, "has no cluster", |feed| feed.problem.is_some()).await?;
    }
    await_true("the server is ready", WAIT_TIMEOUT, || async { get("/readyz").await.map(|_| true) }).await?;

    cluster.restart_all().await?;
    ensure_exact(&catalog, &cluster).await?;
    await_true("there is no lag", WAIT_TIMEOUT, || async { Ok(metric("lag_revisions").await? == 0.0) }).await?;
    ensure!(metric("lag_seconds").await? == 0.0 && metric("unknown_fields_total").await? >= 1.0);
    ensure!(!get("/metrics").await?.contains("s3cr3t"));
    cluster.kill_all()?;
    await_true("the lag grows", WAIT_TIMEOUT, || async { Ok(metric("lag_seconds").await? > 1.0) }).await?;
    ensure!(metric("lag_revisions").await?.is_nan());
    Ok(())
}
