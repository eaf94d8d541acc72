//! Runs a name server on port 53 of its own loopback address, and queries it with `dig`.

use std::fs::File;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::addresses::Addresses;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::process::Process;
use tempfile::TempDir;

pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// An address without a server. It also stands in for the root servers.
pub const NOBODY: &str = "127.0.1.99";

/// A server with its address and its files. Dropping it removes all three.
pub struct Program {
    process: Option<Process>,
    pub address: &'static str,
    folder: TempDir,
    _addresses: Addresses,
}

impl Program {
    pub fn new(address: &'static str) -> Result<Program> {
        let mut addresses = Addresses::default();
        addresses.add(address.parse()?)?;
        Ok(Program { process: None, address, folder: tempfile::tempdir()?, _addresses: addresses })
    }

    pub fn folder(&self) -> String {
        self.folder.path().display().to_string()
    }

    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(std::fs::write(self.folder.path().join(name), text)?)
    }

    /// Starts a command line in the folder, and waits until the server returns the SOA record of `zone`.
    pub async fn start(mut self, line: &str, zone: &str) -> Result<Program> {
        let log = File::create(self.folder.path().join("log"))?;
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec {line}")]).env("PATH", PATH).current_dir(self.folder.path());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process = std::sync::Mutex::new(Process::spawn(line, command)?);
        await_until(line, WAIT_TIMEOUT, || async {
            let is_running = process.lock().unwrap().exited()?.is_none();
            let has_zone = dig(self.address, &format!("+short {zone} SOA")).await.is_ok_and(|soa| !soa.is_empty());
            Ok((is_running && !has_zone).then(|| self.log()))
        })
        .await?;
        let status = self.process.insert(process.into_inner().unwrap()).exited()?;
        ensure!(status.is_none(), "{line} has ended (`make name-servers` installs it):\n{}", self.log());
        Ok(self)
    }

    /// Starts BIND with these options and statements.
    pub async fn start_bind(self, options: &str, statements: &str, zone: &str) -> Result<Program> {
        let address = self.address;
        let folder = self.folder();
        let config = format!(
            r#"options {{
                directory "{folder}"; pid-file none; session-keyfile none; notify no; empty-zones-enable no;
                listen-on {{ {address}; }}; listen-on-v6 {{ none; }}; query-source address {address};
                allow-transfer {{ any; }}; max-cache-size 8m; {options}
            }};
            controls {{ }};
            {statements}"#
        );
        self.write("named.conf", &config)?;
        self.start("named -g -4 -n 1 -c named.conf", zone).await
    }

    /// The last lines of the server's log.
    pub fn log(&self) -> String {
        let log = std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(15)..].join("\n")
    }
}

/// Returns the lines that `dig` prints, without comments and with single spaces.
pub async fn dig(server: &str, arguments: &str) -> Result<Vec<String>> {
    let output = shell(&format!("exec dig -r @{server} {arguments}")).await?;
    let lines = output.lines().filter(|line| !line.is_empty() && !line.starts_with(';'));
    Ok(lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect())
}

/// Runs a script, and returns its output if it succeeds.
pub async fn shell(script: &str) -> Result<String> {
    let output = tokio::process::Command::new("sh").args(["-ec", script]).env("PATH", PATH).output().await;
    let output = output.context("run sh")?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
