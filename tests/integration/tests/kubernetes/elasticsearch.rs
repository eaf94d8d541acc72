//! Elasticsearch is restarted last, after user-facing services and after the operator's command.

use anyhow::{Result, ensure};
use etcd_sync_core::link::state::ROLE_PRIMARY;
use etcd_sync_harness::compare::await_true;

use crate::fixture::{COMMAND_TIMEOUT, DOMAIN, Fixture, Sites};
use crate::restart::{ES, await_ready, deletions, ready, workload};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_restarts_elasticsearch_last_after_the_hook_command() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = failover(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn failover(fixture: &Fixture) -> Result<()> {
    let sites = fixture.sites();
    let Sites { a, b, .. } = sites;
    b.plane.api().create(&workload("StatefulSet", "es", ("service_name", "cpaas-elasticsearch"), 2)).await?;
    let daemon = sites.sync(a, b).await?;
    fixture.pair.caught_up().await?;
    let before = await_ready(b.plane.api(), ES, 2).await?;
    a.plane.kill_controllers()?;
    a.plane.kill_apiserver()?;
    a.etcd.kill_all()?;
    drop(daemon);

    let (asked, go) = (sites.folder.join("asked"), sites.folder.join("go"));
    let command = format!(
        "--before-elasticsearch-command=echo $ETCD_SYNC_RUN >> {}; until [ -e {} ]; do sleep 0.05; done; exit 7",
        asked.display(),
        go.display()
    );
    let flags = ["--yes", "--accept-unchecked", &command];
    let (output, seen) = tokio::join!(sites.command("failover", a, b, &flags), async {
        await_true("the command is run", COMMAND_TIMEOUT, || async { Ok(asked.exists()) }).await?;
        let link = &fixture.pair.link;
        let role = link.standby.get(&link.keys.role).await?;
        ensure!(role.is_some_and(|role| role.value == ROLE_PRIMARY), "promoted later");
        ensure!(sites.bind.lookup(DOMAIN).await == [b.address], "the domain is switched later");
        ensure!(ready(b.plane.api(), ES).await? == before && deletions(b.plane)? == 0, "restarted before the command");
        std::fs::write(&go, "").map_err(Into::into)
    });
    let output = output?;
    seen?;
    println!("{}", output.stdout);
    // The command fails, but the pods are still restarted.
    ensure!(output.code == Some(3), "{output:?}");
    let printed = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in [
        "failed (exit status: 7); see its output above. Run it again when Elasticsearch is ready; 3 pods restarted \
         and ready",
        "NOW: `echo …`",
    ] {
        ensure!(printed.contains(part), "no {part:?} in {}", output.stdout);
    }
    let journal = sites.command("journal", a, b, &["-o", "json"]).await?;
    ensure!(journal.stdout.contains(r#""command": "`echo …`"#), "the plan lacks the command: {journal:?}");
    ensure!(!printed.contains("ensure-asm-template.sh"), "{}", output.stdout);
    ensure!(await_ready(b.plane.api(), ES, 2).await?.is_disjoint(&before), "{}", output.stdout);
    ensure!(std::fs::read_to_string(&asked)?.lines().count() == 1, "the command was run twice");
    Ok(())
}
