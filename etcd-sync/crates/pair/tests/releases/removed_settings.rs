//! Pairs that were begun with a setting which no longer exists.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::scope::{Scope, ScopeConfig, profile};
use etcd_sync_harness::daemon::{run_command, run_command_with};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;

use crate::SEVENTH;
use crate::build::{Build, reversed};
use crate::guarded_scenario::FORCED;
use crate::recording::text;
use crate::scenario::{SYNCHRONIZED, UNREPLICATED, object};

/// The replacements that the changelog gives. Release 0.7.0 computed the fingerprints from the flags in the comments.
#[test]
fn replacements_have_the_fingerprints_of_the_removed_flags() -> Result<()> {
    let fingerprint = |rules: &[&str], profiles: &str| {
        let rules = rules.iter().map(|rule| rule.to_string()).collect();
        let config = ScopeConfig { rules, profiles: profile::parse(profiles)?, ..ScopeConfig::default() };
        anyhow::Ok(Scope::new(&config)?.fingerprint())
    };
    // --include-key /registry/secrets/default/a --exclude-key /registry/secrets/apps/b --rule 'exclude jobs.batch'
    let rules =
        ["exclude key=/registry/secrets/apps/b", "include key=/registry/secrets/default/a", "exclude jobs.batch"];
    assert_eq!(fingerprint(&rules, "[]")?, "b6d5a7c3ef9aeee4");
    // --cluster-local-add 'example.com/widgets/**'
    assert_eq!(fingerprint(&[], "- {keys: ['example.com/widgets/**'], class: local}")?, "df728006c6bcc121");
    // --cluster-local-remove 'minions/**'
    assert_eq!(fingerprint(&[], "- {resources: [nodes], class: inert}")?, "818d142ad7287543");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_setting_stops_every_copy_but_no_failover() -> Result<()> {
    const VARIABLE: &str = "ETCD_SYNC_EXCLUDE_KEY";
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(SYNCHRONIZED[0], "excluded").await?;
    let run = async |command: &str, flags: &[&str]| {
        let args = [vec![command.to_owned()], link.flags(flags)].concat();
        run_command_with(&args, &[(VARIABLE, SYNCHRONIZED[0])], WAIT_TIMEOUT).await
    };
    for (command, flags) in [("run", &["--listen=127.0.0.1:0"]), ("rejoin", &["--yes"]), ("repair", &["--yes"])] {
        let refused = run(command, flags).await?;
        ensure!(refused.code == Some(2) && refused.stderr.contains(VARIABLE), "{command}: {refused:?}");
    }
    ensure!(link.standby.revision().await? == 1, "the standby was written");

    let service = [("ETCD_SYNC_MONITOR_SERVICE_HOST", "192.0.2.1"), ("ETCD_SYNC_MONITOR_PORT_80_TCP", "tcp://a:80")];
    let daemon = etcd_sync_harness::daemon::Daemon::start(&link.flags(&[]), &[service[0], service[1], (VARIABLE, "")])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("config.yaml");
    std::fs::write(&file, format!("state-format: 6\njournal-folder: {}\n", folder.path().display()))?;
    let config = format!("--config={}", file.display());
    let refused = link.run("run", &["--listen=127.0.0.1:0", &config]).await?;
    ensure!(refused.code == Some(2) && refused.stderr.contains("unknown key 'state-format'"), "{refused:?}");
    let failover = run("failover", &[FORCED, &[&config]].concat()).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    for name in [VARIABLE, "state-format"] {
        let is_warning = |line: &str| line.starts_with("warning: ") && line.contains(name);
        ensure!(failover.stderr.lines().any(is_warning), "{name}: {failover:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pair_whose_scope_settings_are_lost_rewinds_and_rejoins() -> Result<()> {
    rewind_and_rejoin(&Build::current()?, &["--rule=exclude secrets"]).await
}

/// No current setting has the fingerprint of these flags.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn pair_that_began_with_removed_flags_rewinds_and_rejoins() -> Result<()> {
    let flags = ["--exclude-key=/registry/roles/apps/a *", "--cluster-local-remove=*/clusternet-system*/**"];
    rewind_and_rejoin(&Build::of_release(SEVENTH)?, &flags).await
}

/// Each command refuses, and works after its advice is followed.
async fn rewind_and_rejoin(first: &Build, flags: &[&str]) -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let key = SYNCHRONIZED[0];
    link.primary.put("/registry/namespaces/apps", object("Namespace", "apps", "")).await?;
    link.primary.put(key, object("ConfigMap", key, "first")).await?;
    let daemon = first.start_caught_up_daemon(&link, flags).await?;
    daemon.wait_line("the undo log records", WAIT_TIMEOUT).await?;
    let to = format!("--to=revision:{}", link.primary.revision().await?);
    link.primary.delete(key).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let backup = |name: &str| format!("--backup={}/{name}.jsonl", folder.path().display());
    let follow_advice = async |link: &Link, command: &[&str], flags: &[&str]| {
        let args = [Vec::from_iter(command.iter().map(|word| word.to_string())), link.flags(flags)].concat();
        let refused = run_command(&args).await?;
        ensure!(refused.code == Some(1) && refused.contains_text("--accept-other-scope"), "{refused:?}");
        let output = run_command(&[args, vec!["--accept-other-scope".to_owned()]].concat()).await?;
        ensure!(output.is_complete(), "{output:?}");
        Ok(())
    };
    follow_advice(&link, &["rewind", "restore"], &["--yes", &to, "--namespace=apps"]).await.context("rewind")?;
    ensure!(link.primary.get(key).await?.is_some());

    link.primary.put(UNREPLICATED, object("ConfigMap", UNREPLICATED, "lost")).await?;
    link.primary.kill_all()?;
    let flags = ["--yes", "--accept-unchecked", &to, &journal, &backup("newer")];
    follow_advice(&link, &["failover"], &flags).await.context("failover")?;
    ensure!(text(&link.standby, key).await? == Some(object("ConfigMap", key, "first")));

    link.primary.restart_all().await?;
    let link = reversed(link);
    follow_advice(&link, &["rejoin"], &["--yes", &journal, &backup("lost")]).await.context("rejoin")?;
    ensure!(std::fs::read_to_string(folder.path().join("lost.jsonl"))?.contains(UNREPLICATED));
    link.await_equal(WAIT_TIMEOUT).await
}
