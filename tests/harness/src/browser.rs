//! Runs a script of tests/e2e-web, which drives Chromium. The script and the test take turns: see partner.mjs.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::exact::WAIT_TIMEOUT;

const STEP_TIMEOUT: Duration = Duration::from_secs(300);

/// A running script. Dropping it kills the script and its browser.
#[derive(Debug)]
pub struct Browser {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
    input: ChildStdin,
}

impl Browser {
    /// Starts a script, such as `dashboard.mjs`.
    pub fn start(script: &str, args: &[String]) -> Result<Browser> {
        crate::isolation::require_full_suite("a browser")?;
        let folder = repository().join("tests/e2e-web");
        ensure!(folder.join("node_modules").is_dir(), "the browser's test is not installed: run `make web` first");
        let mut command = Command::new("node");
        command.arg(script).args(args).current_dir(folder).kill_on_drop(true);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start node")?;
        let output = BufReader::new(child.stdout.take().context("the output is piped")?).lines();
        let input = child.stdin.take().context("the input is piped")?;
        Ok(Browser { child, output, input })
    }

    /// Waits for the end of a step, and returns the script's message.
    pub async fn await_step(&mut self, step: &str) -> Result<Value> {
        let line = tokio::time::timeout(STEP_TIMEOUT, self.output.next_line()).await;
        let Some(line) = line.with_context(|| format!("the browser did not reach {step:?}"))?? else {
            bail!("the browser's script ended before {step:?}; its output is above");
        };
        let message: Value = serde_json::from_str(&line).with_context(|| format!("the script printed {line:?}"))?;
        ensure!(message["step"] == step, "the script printed {line}, not {step:?}");
        Ok(message)
    }

    /// Lets the script continue.
    pub async fn resume(&mut self, message: &str) -> Result<()> {
        self.input.write_all(format!("{message}\n").as_bytes()).await.with_context(|| format!("send {message:?}"))
    }

    /// Waits for the script to succeed.
    pub async fn await_success(mut self) -> Result<()> {
        let status =
            tokio::time::timeout(WAIT_TIMEOUT, self.child.wait()).await.context("the browser did not end")??;
        ensure!(status.success(), "the browser's script ended with {status}");
        Ok(())
    }
}

/// The directory for screenshots: `docs/images` with `UPDATE_DOCS=1`, or else `otherwise`.
pub fn screenshots(otherwise: &Path) -> PathBuf {
    match std::env::var_os("UPDATE_DOCS") {
        Some(wanted) if wanted == "1" => repository().join("docs/images"),
        _ => otherwise.to_owned(),
    }
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
