//! Runs BIND's `named` as an authoritative server or a caching resolver.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::process::Process;
use crate::{isolation, ports};

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Start attempts, in case another process takes the port.
const START_ATTEMPTS: usize = 3;

/// A TSIG key for dynamic DNS updates.
#[derive(Clone, Debug)]
pub struct Key {
    pub name: String,
    /// Such as `hmac-sha256`.
    pub algorithm: String,
    /// The shared secret, in base64.
    pub secret: String,
}

#[derive(Clone, Debug)]
pub enum Zone {
    /// Serves the zone authoritatively.
    Primary {
        name: String,
        /// Records in zone file syntax. SOA and NS (`ns1`, at 127.0.0.1) are added automatically.
        records: String,
        /// Name of the key that may update the zone.
        update: Option<String>,
    },
    /// Forwards queries to another server, and caches the answers for their TTL.
    Forward {
        name: String,
        /// The other server's port on 127.0.0.1.
        port: u16,
    },
}

/// A running `named` with a temporary directory and without rndc. Killed on drop.
#[derive(Debug)]
pub struct Bind {
    process: Mutex<Process>,
    lines: Arc<Mutex<Vec<String>>>,
    port: u16,
    folder: TempDir,
}

impl Key {
    pub fn new(name: &str) -> Result<Key> {
        let mut secret = [0; 32];
        aws_lc_rs::rand::fill(&mut secret).context("random bytes")?;
        let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
        // A hex string is also valid base64.
        Ok(Key { name: name.to_owned(), algorithm: "hmac-sha256".to_owned(), secret: hex })
    }

    /// The key statement, as `tsig-keygen` writes it.
    pub fn text(&self) -> String {
        let Key { name, algorithm, secret } = self;
        format!("key \"{name}\" {{\n\talgorithm {algorithm};\n\tsecret \"{secret}\";\n}};\n")
    }

    /// Writes a key file that only its owner may read.
    pub fn write(&self, file: &Path) -> Result<()> {
        use std::os::unix::fs::PermissionsExt;
        std::fs::write(file, self.text()).with_context(|| format!("write {file:?}"))?;
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o600)).context("set the mode")
    }
}

impl Bind {
    /// Starts a server with these keys and zones on a free port of 127.0.0.1 and waits until it answers.
    pub async fn start(keys: &[Key], zones: &[Zone]) -> Result<Bind> {
        isolation::require("DNS")?;
        let mut last = String::new();
        for _ in 0..START_ATTEMPTS {
            let port = port()?;
            match Bind::start_on(port, keys, zones).await {
                Ok(bind) => return Ok(bind),
                Err(error) => last = format!("{error:#}"),
            }
        }
        bail!("named does not start: {last}")
    }

    async fn start_on(port: u16, keys: &[Key], zones: &[Zone]) -> Result<Bind> {
        let folder = tempfile::Builder::new().prefix("etcd-sync-named-").tempdir().context("make a folder")?;
        let file = folder.path().join("named.conf");
        std::fs::write(&file, config(folder.path(), port, keys, zones)?).context("write named.conf")?;
        let mut command = Command::new(named()?);
        command.arg("-g").arg("-c").arg(&file).current_dir(folder.path());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = Process::spawn("named", command)?;
        let stderr = process.child().stderr.take().context("the standard error was asked for")?;
        let lines = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&lines);
        // The thread ends when the process closes the pipe.
        std::thread::spawn(move || {
            for line in BufReader::new(stderr).split(b'\n').map_while(|line| line.ok()) {
                lock(&sink).push(String::from_utf8_lossy(&line).into_owned());
            }
        });
        let bind = Bind { process: Mutex::new(process), lines, port, folder };
        bind.wait_line("all zones loaded").await?;
        // Check the log, because `named` keeps running even if it cannot bind the port.
        let listens = format!("listening on IPv4 interface lo, 127.0.0.1#{port}");
        ensure!(lock(&bind.lines).iter().any(|line| line.contains(&listens)), "no port {port}:\n{}", bind.tail());
        Ok(bind)
    }

    /// The port on 127.0.0.1, and on ::1 if available.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// `127.0.0.1:PORT`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// A directory for test files, removed with the server.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Waits until any log line contains `text`.
    pub async fn wait_line(&self, text: &str) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        while !lock(&self.lines).iter().any(|line| line.contains(text)) {
            let ended = lock(&self.process).exited()?;
            ensure!(ended.is_none() && Instant::now() < deadline, "named ({ended:?}): no {text:?}\n{}", self.tail());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Resolves a name to IPv4 addresses. Empty on any error.
    pub async fn lookup(&self, name: &str) -> Vec<Ipv4Addr> {
        // Retry, because a UDP datagram may be lost.
        for _ in 0..10 {
            if let Some(found) = self.query(name).await {
                return found;
            }
        }
        Vec::new()
    }

    async fn query(&self, name: &str) -> Option<Vec<Ipv4Addr>> {
        // One question, recursion desired (RFC 1035, 4.1).
        let mut question = vec![0x12, 0x34, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            question.push(u8::try_from(label.len()).ok()?);
            question.extend(label.as_bytes());
        }
        question.extend([0, 0, 1, 0, 1]);
        let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.ok()?;
        socket.send_to(&question, self.address()).await.ok()?;
        let mut answer = [0; 512];
        let length = tokio::time::timeout(Duration::from_secs(1), socket.recv(&mut answer)).await.ok()?.ok()?;
        let answer = &answer[..length];
        let mut at = question.len();
        let mut found = Vec::new();
        for _ in 0..u16::from_be_bytes([*answer.get(6)?, *answer.get(7)?]) {
            // Record layout: a pointer to the name in the question (2 bytes), type (2), class (2), TTL (4), data length
            // (2).
            let kind = u16::from_be_bytes(answer.get(at + 2..at + 4)?.try_into().ok()?);
            let size = usize::from(u16::from_be_bytes(answer.get(at + 10..at + 12)?.try_into().ok()?));
            let data = answer.get(at + 12..at + 12 + size)?;
            if let (1, Ok(address)) = (kind, <[u8; 4]>::try_from(data)) {
                found.push(Ipv4Addr::from(address));
            }
            at += 12 + size;
        }
        Some(found)
    }

    /// Counts the log lines that contain `text`.
    pub fn count_lines(&self, text: &str) -> usize {
        lock(&self.lines).iter().filter(|line| line.contains(text)).count()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&self) -> Result<()> {
        lock(&self.process).kill().map(drop)
    }

    /// Sends SIGSTOP, so that queries get no response.
    pub fn pause(&self) -> Result<()> {
        lock(&self.process).signal(Signal::SIGSTOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<()> {
        lock(&self.process).signal(Signal::SIGCONT)
    }

    /// The last 30 log lines, for error messages.
    pub fn tail(&self) -> String {
        let lines = lock(&self.lines);
        lines[lines.len().saturating_sub(30)..].join("\n")
    }
}

impl Drop for Bind {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- last lines of named on port {} ---\n{}", self.port, self.tail());
        }
    }
}

/// Finds `named` through `ETCD_SYNC_NAMED` or in the system directories. `/usr/sbin` is often not on `PATH`.
pub fn named() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("ETCD_SYNC_NAMED") {
        let program = PathBuf::from(program);
        ensure!(program.is_file(), "ETCD_SYNC_NAMED is set, but {program:?} is no file");
        return Ok(program);
    }
    find_program("named")
}

/// Finds the `nslookup` binary.
pub fn nslookup() -> Result<PathBuf> {
    find_program("nslookup")
}

pub(crate) fn find_program(program: &str) -> Result<PathBuf> {
    isolation::require_full_suite(program)?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into(), "/usr/local/sbin".into()]);
    let found = folders.map(|folder| folder.join(program)).find(|program| program.is_file());
    found.with_context(|| format!("no {program} is found: run `make net`, which installs it"))
}

/// Finds a port that is free for both TCP and UDP.
fn port() -> Result<u16> {
    for _ in 0..START_ATTEMPTS {
        let port = ports::free(1)?[0];
        if UdpSocket::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).is_ok() {
            return Ok(port);
        }
    }
    bail!("no port is free for TCP and UDP")
}

fn config(folder: &Path, port: u16, keys: &[Key], zones: &[Zone]) -> Result<String> {
    let mut text: String = keys.iter().map(Key::text).collect();
    let recursion = if zones.iter().any(|zone| matches!(zone, Zone::Forward { .. })) { "yes" } else { "no" };
    write!(
        text,
        "options {{\n  directory {folder:?};\n  listen-on port {port} {{ 127.0.0.1; }};\n  listen-on-v6 port {port} {{ ::1; }};\n  \
         pid-file none;\n  session-keyfile none;\n  recursion {recursion};\n  dnssec-validation no;\n  notify no;\n  \
         empty-zones-enable no;\n}};\ncontrols {{ }};\n"
    )?;
    for (at, zone) in zones.iter().enumerate() {
        match zone {
            Zone::Primary { name, records, update } => {
                let file = folder.join(format!("zone-{at}"));
                let head = "$TTL 3\n@ IN SOA ns1 admin 1 60 60 600 2\n@ IN NS ns1\nns1 IN A 127.0.0.1\n";
                std::fs::write(&file, format!("{head}{records}\n")).context("write a zone")?;
                let allowed = update.as_ref().map_or("none".to_owned(), |key| format!("key \"{key}\""));
                writeln!(text, "zone \"{name}\" {{ type primary; file {file:?}; allow-update {{ {allowed}; }}; }};")?;
            }
            Zone::Forward { name, port } => {
                writeln!(
                    text,
                    "zone \"{name}\" {{ type forward; forward only; forwarders {{ 127.0.0.1 port {port}; }}; }};"
                )?;
            }
        }
    }
    Ok(text)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
