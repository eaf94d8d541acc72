//! The real `etcd-sync` and `etcd-sync-monitor` as processes.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::exact::WAIT_TIMEOUT;
use crate::http::{self, Response};
use crate::kube::pod::{self, Container};
use crate::process::Process;
use crate::{ports, tools, watchdog};

/// Timeout for requests to the daemon's HTTP server.
const HTTP_TIMEOUT: Duration = Duration::from_secs(30);
/// Default timeout for a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
/// Run time per slice in [`Daemon::run_in_slices`].
const SLICE: Duration = Duration::from_millis(10);

/// A running server process, such as `etcd-sync run`. Killed on drop. If the test panics, the last log lines are
/// printed.
#[derive(Debug)]
pub struct Daemon {
    process: Mutex<Process>,
    lines: Arc<Mutex<Vec<String>>>,
    reader: JoinHandle<()>,
    port: u16,
    folder: TempDir,
    // Keeps the container's volumes alive.
    _container: Option<TempDir>,
}

impl Daemon {
    /// Starts `etcd-sync run` on a free loopback port without waiting. The process gets `env`, and inherits only `PATH`
    /// and `RUST_BACKTRACE`.
    pub fn start(args: &[String], env: &[(&str, &str)]) -> Result<Daemon> {
        Daemon::start_program(&tools::etcd_sync()?, args, env)
    }

    /// Like [`Daemon::start`], with a different binary.
    pub fn start_program(program: &Path, args: &[String], env: &[(&str, &str)]) -> Result<Daemon> {
        let args: Vec<String> = std::iter::once("run".to_owned()).chain(args.iter().cloned()).collect();
        Daemon::spawn("etcd-sync run", program, "127.0.0.1", &args, env)
    }

    /// Starts `etcd-sync-monitor` on a free port of `host`. The HTTP methods always connect to 127.0.0.1.
    pub fn start_monitor(host: &str, args: &[String], env: &[(&str, &str)]) -> Result<Daemon> {
        Daemon::spawn("etcd-sync-monitor", &tools::etcd_sync_monitor()?, host, args, env)
    }

    /// Starts another build of the monitor on 127.0.0.1.
    pub fn start_monitor_program(program: &Path, args: &[String]) -> Result<Daemon> {
        Daemon::spawn("etcd-sync-monitor", program, "127.0.0.1", args, &[])
    }

    /// Starts a container's program; only its listener is moved to a free port of 127.0.0.1.
    pub fn start_container(name: &str, container: Container) -> Result<Daemon> {
        let mut env: Vec<(&str, &str)> =
            container.environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
        env.push(("PATH", pod::PATH));
        let (program, args) = container.command.split_first().context("a container has a command")?;
        let mut daemon = Daemon::spawn(name, Path::new(program), "127.0.0.1", args, &env)?;
        daemon._container = Some(container.into_folder());
        Ok(daemon)
    }

    fn spawn(name: &str, program: &Path, host: &str, args: &[String], env: &[(&str, &str)]) -> Result<Daemon> {
        let port = ports::free(1)?[0];
        let args = [args, &[format!("--listen={host}:{port}")]].concat();
        Daemon::spawn_on(name, program, port, &args, env)
    }

    /// Starts a program whose arguments or variables make it listen on `port`.
    pub(crate) fn spawn_on(
        name: &str,
        program: &Path,
        port: u16,
        args: &[String],
        env: &[(&str, &str)],
    ) -> Result<Daemon> {
        let folder = tempfile::Builder::new().prefix("etcd-sync-daemon-").tempdir().context("make a folder")?;
        let mut command = clean_command(program, env);
        command.args(args).current_dir(folder.path());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = Process::spawn(name, command)?;
        let stderr = process.child().stderr.take().context("the standard error was asked for")?;
        let mut copy = File::create(folder.path().join("stderr.log")).context("make the log file")?;
        let lines = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&lines);
        // The thread ends when the process closes the pipe.
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(stderr).split(b'\n').map_while(|line| line.ok()) {
                let line = String::from_utf8_lossy(&line).into_owned();
                let _ = writeln!(copy, "{line}");
                lock(&sink).push(line);
            }
        });
        Ok(Daemon { process: Mutex::new(process), lines, reader, port, folder, _container: None })
    }

    pub fn id(&self) -> u32 {
        lock(&self.process).id()
    }

    /// The file with a copy of the standard error.
    pub fn log_file(&self) -> PathBuf {
        self.folder.path().join("stderr.log")
    }

    /// All lines of standard error so far.
    pub fn lines(&self) -> Vec<String> {
        lock(&self.lines).clone()
    }

    /// The current position in the log, for [`Daemon::wait_line_from`].
    pub fn mark(&self) -> usize {
        lock(&self.lines).len()
    }

    /// Waits until any log line contains `text`, and returns that line.
    pub async fn wait_line(&self, text: &str, timeout: Duration) -> Result<String> {
        self.wait_line_from(0, text, timeout).await
    }

    /// Waits until a line after `mark` contains `text`. Fails early if the process exits.
    pub async fn wait_line_from(&self, mut mark: usize, text: &str, timeout: Duration) -> Result<String> {
        let deadline = Instant::now() + timeout;
        loop {
            // Check for exit before searching, so that the last line is not missed.
            let ended = self.ended()?;
            // Copy the new lines and search them outside the lock. Holding the lock stops the reader thread, and the
            // process then blocks on its output.
            let new = lock(&self.lines)[mark..].to_vec();
            mark += new.len();
            if let Some(line) = new.into_iter().find(|line| line.contains(text)) {
                return Ok(line);
            }
            if let Some(status) = ended {
                bail!("etcd-sync ended ({status}) without the line {text:?}:\n{}", self.tail());
            }
            if Instant::now() >= deadline {
                bail!("no line {text:?} within {timeout:?}:\n{}", self.tail());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// The last 30 log lines, for error messages.
    pub fn tail(&self) -> String {
        let lines = lock(&self.lines);
        lines[lines.len().saturating_sub(30)..].join("\n")
    }

    /// The exit status, or `None` while the process runs.
    pub fn exited(&self) -> Result<Option<ExitStatus>> {
        lock(&self.process).exited()
    }

    /// Like [`Daemon::exited`], but returns `None` until all output has been read.
    fn ended(&self) -> Result<Option<ExitStatus>> {
        Ok(self.exited()?.filter(|_| self.reader.is_finished()))
    }

    /// Waits until the process has exited and all its output has been read.
    pub async fn wait(&self, timeout: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.ended()? {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                bail!("etcd-sync still runs after {timeout:?}:\n{}", self.tail());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&self) -> Result<()> {
        lock(&self.process).kill().map(drop)
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub async fn terminate(&self, timeout: Duration) -> Result<ExitStatus> {
        lock(&self.process).signal(Signal::SIGTERM)?;
        self.wait(timeout).await
    }

    /// Sends SIGSTOP. The process keeps its connections and leases.
    pub fn pause(&self) -> Result<()> {
        lock(&self.process).signal(Signal::SIGSTOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<()> {
        lock(&self.process).signal(Signal::SIGCONT)
    }

    /// Runs the process in short time slices until the condition holds, and leaves it paused. The process therefore
    /// runs for at most about one more slice after the condition becomes true.
    pub async fn run_in_slices(&self, what: &str, condition: impl AsyncFn() -> Result<bool>) -> Result<()> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            self.pause()?;
            if condition().await? {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "waited {WAIT_TIMEOUT:?} in vain until {what}");
            self.resume()?;
            tokio::time::sleep(SLICE).await;
        }
    }

    /// The port of its HTTP server.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sends a GET request, and returns the status and the body.
    pub async fn http(&self, path: &str) -> Result<(u16, String)> {
        self.http_with(path, &[], HTTP_TIMEOUT).await
    }

    /// Like [`Daemon::http`], with extra headers and a custom timeout.
    pub async fn http_with(&self, path: &str, headers: &[(&str, &str)], timeout: Duration) -> Result<(u16, String)> {
        let Response { status, body } = http::get(self.port, path, headers, timeout).await?;
        Ok((status, body))
    }

    /// A metric's value now. A bare name is the sum over all its labels; `name{label="x"}` is that series alone.
    /// `None` when there is none, or the daemon does not answer.
    pub async fn metric(&self, name: &str) -> Option<f64> {
        let (_, text) = self.http("/metrics").await.ok()?;
        metric_in(&text, name)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- last lines of etcd-sync ---\n{}", self.tail());
        }
    }
}

/// A command's exit code and output.
#[derive(Clone, Debug)]
pub struct Output {
    /// The exit code; `None` when a signal ended it.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Whether stdout or stderr contains `text`, ignoring line wrapping.
    pub fn contains_text(&self, text: &str) -> bool {
        self.stdout
            .split_whitespace()
            .chain(self.stderr.split_whitespace())
            .collect::<Vec<_>>()
            .join(" ")
            .contains(text)
    }

    /// Whether the command completed, possibly with manual steps remaining.
    pub fn is_complete(&self) -> bool {
        matches!(self.code, Some(0 | 3))
    }
}

/// Runs an `etcd-sync` command to completion, with a timeout of five minutes.
pub async fn run_command(args: &[String]) -> Result<Output> {
    run_command_with(args, &[], COMMAND_TIMEOUT).await
}

/// Like [`run_command`], with environment variables and a custom timeout.
pub async fn run_command_with(args: &[String], env: &[(&str, &str)], timeout: Duration) -> Result<Output> {
    run_program(&tools::etcd_sync()?, args, env, timeout).await
}

/// [`run_command_with`] for another program or build.
pub async fn run_program(program: &Path, args: &[String], env: &[(&str, &str)], timeout: Duration) -> Result<Output> {
    let mut command = tokio::process::Command::from(clean_command(program, env));
    command.args(args).stdin(Stdio::null()).kill_on_drop(true);
    let shown = args.first().map_or("", String::as_str);
    let output = tokio::time::timeout(timeout, command.output()).await;
    let output = output.with_context(|| format!("etcd-sync {shown} took longer than {timeout:?}"))?;
    let output = output.with_context(|| format!("start etcd-sync {shown}"))?;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let output = Output { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) };
    // Search the output, because a debug build survives a panic in a background task. A release build would abort.
    ensure!(!output.stderr.contains("panicked at"), "etcd-sync {shown} panicked: {output:?}");
    Ok(output)
}

/// A command that gets none of the variables which configure the tests.
pub fn clean_command(program: &Path, env: &[(&str, &str)]) -> Command {
    let mut command = Command::new(program);
    watchdog::supervise(&mut command);
    // Commands save values in their working directory, which must not be the checkout.
    command.env_clear().current_dir(std::env::temp_dir());
    for name in ["PATH", "RUST_BACKTRACE"] {
        command.envs(std::env::var_os(name).map(|value| (name, value)));
    }
    // Shorten the failover's 30-second observation of the primary. Tests can override this.
    command.env("ETCD_SYNC_SILENT_FOR", "1s");
    // A command without endpoints must not use the configuration of an installation on this machine.
    command.env("ETCD_SYNC_CONFIG", "");
    command.envs(env.iter().copied());
    command
}

/// A metric's value in a page of metrics, selected as by [`Daemon::metric`].
pub fn metric_in(text: &str, name: &str) -> Option<f64> {
    let series = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        // The name is followed by the value or by labels.
        let rest = if rest.starts_with('{') { rest.rsplit_once("} ")?.1 } else { rest.strip_prefix(' ')? };
        rest.split(' ').next()?.parse::<f64>().ok()
    });
    series.reduce(|sum, value| sum + value)
}

/// Ignores poisoning, because the panic has already failed the test.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metric_lookup_sums_all_series_unless_labels_select_one() {
        let text = "# TYPE a counter\na{kind=\"x\"} 2\na{kind=\"y z\"} 3\nab 7\nb 1.5e3 1700000000\n";
        assert_eq!(metric_in(text, "a"), Some(5.0));
        assert_eq!(metric_in(text, "a{kind=\"y z\"}"), Some(3.0));
        assert_eq!(metric_in(text, "b"), Some(1500.0));
        assert_eq!(metric_in(text, "c"), None);
    }
}
