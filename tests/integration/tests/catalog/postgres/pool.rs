//! Requests and feeds with a role that may open few connections.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Database, PRIMARY};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::postgres::{PASSWORD, Postgres};
use sqlx::{Connection, PgConnection};

use crate::api::client::{RESOURCES, Server};
use crate::feed::fixture::{cluster_with_objects, flags, put_config_maps};

/// Makes queries with a field selector wait while the test holds the advisory lock 1, by hiding a function that they call.
const SLOW_QUERIES: &str = "ALTER USER limited SET search_path = public, pg_catalog;
    CREATE FUNCTION public.json_typeof(json) RETURNS text LANGUAGE sql
    AS 'SELECT pg_advisory_xact_lock_shared(1); SELECT pg_catalog.json_typeof($1)'";

#[tokio::test(flavor = "multi_thread")]
async fn requests_queue_and_feeds_continue_at_the_connection_limit() -> Result<()> {
    let (cluster, postgres) = tokio::try_join!(cluster_with_objects(ClusterOptions::default(), 20), Postgres::start())?;
    let admin = Database::at(postgres.url());
    let sql = |statements: &str| Postgres::sql(admin.url(), statements);
    sql(&format!(
        "CREATE USER limited PASSWORD '{PASSWORD}' CONNECTION LIMIT 10; GRANT ALL ON SCHEMA public TO limited"
    ))?;
    sql(SLOW_QUERIES)?;
    let limited = Database::at(format!("postgres://limited:{PASSWORD}@127.0.0.1:{}/postgres", postgres.port()));
    let server = Server::start_command(&limited, "run", &flags(&cluster, &["--query-timeout=5m"])).await?;
    await_new_row(&cluster, &admin, 0).await?;

    // Requests get half of the limit, which leaves room for a command.
    with_blocked_requests(&server, &admin, 5, async {
        await_new_row(&cluster, &admin, 1).await?;
        let status = limited.command(&["status"]).await?;
        ensure!(status.stdout.contains(PRIMARY), "{status:?}");
        Ok(())
    })
    .await?;

    let open = "SELECT count(*) <= 3 FROM pg_stat_activity WHERE usename = 'limited'";
    await_true("spare connections are closed", WAIT_TIMEOUT, || async { Ok(sql(open)? == "t") }).await?;

    // The pool does not know the new limit, just as it does not know the connections of other processes.
    sql("ALTER USER limited CONNECTION LIMIT 3")?;
    with_blocked_requests(&server, &admin, 2, await_new_row(&cluster, &admin, 2)).await?;
    let mut refusals = server.catalog.lines();
    refusals.retain(|line| line.contains("too many connections") || line.contains("no connection became free"));
    ensure!(refusals.len() == 1 && refusals[0].contains("queries wait"), "{refusals:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_feeds_share_the_only_allowed_connection() -> Result<()> {
    let (cluster, postgres) = tokio::try_join!(cluster_with_objects(ClusterOptions::default(), 20), Postgres::start())?;
    let admin = Database::at(postgres.url());
    let user = format!("CREATE USER limited PASSWORD '{PASSWORD}' CONNECTION LIMIT 1");
    Postgres::sql(admin.url(), &format!("{user}; GRANT ALL ON SCHEMA public TO limited"))?;
    let limited = Database::at(format!("postgres://limited:{PASSWORD}@127.0.0.1:{}/postgres", postgres.port()));
    let server = Server::start_command(&limited, "run", &flags(&cluster, &[])).await?;
    await_new_row(&cluster, &admin, 0).await?;
    let response = server.admin.get(&format!("{RESOURCES}/api/v1/configmaps")).await?;
    ensure!(response.status == 200, "{}", server.catalog.process.tail());
    await_new_row(&cluster, &admin, 1).await
}

/// Sends 60 requests from 30 clients, and runs `meanwhile` when `running` of them hold a connection. All must succeed.
async fn with_blocked_requests(
    server: &Server,
    admin: &Database,
    running: usize,
    meanwhile: impl Future<Output = Result<()>>,
) -> Result<()> {
    let mut blocker = PgConnection::connect(admin.url()).await?;
    sqlx::raw_sql("SELECT pg_advisory_lock(1)").execute(&mut blocker).await?;
    let requests = async {
        let curl = server.admin.with(&["--parallel", "--parallel-max", "30", "--write-out", "%{stderr}%{http_code} "]);
        let output =
            curl.command(&format!("{RESOURCES}/api/v1/configmaps?fieldSelector=kind&x=[1-60]")).output().await?;
        let codes = String::from_utf8(output.stderr)?;
        ensure!(codes == "200 ".repeat(60), "{codes}");
        Ok(())
    };
    let checks = async {
        let blocked = || {
            anyhow::Ok(
                Postgres::sql(admin.url(), "SELECT count(*) FROM pg_locks WHERE objid = 1 AND NOT granted")?
                    .parse::<usize>()?,
            )
        };
        await_true("the queries run", WAIT_TIMEOUT, || async { Ok(blocked()? >= running) }).await?;
        ensure!(server.admin.get("/readyz").await?.status == 200, "the catalog is not ready");
        meanwhile.await?;
        ensure!(blocked()? == running, "requests hold more than {running} connections");
        Ok(blocker.close().await?)
    };
    tokio::try_join!(requests, checks).map(drop).with_context(|| server.catalog.process.tail())
}

/// Writes a ConfigMap, and waits until the feed has stored it.
async fn await_new_row(cluster: &Cluster, database: &Database, number: usize) -> Result<()> {
    put_config_maps(cluster, [number], "value").await?;
    let revision = cluster.revision().await?;
    await_true("the feed is current", WAIT_TIMEOUT, || async {
        let feed = database.feed(PRIMARY).await?;
        Ok(feed.fill.is_none() && feed.position.revision >= revision)
    })
    .await
}
