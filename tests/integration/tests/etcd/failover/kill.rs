//! The command is killed at every step, and called again.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_model::journal::Command::{self as Procedure, Failover, Switchover};
use etcd_sync_model::journal::{State, StepStatus};

use super::kill_point::{KillPoint, KillableSwitch};
use super::*;

#[tokio::test]
#[ignore = "runs in make soak"]
async fn a_switchover_killed_at_every_step_completes_and_does_nothing_twice() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    killed_at_every_step(Switchover, &link).await?;
    ensure!(link.difference().await?.is_empty(), "{}", link.difference().await?);
    Ok(())
}

#[tokio::test]
async fn a_failover_killed_at_every_step_completes_and_does_nothing_twice() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    link.primary.kill_all()?;
    // Kill the synchronizer, so that attempts do not wait to see whether it still reaches the primary.
    kill_leader(&link, &daemon).await?;
    killed_at_every_step(Failover, &link).await
}

/// The command is killed between the promotion and its journal entry. The old primary still accepts writes.
#[tokio::test]
async fn promotion_missing_from_journal_is_recognized() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let args = command(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]);
    let mut switch = KillableSwitch::new(&link, args).await?;
    ensure!(switch.kill_at(Step::Promote, KillPoint::Unrecorded).await?, "the journal has the promotion");
    ensure!(role(&link.standby, &link).await? == "primary", "the kill preceded the promotion");
    link.primary.put("/registry/configmaps/team-a/settings-0000", "written to the old primary").await?;
    let output = switch.finish().await?;
    ensure!(output.is_complete(), "{output:?}");
    // The old primary acknowledged a write, so the report must not claim zero loss.
    let words = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        words.contains("accepted writes after the comparison") && !words.contains("nothing was lost"),
        "{output:?}"
    );
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{runs:?}");
    Ok(())
}

/// Kills and resumes the command at each point of each step.
async fn killed_at_every_step(procedure: Procedure, link: &Link) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let key = Key::new("failover-key")?;
    key.write(&folder.path().join("key"))?;
    let zone = Zone::Primary {
        name: "example.test".into(),
        records: "global 1 IN A 10.0.0.1\n".into(),
        update: Some(key.name.clone()),
    };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let stopped = folder.path().join("stopped");
    let procedure_flag = match procedure {
        Switchover => format!("--stop-writers-command=echo stopped >> {}", stopped.display()),
        _ => "--accept-unchecked".to_owned(),
    };
    let flags = [
        "--yes".to_owned(),
        procedure_flag,
        "--domain=global.example.test".to_owned(),
        "--dns-address=10.0.0.2".to_owned(),
        "--dns-from=10.0.0.1".to_owned(),
        "--dns-ttl=1".to_owned(),
        "--dns-zone=example.test".to_owned(),
        format!("--dns-server={}", bind.address()),
        format!("--dns-resolver={}", bind.address()),
        format!("--dns-tsig-key-file={}", folder.path().join("key").display()),
    ];
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let args = command(link, procedure.name(), folder.path(), &flags);
    let mut switch = KillableSwitch::new(link, args).await?;
    let mut hit = BTreeSet::new();
    for &step in procedure.steps() {
        for point in KillPoint::ALL {
            if switch.kill_at(step, point).await? {
                hit.insert(step);
            }
        }
    }
    // If the last step's outcome has completed the run, another one is refused.
    let output = switch.finish().await?;
    ensure!(output.is_complete() || output.stderr.contains("already the primary"), "{output:?}");
    let runs = journal(link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{output:?}\n{runs:?}");
    let attempts = runs[0].attempts.len();
    let taken = runs[0].plan.iter().map(|planned| planned.step);
    let taken = taken.filter(|step| runs[0].status(*step) != Some(StepStatus::Skipped));
    let uninterrupted: Vec<Step> = taken.filter(|step| !hit.contains(step)).collect();
    ensure!(uninterrupted.is_empty(), "never interrupted: {uninterrupted:?}");
    ensure!(role(&link.standby, link).await? == "primary");

    let promotions = link.standby_history(1).await?;
    let promotions = promotions
        .iter()
        .filter(|event| matches!(event, Event::Put(kv) if kv.key == link.keys.role && kv.value == "primary"));
    ensure!(promotions.count() == 1, "it was promoted more than once");
    ensure!(
        bind.count_lines("adding an RR at 'global.example.test'") == 1,
        "the name was not changed once:\n{}",
        bind.tail()
    );
    ensure!(bind.lookup("global.example.test").await == [Ipv4Addr::new(10, 0, 0, 2)]);
    // Every attempt before the promotion stops the writers, because they may have been restarted.
    if procedure == Switchover {
        let stopped = std::fs::read_to_string(&stopped)?.lines().count();
        ensure!((1..=attempts).contains(&stopped), "the writers were stopped {stopped} times in {attempts} attempts");
    }
    let outcomes = step_outcomes(&runs[0]);
    ensure!(outcomes.contains(&"promote: done".to_owned()), "{outcomes:?}");
    let shown = run(link, "journal", folder.path(), &[&runs[0].id]).await?.stdout;
    ensure!(shown.matches("resumed").count() == attempts - 1, "the journal does not list every call:\n{shown}");
    ensure!(shown.contains("interrupted"), "{shown}");
    assert_fits(&shown)?;
    Ok(())
}

#[tokio::test]
async fn key_that_ends_with_its_lease_after_the_comparison_is_no_write() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let lease = crate::plain::leases::put_leased(&link.primary, "/registry/configmaps/team-a/leased", 600).await?;
    let folder = tempfile::tempdir()?;
    let args = command(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]);
    let mut switch = KillableSwitch::new(&link, args).await?;
    let revoke = async { link.primary.etcdctl(&["lease", "revoke", &lease]).await.map(drop) };
    let output = switch.run_with_action_at(Step::Promote, revoke).await?;
    ensure!(output.is_complete() && !output.contains_text("after the comparison"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn switchover_that_fails_to_promote_leaves_the_primary_without_guards() -> Result<()> {
    let [_, binding] = etcd_sync_core::link::pod_block::keys("/registry/");
    let (link, daemon) = start_caught_up_link().await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.put("/registry/namespaces/kube-system", r#"{"kind": "Namespace", "metadata": {}}"#).await?;
    }
    let folder = tempfile::tempdir()?;
    let flags = ["--yes", "--stop-writers-command=true", "--accept=revisions"];
    let mut switch = KillableSwitch::new(&link, command(&link, "switchover", folder.path(), &flags)).await?;
    // This deletion makes the promotion fail.
    let damage = async {
        kill_leader(&link, &daemon).await?;
        link.standby.delete(&config_keys(1)[0]).await.map(drop)
    };
    let output = switch.run_with_action_at(Step::Promote, damage).await?;
    ensure!(output.code == Some(1) && link.primary.get(&binding).await?.is_none(), "{output:?}");

    let abandoned = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(abandoned.code == Some(0) && link.primary.get(&binding).await?.is_none(), "{abandoned:?}");
    Ok(())
}
