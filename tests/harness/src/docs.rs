//! Runs the manual's shell blocks. `<!-- run: NAME -->` before a block gives it a name.

mod shell;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};

pub use self::shell::Shell;
use crate::daemon::clean_command;
use crate::etcd::Cluster;
use crate::tools::EtcdVersion;

pub fn page(name: &str) -> PathBuf {
    repository().join("docs").join(name)
}

pub fn readme() -> PathBuf {
    repository().join("README.md")
}

pub fn runbook() -> PathBuf {
    page("runbook.md")
}

/// Returns the commands of a block. Fails unless there are exactly `N`, so that a test cannot miss a new one.
pub fn commands<const N: usize>(page: &Path, name: &str) -> Result<[String; N]> {
    split_commands(&block(page, name)?).try_into().map_err(|found| anyhow!("{name} must have {N} commands: {found:?}"))
}

/// Returns the arguments that follow `program` in a command without quotes. A comment or a redirection ends them.
pub fn arguments<'a>(command: &'a str, program: &str) -> Result<Vec<&'a str>> {
    let (_, rest) = command.split_once(&format!("{program} ")).with_context(|| format!("no {program} in {command}"))?;
    Ok(rest.split_whitespace().take_while(|word| !matches!(*word, "#" | ">")).collect())
}

/// Runs a block with bash, with etcdctl pointing at `cluster`. Returns stdout and stderr.
pub async fn run_block(page: &Path, name: &str, cluster: &Cluster, environment: &[(&str, &str)]) -> Result<String> {
    let block = block(page, name)?;
    let etcdctl = EtcdVersion::V3_6.program("etcdctl")?;
    let folder = etcdctl.parent().context("etcdctl has no directory")?.to_owned();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(std::iter::once(folder).chain(std::env::split_paths(&path)))?;
    let mut shell = tokio::process::Command::from(clean_command(Path::new("bash"), &[]));
    // The manual's commands must work with the default waiting time.
    shell.env_remove("ETCD_SYNC_SILENT_FOR");
    shell.args(["-euo", "pipefail", "-c", &block]).env("PATH", path).env("ETCDCTL_ENDPOINTS", cluster.endpoint(0));
    shell.envs(environment.iter().copied()).kill_on_drop(true);
    let output = shell.output().await?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} of {}: {text}", page.display());
    Ok(text)
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn block(page: &Path, name: &str) -> Result<String> {
    let text = std::fs::read_to_string(page)?;
    let marker = format!("<!-- run: {name} -->\n```sh\n");
    let (_, rest) = text.split_once(&marker).with_context(|| format!("{} has no block {name}", page.display()))?;
    Ok(rest.split_once("```").context("the block is not closed")?.0.to_owned())
}

/// Splits a block into lines, but keeps continuation lines and here-documents with their command.
fn split_commands(block: &str) -> Vec<String> {
    let mut commands = Vec::new();
    let mut lines = block.lines();
    while let Some(first) = lines.find(|line| !line.is_empty() && !line.starts_with('#')) {
        let delimiter = first.split_once("<<").and_then(|(_, rest)| rest.trim_start_matches('\'').split('\'').next());
        let mut command = first.to_owned();
        let mut last = first;
        while delimiter.map_or(last.ends_with('\\'), |delimiter| last != delimiter)
            && let Some(line) = lines.next()
        {
            command = command + "\n" + line;
            last = line;
        }
        commands.push(command);
    }
    commands
}
