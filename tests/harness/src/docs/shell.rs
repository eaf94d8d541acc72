//! An operator's shell session, for running the manual's commands as they are printed.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::sync::Mutex;

use super::{block, repository, split_commands};
use crate::compare::await_until;
use crate::exact::WAIT_TIMEOUT;
use crate::process::GO_SAVE_CPU;
use crate::terminal::Terminal;
use crate::{isolation, tools};

/// The session script. It isolates the directories that the manual writes to, and runs the file `.command` for each
/// input line.
const SESSION: &str = r#"
set -eo pipefail
cd
mkdir -p .etc/cron.d .etc/kubernetes/manifests .bin
for file in hosts resolv.conf nsswitch.conf passwd group ssl/certs/ca-certificates.crt; do
  [ ! -e /etc/$file ] || install -D -m 0644 /etc/$file .etc/$file
done
[ ! -d /etc/alternatives ] || cp -r /etc/alternatives .etc
mount -n --bind .bin /usr/local/bin
mount -n --bind .etc /etc
set +e
unset ETCD_SYNC_CONFIG
while read -r; do . ~/.command; echo "[exit code $?]"; done
"#;

/// Bash on a terminal, with a private home directory, `/etc` and `/usr/local/bin`. Every confirmation prompt is accepted.
///
/// Background jobs end with the test's PID namespace.
#[derive(Debug)]
pub struct Shell {
    terminal: Mutex<Terminal>,
    home: TempDir,
}

impl Shell {
    /// Starts a session. Its `PATH` has the programs under test and the `other_programs`.
    pub fn start(other_programs: &[PathBuf]) -> Result<Shell> {
        isolation::require("mounts and the manual's example addresses")?;
        let home = tempfile::tempdir()?;
        for name in ["charts", "scripts"] {
            symlink(repository().join(name), home.path().join(name))?;
        }
        let mut path = "/usr/local/bin".to_owned();
        for program in other_programs.iter().chain([&tools::etcd_sync()?]) {
            path += &format!(":{}", program.parent().context("the program has no directory")?.display());
        }
        path += ":/usr/sbin:/usr/bin:/sbin:/bin";
        let directory = home.path().display().to_string();
        let mut environment = vec![("PATH", path.as_str()), ("HOME", directory.as_str())];
        environment.extend(GO_SAVE_CPU);
        let args = ["--mount", "--propagation=private", "bash", "-c", SESSION].map(str::to_owned);
        let terminal = Mutex::new(Terminal::start_program(Path::new("unshare"), &args, &environment)?);
        Ok(Shell { terminal, home })
    }

    /// The home directory, which is also the working directory.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Runs a command that must succeed, and returns its output.
    pub async fn run(&self, command: &str) -> Result<String> {
        self.run_expecting(command, &[0]).await
    }

    /// Runs a command that must exit with one of `codes`, and returns its output.
    pub async fn run_expecting(&self, command: &str, codes: &[u8]) -> Result<String> {
        let (code, output) = self.execute(command).await?;
        ensure!(codes.contains(&code), "{command}: exit code {code}, expected one of {codes:?}:\n{output}");
        Ok(output)
    }

    /// Repeats a command until its output contains `text`.
    pub async fn run_until(&self, command: &str, text: &str) -> Result<()> {
        await_until(&format!("`{command}` prints {text:?}"), WAIT_TIMEOUT, || async {
            let (_, output) = self.execute(command).await?;
            Ok((!output.contains(text)).then_some(output))
        })
        .await
    }

    /// Runs a block whose commands must all succeed, and returns their output.
    pub async fn run_block(&self, page: &Path, name: &str) -> Result<String> {
        let mut output = String::new();
        for command in split_commands(&block(page, name)?) {
            output += &self.run(&command).await?;
        }
        Ok(output)
    }

    /// Runs a command, and returns its exit code and output.
    pub async fn execute(&self, command: &str) -> Result<(u8, String)> {
        let mut terminal = self.terminal.lock().await;
        fs::write(self.home().join(".command"), format!("{command}\n"))?;
        let start = terminal.shown().len();
        let deadline = Instant::now() + WAIT_TIMEOUT * 2;
        let mut answered = start;
        terminal.type_line("")?;
        loop {
            let screen = terminal.shown();
            if let Some((output, rest)) = screen[start..].split_once("[exit code ")
                && let Some((code, _)) = rest.split_once(']')
            {
                return Ok((code.parse()?, output.replace('\r', "").trim_start().to_owned()));
            }
            if let Some(confirmation) = requested_confirmation(&screen[answered..]) {
                terminal.type_line(confirmation)?;
                answered = screen.len();
            }
            ensure!(!terminal.has_ended()? && Instant::now() < deadline, "{command} did not finish:\n{screen}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Extracts the input from a prompt such as `Type undo to continue: ` or `Type the number of keys (3) to save them: `.
fn requested_confirmation(screen: &str) -> Option<&str> {
    let (_, prompt) = screen.rsplit_once("Type ")?;
    let (prompt, _) = prompt.split_once(": ")?;
    match prompt.strip_prefix("the ") {
        Some(rest) => Some(rest.split_once('(')?.1.split_once(')')?.0),
        None => prompt.split(' ').next(),
    }
}
