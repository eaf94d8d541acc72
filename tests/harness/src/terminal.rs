//! Runs a command on a pseudo-terminal, to test its prompts.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::pty::openpty;
use nix::sys::signal::Signal;

use crate::compare::await_true;
use crate::daemon::clean_command;
use crate::process::Process;
use crate::tools;

/// A command whose stdin, stdout and stderr are attached to a pseudo-terminal.
#[derive(Debug)]
pub struct Terminal {
    process: Process,
    keyboard: File,
    shown: Arc<Mutex<String>>,
    reader: JoinHandle<()>,
}

impl Terminal {
    /// Starts a command. `TERM` is not set, so the output has no colours.
    pub fn start(args: &[String]) -> Result<Terminal> {
        Terminal::start_with(args, &[])
    }

    /// Starts a command with these environment variables.
    pub fn start_with(args: &[String], env: &[(&str, &str)]) -> Result<Terminal> {
        Terminal::start_program(&tools::etcd_sync()?, args, env)
    }

    /// Starts any program instead of `etcd-sync`.
    pub fn start_program(program: &Path, args: &[String], env: &[(&str, &str)]) -> Result<Terminal> {
        let pty = openpty(None, None).context("open a terminal")?;
        let mut command = clean_command(program, env);
        let stream = || anyhow::Ok(Stdio::from(pty.slave.try_clone()?));
        command.args(args).stdin(stream()?).stdout(stream()?).stderr(stream()?);
        let process = Process::spawn("a command on a terminal", command)?;
        drop(pty.slave);
        let mut screen = File::from(pty.master);
        let keyboard = screen.try_clone()?;
        let shown = Arc::new(Mutex::new(String::new()));
        let sink = Arc::clone(&shown);
        // The thread ends when the process closes the terminal.
        let reader = std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = screen.read(&mut buffer) {
                let text = String::from_utf8_lossy(&buffer[..length]).into_owned();
                sink.lock().unwrap_or_else(PoisonError::into_inner).push_str(&text);
            }
        });
        Ok(Terminal { process, keyboard, shown, reader })
    }

    /// The output so far, with terminal line endings.
    pub fn shown(&self) -> String {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until the screen shows this text.
    pub async fn wait_for(&self, text: &str, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        while !self.shown().contains(text) {
            if Instant::now() >= deadline {
                bail!("the terminal does not show {text:?} within {timeout:?}:\n{}", self.shown());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    pub fn type_line(&mut self, line: &str) -> Result<()> {
        self.keyboard.write_all(format!("{line}\n").as_bytes()).context("type a line")
    }

    /// Sends the signal of Ctrl-C.
    pub fn interrupt(&mut self) -> Result<()> {
        self.process.signal(Signal::SIGINT)
    }

    pub fn has_ended(&mut self) -> Result<bool> {
        Ok(self.process.exited()?.is_some())
    }

    /// Waits for the command to exit, and returns its status and output.
    pub async fn wait(mut self, timeout: Duration) -> Result<(ExitStatus, String)> {
        // The command prompts again after a wrong answer, so send an empty line to abort that prompt.
        let _ = self.type_line("");
        let status = self.process.wait(timeout).await.with_context(|| self.shown())?;
        // The reading thread may lag behind the end of the process.
        await_true("all is read", timeout, || async { Ok(self.reader.is_finished()) }).await?;
        Ok((status, self.shown()))
    }
}
