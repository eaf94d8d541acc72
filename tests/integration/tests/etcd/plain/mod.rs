//! Pairs of etcds without Kubernetes, and their guide.

mod hosts;
pub mod leases;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};
use etcd_sync_harness::load::{Writer, WriterOptions};
use etcd_sync_harness::{docs, tools};
use etcd_sync_pair::Side;

const SHOP: [&str; 2] = ["--prefix=none", "--plain-prefix=/shop/"];

async fn link(options: ClusterOptions) -> Result<Link> {
    let link = Link::start(options.clone(), options).await?;
    link.primary.put("/shop/price", "1").await?;
    Ok(link)
}

fn with_auth() -> ClusterOptions {
    ClusterOptions { auth: true, ..ClusterOptions::default() }
}

pub async fn await_value(cluster: &Cluster, key: &[u8], value: Option<&str>) -> Result<()> {
    let has_value = || async { Ok(cluster.get(key).await?.map(|kv| kv.value).as_deref() == value.map(str::as_bytes)) };
    await_true(&format!("{} is {value:?}", key.escape_ascii()), WAIT_TIMEOUT, has_value).await
}

/// Checks that the failover of a plain pair fits a screen, starts with the loss, and gives the new address.
fn ensure_short_failover(printed: &str, standby: &str) -> Result<()> {
    // The file's name and the roles, which go to stderr, follow the report.
    let is_on_stderr = |line: &str| line.starts_with("Using the settings in ") || line.starts_with("Primary: ");
    let lines: Vec<&str> = printed.lines().take_while(|line| !is_on_stderr(line)).collect();
    // These lines depend on the time that has passed since the primary failed.
    let depends_on_time = |line: &str| line.starts_with("warn ") || line.ends_with("That time counts.");
    let lines: Vec<&str> = lines.into_iter().filter(|line| !depends_on_time(line)).collect();
    ensure!(lines.len() <= 27, "{} lines: {printed}", lines.len());
    ensure!(lines.get(2).is_some_and(|line| line.contains("may be lost")), "{printed}");
    ensure!(lines.iter().filter(|line| line.starts_with("  skipped ")).count() == 1, "{printed}");
    ensure!(printed.contains(&format!("Point your clients at this cluster: {standby}")), "{printed}");
    ensure!(!printed.contains("API server"), "{printed}");
    Ok(())
}

/// Waits until a monitor has recorded a comparison in this cluster.
pub async fn await_verdict(cluster: &Cluster, link: &Link) -> Result<()> {
    await_true("a verdict is recorded", WAIT_TIMEOUT, || async { Ok(cluster.get(&link.keys.verdict).await?.is_some()) })
        .await
}

#[tokio::test]
async fn whole_key_space_is_synchronized_except_internal_keys() -> Result<()> {
    for (flag, keys) in [
        ("--all-keys", &[&b"\x01"[..], b"/a", b"/etcd-sync0", b"vec/a", b"\xff\xff"][..]),
        ("--plain-prefix=/", &[b"/a", b"/z"]),
    ] {
        let (link, ours) = (link(ClusterOptions::default()).await?, "/etcd-sync/unrelated");
        link.primary.put(ours, "x").await?;
        for key in keys {
            link.primary.put(key, "copied").await?;
        }
        let daemon = link.daemon(&[flag])?;
        link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
        for key in keys {
            await_value(&link.standby, key, Some("copied")).await?;
            link.primary.put(key, "streamed").await?;
            await_value(&link.standby, key, Some("streamed")).await?;
        }
        ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
        link.primary.delete(keys[0]).await?;
        link.primary.compact(link.primary.put(ours, "y").await?).await?;
        let daemon = link.daemon(&[flag])?;
        link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
        ensure!(link.standby.get(keys[0]).await?.is_none() && link.standby.get(ours).await?.is_none());
        let check = link.run("check", &[flag, "--deep"]).await?;
        ensure!(check.code == Some(0), "{check:?}");
    }
    Ok(())
}

#[tokio::test]
async fn whole_key_space_sync_is_refused_if_etcd_has_kubernetes_data() -> Result<()> {
    for (side, prefix, flag) in
        [(Side::Primary, "/registry", "--all-keys"), (Side::Standby, "/kubernetes.io", "--plain-prefix=/")]
    {
        let link = link(ClusterOptions::default()).await?;
        let cluster = if side == Side::Primary { &link.primary } else { &link.standby };
        cluster.put(format!("{prefix}/namespaces/kube-system"), "x").await?;
        await_ready(&link.daemon(&[flag])?, 503, &format!("the {side}'s etcd holds Kubernetes data"), WAIT_TIMEOUT)
            .await?;
        ensure!(link.standby.get("/shop/price").await?.is_none());
        let empty = link.run("plan", &["--plain-prefix="]).await?;
        ensure!(empty.code == Some(2) && empty.contains_text("--all-keys"), "{empty:?}");
    }
    Ok(())
}

#[tokio::test]
async fn preflight_compares_users_and_roles() -> Result<()> {
    let link = link(with_auth()).await?;
    let _daemon = link.daemon(&SHOP)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let steps = [
        ("user add shop:secret", "a user exists only on the primary: shop"),
        ("user grant-role shop shop", "a user lacks a role on the standby: shop"),
        ("role grant-permission shop readwrite --prefix=true /shop/", "a role lacks a permission on the standby: shop"),
    ];
    for cluster in [&link.primary, &link.standby] {
        cluster.etcdctl(&["role", "add", "shop"]).await?;
    }
    for (command, warning) in steps {
        let command: Vec<&str> = command.split(' ').collect();
        link.primary.etcdctl(&command).await?;
        let output = link.run("preflight", &SHOP).await?;
        ensure!(output.code == Some(1) && output.contains_text(warning), "{output:?}");
        link.standby.etcdctl(&command).await?;
    }
    let output = link.run("preflight", &[&SHOP[..], &["--verbose"]].concat()).await?;
    ensure!(output.contains_text("the standby has the primary's users and roles"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn preflight_and_revisions_commands_warn_that_client_watches_would_miss_changes() -> Result<()> {
    let link = link(ClusterOptions::default()).await?;
    let _daemon = link.daemon(&SHOP)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    for command in ["preflight", "revisions"] {
        let output = link.run(command, &SHOP).await?;
        ensure!(output.code == Some(1) && output.contains_text("neither changes nor an error"), "{output:?}");
        ensure!(!output.contains_text("kubectl") && !output.contains_text("kube-apiserver"), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn only_writes_below_the_prefixes_block_a_switchover() -> Result<()> {
    let (link, folder) = (link(ClusterOptions::default()).await?, tempfile::tempdir()?);
    let scope = [&SHOP[..], &["--plain-prefix=/cart/", "--rule=exclude key=/shop/sessions/*"]].concat();
    let _daemon = link.daemon(&scope)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let write = |key: &'static str| {
        Writer::start(
            link.primary.client(),
            WriterOptions { per_second: 5.0, delete_percent: 0, ..WriterOptions::new(vec![key.into()]) },
        )
    };
    let journal = format!("--journal-folder={}", folder.path().display());
    let flags = [&scope[..], &["--yes", "--stop-writers-command=true", &journal]].concat();

    let (_between, filtered) = (write("/other/key"), write("/shop/sessions/one"));
    let output = link.run("switchover", &[&flags[..], &["--writers-timeout=10s"]].concat()).await?;
    ensure!(output.code == Some(1) && output.contains_text("/shop/sessions/one was written"), "{output:?}");
    // The primary stays demoted, because the run is still open and may be resumed.
    ensure!(link.primary.get(&link.keys.role).await?.is_some_and(|kv| kv.value.starts_with(b"demoted")));
    link.run("journal", &["--abandon", &journal]).await?;
    ensure!(link.primary.get(&link.keys.role).await?.is_none());

    filtered.stop().await?;
    let output = link.run("switchover", &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn documented_etcd_permissions_work_with_any_prefix() -> Result<()> {
    let (link, folder) = (link(with_auth()).await?, tempfile::tempdir()?);
    link.primary.put("vec/a", "1").await?;
    let mut flags = vec!["--prefix=none".to_owned()];
    for (cluster, side, block, roles) in [
        (&link.primary, Side::Primary, "grants-primary", &["etcd-sync-reader", "etcd-sync-demoter"][..]),
        (&link.standby, Side::Standby, "grants-standby", &["etcd-sync-writer"]),
    ] {
        flags.extend(crate::security::user(cluster, side, block, roles, "vec/", folder.path()).await?);
    }
    let with = |command: &[&str]| [command.iter().map(|&arg| arg.to_owned()).collect(), flags.clone()].concat();
    let daemon = Daemon::start(&with(&["--plain-prefix=vec/"]), &[])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    link.primary.put("vec/b", "2").await?;
    await_value(&link.standby, b"vec/b", Some("2")).await?;
    link.standby.delete("vec/a").await?;
    await_value(&link.standby, b"vec/a", Some("1")).await?;

    let denied = run_command(&with(&["plan", "--plain-prefix=/shop/"])).await?;
    ensure!(denied.code == Some(2) && denied.contains_text("of the prefix /shop/"), "{denied:?}");
    let journal = format!("--journal-folder={}", folder.path().display());
    let output =
        run_command(&with(&["switchover", "--plain-prefix=vec/", "--yes", "--stop-writers-command=true", &journal]))
            .await?;
    ensure!(output.is_complete() && output.contains_text("lacks the root role"), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn guide_commands_fail_over_and_switch_back() -> Result<()> {
    let (shell, link) = (docs::Shell::start(&[])?, link(ClusterOptions::default()).await?);
    let page = docs::page("plain-etcd.md");
    let is_step = |line: &&str| line.strip_prefix("**").is_some_and(|rest| rest.starts_with(char::is_numeric));
    ensure!((1..=8).contains(&std::fs::read_to_string(&page)?.lines().filter(is_step).count()));
    let (primary, standby) = (link.primary.endpoint(0), link.standby.endpoint(0));
    // The manual's commands must work with the default waiting time.
    shell.run(&format!("PRIMARY={primary} STANDBY={standby}; unset ETCD_SYNC_SILENT_FOR")).await?;
    let run = async |block: &str| {
        let [command] = docs::commands(&page, block)?;
        shell.run(&format!("{{ {command}\n}} </dev/null >out 2>err; code=$?; cat out err; [ $code = 0 ]")).await
    };

    shell.run_block(&page, "plan").await?;
    for program in ["run", "monitor"] {
        let [command] = docs::commands(&page, program)?;
        shell.run(&format!("{command} 2>{program}.log &")).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_verdict(&link.standby, &link).await?;
    ensure!(shell.run_block(&page, "check").await?.contains("Everything passed"));

    link.primary.kill_all()?;
    ensure_short_failover(&run("failover").await?, &link.standby.endpoint(0))?;
    link.standby.put("/shop/price", "2").await?;
    link.primary.restart_all().await?;
    link.primary.put("/shop/stray", "1").await?;
    run("rejoin").await?;
    link.standby.put("/shop/order", "1").await?;
    await_value(&link.primary, b"/shop/order", Some("1")).await?;
    await_verdict(&link.primary, &link).await?;

    let printed = run("switch").await?;
    ensure!(printed.contains("nothing was lost") && printed.contains(&format!("Primary: {standby}")), "{printed}");
    link.primary.put("/shop/order", "2").await?;
    run("rejoin-again").await?;
    link.primary.put("/shop/last", "1").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    for (cluster, role) in [(&link.primary, "primary"), (&link.standby, "standby")] {
        ensure!(cluster.get(&link.keys.role).await?.is_some_and(|kv| kv.value == role));
        let data = cluster.etcdctl(&["get", "--prefix", "/shop/"]).await?;
        ensure!(data.lines().eq(["/shop/last", "1", "/shop/order", "2", "/shop/price", "2"]), "{role}: {data}");
    }
    Ok(())
}

#[tokio::test]
async fn all_keys_replication_pauses_when_kubernetes_data_appears() -> Result<()> {
    let link = link(ClusterOptions::default()).await?;
    let daemon = link.daemon(&["--all-keys"])?;
    await_value(&link.standby, b"/shop/price", Some("1")).await?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.standby.put("compact_rev_key", "7").await?;
    await_ready(&daemon, 503, "the standby's etcd holds Kubernetes data", WAIT_TIMEOUT).await
}
