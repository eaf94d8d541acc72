//! A child process that outlives neither its handle nor the test.

use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

use crate::watchdog;

/// Variables that make a Go program use about a third less CPU time, for more memory: fewer garbage collections, and no idle threads
/// that spin.
pub const GO_SAVE_CPU: [(&str, &str); 2] = [("GOGC", "400"), ("GOMAXPROCS", "1")];

/// A child process. Dropping the handle kills it and blocks until it exits, so no async runtime is needed.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    status: Option<ExitStatus>,
}

impl Process {
    /// Starts `command`; `name` appears in errors.
    pub fn spawn(name: impl Into<String>, mut command: Command) -> Result<Process> {
        let name = name.into();
        watchdog::supervise(&mut command);
        let child = command.spawn().with_context(|| format!("start {name} ({:?})", command.get_program()))?;
        Ok(Process { name, child, status: None })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The child itself, to take its pipes.
    pub fn child(&mut self) -> &mut Child {
        &mut self.child
    }

    /// The exit status, or `None` while the process runs.
    pub fn exited(&mut self) -> Result<Option<ExitStatus>> {
        if self.status.is_none() {
            self.status = self.child.try_wait().with_context(|| format!("poll {}", self.name))?;
        }
        Ok(self.status)
    }

    /// Sends a signal. After SIGSTOP, waits until the process has stopped. Fails if it has exited.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        // Check for exit first, so that the signal cannot reach another process. The PID stays reserved until the child
        // is reaped.
        if let Some(status) = self.exited()? {
            bail!("{} cannot be sent {signal}: it ended ({status})", self.name);
        }
        let pid = Pid::from_raw(i32::try_from(self.child.id()).context("a process id beyond pid_t")?);
        nix::sys::signal::kill(pid, signal).with_context(|| format!("send {signal} to {}", self.name))?;
        if signal == Signal::SIGSTOP {
            // Wait for the stop, because other threads keep serving requests until the signalled thread is scheduled.
            let until = WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
            waitid(Id::Pid(pid), until).with_context(|| format!("wait until {} has stopped", self.name))?;
        }
        Ok(())
    }

    /// Sends SIGKILL and waits for the process to exit, unless it already has.
    pub fn kill(&mut self) -> Result<ExitStatus> {
        if let Some(status) = self.exited()? {
            return Ok(status);
        }
        self.child.kill().with_context(|| format!("kill {}", self.name))?;
        let status = self.child.wait().with_context(|| format!("wait for {}", self.name))?;
        self.status = Some(status);
        Ok(status)
    }

    /// Waits for the process to exit.
    pub async fn wait(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.exited()? {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                bail!("{} did not end within {timeout:?}", self.name);
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.status.is_none() {
            // Drop cannot report errors, and a second panic would abort the test.
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
