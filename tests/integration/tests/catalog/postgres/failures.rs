//! Running feeds while their database fails over or is full.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Catalog, Database};
use etcd_sync_harness::certs::Authority;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::postgres::{PASSWORD, Postgres};
use nix::sys::signal::Signal;
use tokio::net::{TcpListener, TcpStream};

use crate::feed::fixture::{cluster_with_objects, flags, put_config_maps};
use crate::store::faults::Volume;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn feeds_reconnect_to_new_postgres_primary_after_database_failover() -> Result<()> {
    let (cluster, mut first) =
        tokio::try_join!(cluster_with_objects(ClusterOptions::default(), 20), Postgres::start())?;
    first.create_database("listed")?;
    let mut second = first.start_replica().await?;
    let (address, target) = moving_address(first.port()).await?;
    let url = |hosts: String, name| format!("postgres://catalog:{PASSWORD}@{hosts}/{name}");
    let start = |url| Catalog::start(Database::at(url), "run", &flags(&cluster, &[]), &[]);
    let listed = start(url(format!("127.0.0.1:{},127.0.0.1:{}", second.port(), first.port()), "listed"))?;
    let moving = start(url(format!("127.0.0.1:{address}"), "postgres"))?;
    let both = [(&moving, "postgres"), (&listed, "listed")];
    await_new_row(&cluster, 1, &first, both).await?;

    // The old primary returns as a replica, and the address moves only afterwards.
    first.stop().await?;
    second.promote()?;
    first.resume_as_replica_of(&second).await?;
    moving.process.wait_line("read-only", WAIT_TIMEOUT).await?;
    let search = moving.command(&["search", "--kind", "configmaps"]).await?;
    ensure!(search.stdout.contains("c1"), "a replica must serve commands: {search:?}");
    let server = Catalog::start(Database::at(first.url()), "apiserver", &[] as &[&str], &[])?;
    server
        .process
        .wait_line("serving the API", WAIT_TIMEOUT)
        .await
        .context("the API server must start on a replica")?;
    drop(server);
    target.store(second.port(), Ordering::Relaxed);
    await_new_row(&cluster, 2, &second, both).await?;

    // The primary hangs, and its connections stay open.
    second.signal_all(Signal::SIGSTOP)?;
    target.store(first.port(), Ordering::Relaxed);
    first.promote()?;
    await_new_row(&cluster, 3, &first, both).await?;
    for (catalog, _) in both {
        catalog.ensure_absent("took more than 2m").context("the hanging server was not noticed")?;
        catalog.ensure_absent(PASSWORD)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn full_database_volume_is_reported_as_cause_of_failure() -> Result<()> {
    let (cluster, server) = tokio::try_join!(cluster_with_objects(ClusterOptions::default(), 20), Postgres::start())?;
    let (volumes, folder) = ([Volume::mount("16m")?, Volume::mount("16m")?], tempfile::tempdir()?);
    std::os::unix::fs::chown(volumes[1].path(), Some(65_534), Some(65_534))?;
    Postgres::sql(&server.url(), &format!("CREATE TABLESPACE small LOCATION '{}'", volumes[1].path().display()))?;
    let pooler = server.start_pooler().await?;
    let urls = [
        format!("sqlite:{}/catalog.db", volumes[0].path().display()),
        format!("{}?default_tablespace=small", server.url()),
    ];
    let [ca, cert, key] = ["ca.crt", "admin.crt", "admin.key"].map(|name| folder.path().join(name));
    Authority::create(&ca)?.issue("admin", Some("system:masters"), &cert, &key)?;
    let flags = flags(&cluster, &[&format!("--client-ca-file={}", ca.display())]);
    let catalogs = urls.map(|url| Catalog::start(Database::at(url), "run", &flags, &[]));
    let catalogs = catalogs.into_iter().collect::<Result<Vec<_>>>()?;
    server.create_database("pooled")?;
    let pooled = format!("postgres://catalog:{PASSWORD}@127.0.0.1:{}/pooled", pooler.port);
    let pooled = Catalog::start(Database::at(pooled), "run", &flags, &[])?;
    for catalog in &catalogs {
        await_status(catalog, 0, "current").await?;
    }

    for volume in &volumes {
        ensure!(fs::write(volume.path().join("other"), vec![1; 16 << 20]).is_err());
    }
    put_config_maps(&cluster, 0..1, &Random::new(1).suffix(900_000)).await?;
    for catalog in &catalogs {
        let status = await_status(catalog, 1, "is full").await?;
        ensure!(status.contains("database") && !status.contains("no contact"), "{status}");
        await_until("the API warns", WAIT_TIMEOUT, || async {
            let mut curl = Command::new("curl");
            curl.args(["--silent", "--include", "--insecure", "--noproxy", "*", "--cert"])
                .arg(&cert)
                .arg("--key")
                .arg(&key);
            let path = "apis/clusterpedia.io/v1beta1/resources/api/v1/nodes";
            let response =
                String::from_utf8(curl.arg(format!("https://127.0.0.1:{}/{path}", catalog.port())).output()?.stdout)?;
            Ok(Some(response).filter(|text| {
                !text.contains("reason: the catalog cannot write to its database: the database is full")
            }))
        })
        .await?;
    }

    for (catalog, volume) in catalogs.iter().zip(&volumes) {
        fs::remove_file(volume.path().join("other"))?;
        await_status(catalog, 0, "current").await?;
    }

    // A search must work on a full volume without a running writer, although SQLite then has no space to create the
    // index of its write-ahead log.
    catalogs[0].stop().await?;
    ensure!(fs::write(volumes[0].path().join("other"), vec![1; 16 << 20]).is_err());
    let search = catalogs[0].command(&["search", "--kind", "configmaps"]).await?;
    ensure!(search.code == Some(0), "{search:?}");

    // The feed behind PgBouncer has a database of its own, with enough space.
    await_status(&pooled, 0, "current").await?;
    Ok(())
}

/// Waits until `status` has this exit code and text, and returns its output.
async fn await_status(catalog: &Catalog, code: i32, text: &str) -> Result<String> {
    let found = std::sync::OnceLock::new();
    let waited = await_until(text, WAIT_TIMEOUT, || async {
        let output = catalog.command(&["status"]).await?;
        if output.code != Some(code) || !output.stdout.contains(text) {
            return Ok(Some(format!("{output:?}")));
        }
        found.get_or_init(|| output.stdout);
        Ok(None)
    });
    waited.await.with_context(|| catalog.process.tail())?;
    Ok(found.into_inner().unwrap_or_default())
}

/// Writes a ConfigMap, and waits until each catalog has stored it in its database on this server.
async fn await_new_row(
    cluster: &Cluster,
    number: usize,
    server: &Postgres,
    catalogs: [(&Catalog, &str); 2],
) -> Result<()> {
    put_config_maps(cluster, [number], "value").await?;
    let sql = format!("SELECT count(*) FROM resources WHERE namespace = 'shop' AND name = 'c{number}'");
    for (catalog, name) in catalogs {
        let is_stored = || async { Ok(Postgres::sql(&server.url_of(name), &sql)? == "1") };
        await_true(&format!("{name} has row {number}"), WAIT_TIMEOUT, is_stored)
            .await
            .with_context(|| catalog.process.tail())?;
    }
    Ok(())
}

/// Starts a TCP proxy that acts like a Service: new connections use the current target, and existing ones keep theirs.
async fn moving_address(port: u16) -> Result<(u16, Arc<AtomicU16>)> {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").await?, Arc::new(AtomicU16::new(port)));
    let (own, current) = (listener.local_addr()?.port(), Arc::clone(&target));
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let port = current.load(Ordering::Relaxed);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(("127.0.0.1", port)).await?).await
            });
        }
    });
    Ok((own, target))
}
