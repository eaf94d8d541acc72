//! With `-o json`, every command prints exactly one document, however it ends. The commands come from the program's
//! help, so a new one is tested too.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::{Output, run_command};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::ports;
use futures_util::stream::{StreamExt, TryStreamExt, iter};
use serde_json::Value;

/// The public commands that have no result.
const EXEMPT: [&str; 2] = ["run", "completion"];

const COMMANDS_AT_ONCE: usize = 8;

/// A command with the arguments that it requires.
struct Command {
    name: String,
    args: Vec<String>,
    has_dry_run: bool,
}

/// The exit code and the document of each command.
struct Results(BTreeMap<String, (i32, Value)>);

/// All commands, and the files that they use.
struct Commands {
    all: Vec<Command>,
    folder: tempfile::TempDir,
}

impl Commands {
    async fn from_help() -> Result<Commands> {
        let folder = tempfile::tempdir()?;
        let closed = format!("127.0.0.1:{}", ports::free(1)?[0]);
        let mut all = Vec::new();
        let mut names = vec![String::new()];
        while let Some(name) = names.pop() {
            let mut args: Vec<String> = name.split_whitespace().map(str::to_owned).collect();
            let help = run_command(&[&args[..], &["--help".to_owned()]].concat()).await?.stdout;
            let inner = subcommands(&help);
            if inner.is_empty() && !EXEMPT.contains(&name.as_str()) {
                args.extend(required_args(&name, &closed, &folder.path().display().to_string()));
                all.push(Command { name: name.clone(), args, has_dry_run: help.contains("\n  --dry-run ") });
            }
            names.extend(inner.iter().map(|inner| format!("{name} {inner}").trim_start().to_owned()));
        }
        for expected in ["failover", "activate", "dns verify", "rewind restore"] {
            ensure!(all.iter().any(|command| command.name == expected), "the help does not list {expected}");
        }
        Ok(Commands { all, folder })
    }

    async fn run(&self, flags: &[String]) -> Result<Results> {
        run_each(self.all.iter(), flags).await
    }

    async fn dry_run(&self, flags: &[String]) -> Result<Results> {
        run_each(self.all.iter().filter(|command| command.has_dry_run), &[flags, &["--dry-run".to_owned()]].concat())
            .await
    }
}

/// Reads the names below the headings of a help text that list commands.
fn subcommands(help: &str) -> Vec<&str> {
    let is_list = |heading: &str| heading.ends_with(':') && heading.to_lowercase().contains("commands");
    let sections = help.split("\n\n").filter_map(|section| section.split_once('\n'));
    let rows = sections.filter(|(heading, _)| is_list(heading)).flat_map(|(_, rows)| rows.lines());
    rows.filter(|row| !row.starts_with("   ")).filter_map(|row| row.split_whitespace().next()).collect()
}

/// Also keeps the commands away from this machine's name servers and kubeconfig. Nothing listens at `closed`.
fn required_args(name: &str, closed: &str, folder: &str) -> Vec<String> {
    let args = match name {
        "config" => format!("--standby-kubeconfig={folder}/absent --folder={folder}"),
        "dns verify" | "dns switch" => format!(
            "--domain=a.example.com --dns-address=10.1.0.10 --dns-zone=example.com --dns-authoritative={closed} \
             --dns-resolver={closed} --dns-verify-timeout=0"
        ),
        "restore" => "--saved".to_owned(),
        "unlink" => "default".to_owned(),
        _ => String::new(),
    };
    args.split_whitespace().map(str::to_owned).collect()
}

async fn run_each(commands: impl Iterator<Item = &Command>, flags: &[String]) -> Result<Results> {
    let run = async |command: &Command| {
        let output = run_command(&[&command.args[..], flags, &["-o".to_owned(), "json".to_owned()]].concat()).await?;
        let result = parse(&output).with_context(|| format!("{} {flags:?}: {output:?}", command.name))?;
        anyhow::Ok((command.name.clone(), result))
    };
    Ok(Results(iter(commands).map(run).buffer_unordered(COMMANDS_AT_ONCE).try_collect().await?))
}

/// Checks that stdout is one document, and that it agrees with the exit code.
fn parse(output: &Output) -> Result<(i32, Value)> {
    let document: Value = serde_json::from_str(&output.stdout).context("stdout is not one JSON document")?;
    ensure!(document.is_object(), "the document is not an object");
    let code = output.code.context("a signal ended the command")?;
    ensure!(document["refused"].is_null() || code == 1, "a refusal must exit with 1");
    ensure!(document["error"].is_null() || code == 2, "an error must exit with 2");
    Ok((code, document))
}

impl Results {
    /// Checks that each command has exited with `code`, and has set the field.
    fn assert(&self, names: &[&str], code: i32, field: &str) -> Result<()> {
        for name in names {
            let (found, document) = self.0.get(*name).with_context(|| format!("{name} did not run"))?;
            ensure!(*found == code && !document[field].is_null(), "{name}: no {field}, or code {found}: {document:#}");
        }
        Ok(())
    }

    fn names_except(&self, exceptions: &[&str]) -> Vec<&str> {
        self.0.keys().map(String::as_str).filter(|name| !exceptions.contains(name)).collect()
    }
}

#[tokio::test]
async fn every_command_prints_one_document_if_it_fails() -> Result<()> {
    let commands = Commands::from_help().await?;
    let file = commands.folder.path().join("config.yaml");
    std::fs::write(&file, "link: [")?;
    let config = format!("--config={}", file.display());
    let invalid = commands.run(std::slice::from_ref(&config)).await?;
    invalid.assert(&invalid.names_except(&[]), 2, "error")?;

    // The invalid file itself requests JSON.
    std::fs::write(&file, "no-such-key: 1\noutput: json\n")?;
    let (_, document) = parse(&run_command(&["check".to_owned(), config]).await?)?;
    ensure!(document["error"].as_str().is_some_and(|error| error.contains("no-such-key")), "{document}");
    let usage = run_command(&["status", "-o", "json", "--no-such-flag"].map(str::to_owned)).await?;
    ensure!(usage.code == Some(2) && usage.stdout.is_empty(), "{usage:?}");

    let endpoints = [
        format!("--primary-endpoints=127.0.0.1:{}", ports::free(1)?[0]),
        format!("--standby-endpoints=127.0.0.1:{}", ports::free(1)?[0]),
    ];
    let unreachable = commands.run(&endpoints).await?;
    // These commands report a server that does not answer as a finding.
    let names = unreachable.names_except(&["preflight", "drill", "dns verify", "dns switch", "rejoin"]);
    unreachable.assert(&names, 2, "error")?;
    ensure!(unreachable.0.values().all(|(code, _)| *code != 0), "{:#?}", unreachable.0);
    Ok(())
}

#[tokio::test]
async fn every_command_prints_one_document_before_and_after_a_failover() -> Result<()> {
    let commands = Commands::from_help().await?;
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in config_keys(3) {
        link.primary.put(&key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    let flags = link.flags(&[]);

    let healthy = commands.run(&flags).await?;
    healthy.assert(&["failover", "switchover", "undo", "discard", "unlink", "rewind restore"], 1, "refused")?;
    healthy.assert(&["journal"], 0, "runs")?;
    healthy.assert(&["prune", "restore"], 0, "plan")?;

    daemon.kill()?;
    link.expire_leader().await?;
    link.primary.kill_all()?;
    let undo = link.run("undo", &["--follow-roles", "-o", "json"]).await?;
    ensure!(parse(&undo)?.1["refused"].is_string(), "{undo:?}");
    let failover = link.run("failover", &["--accept-unchecked", "--yes", "-o", "json"]).await?;
    ensure!(failover.is_complete() && parse(&failover)?.1["run"]["state"] == "completed", "{failover:?}");

    // A cluster that cannot be read is not reported as empty.
    let restore = link.run("restore", &["--saved", "-o", "json"]).await?;
    ensure!(parse(&restore)?.1["error"].is_string(), "{restore:?}");
    let journal = link.run("journal", &["--follow-roles", "-o", "json"]).await?;
    ensure!(parse(&journal)?.1["otherClusterError"].is_string(), "{journal:?}");
    let activate = link.run("activate", &["-o", "json"]).await?;
    ensure!(parse(&activate)?.1["activated"] == 0, "{activate:?}");
    link.primary.restart_all().await?;

    commands.dry_run(&flags).await?.assert(&["rejoin", "undo"], 0, "plan")?;
    // Without --yes, nothing is confirmed.
    let results = commands.run(&flags).await?;
    // Nothing waits, so the old primary is no reason to leave the workloads alone.
    results.assert(&["activate"], 0, "activated")?;
    results.assert(&["undo", "rejoin", "failover", "repair", "unlink"], 1, "refused")
}
