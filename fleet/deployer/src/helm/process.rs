//! Runs `helm` without a shell, in a private folder, and without this process's credentials.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use common_text::escape_json;
use etcd_sync_fleet_api::apps::HelmChartSpec;
use etcd_sync_fleet_core::distribution::deploy::redact::redact;
use etcd_sync_fleet_core::distribution::deploy::temporary::has_temporary_cause;
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

use crate::error::{Error, Result, with_rbac_advice};
use crate::parent::Login;
use crate::slots::{Slot, Slots};

/// The downloaded chart in a [`Workspace`].
pub(super) const ARCHIVE: &str = "./.chart.tgz";

const MAX_PROCESSES: usize = 8;
const MAX_STDOUT_BYTES: usize = 16 << 20;
const MAX_STDERR_BYTES: usize = 1 << 20;
/// The variables that `helm` inherits, in upper or lower case.
const INHERITED_ENV_VARS: [&str; 6] =
    ["PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];

/// The flags of the Helm deployer.
#[derive(Clone, Debug, clap::Args)]
pub struct HelmArgs {
    /// Helm 4 program that deploys charts. A name without a slash is looked up in PATH
    #[arg(long, value_name = "FILE", default_value = "helm", help_heading = "Distribution", hide_short_help = true)]
    helm_path: PathBuf,
}

/// The `helm` program. Clones share the limit on processes.
#[derive(Clone)]
pub struct Helm {
    program: PathBuf,
    processes: Arc<Slots>,
}

/// A temporary home and working directory for `helm` processes, deleted on drop.
pub(crate) struct Workspace<'a> {
    helm: &'a Helm,
    folder: TempDir,
    limit: Duration,
    /// The values to remove from errors.
    redacted_values: Vec<Value>,
}

impl Helm {
    /// Creates the handle without checking for `helm`, which is required only when a chart is used.
    pub fn new(args: &HelmArgs) -> Helm {
        let path = &args.helm_path;
        let absolute = std::path::absolute(path).ok().filter(|_| path.components().count() > 1);
        Helm { program: absolute.unwrap_or_else(|| path.clone()), processes: Slots::new(MAX_PROCESSES).into() }
    }

    /// Waits for a slot to run `helm` for this generation of a HelmChart or a HelmRelease.
    pub(crate) async fn slot(&self, object: &ObjectMeta, chart: &HelmChartSpec) -> Result<Slot<'_>> {
        let job = format!("{}/{}", object.uid.as_deref().unwrap_or_default(), object.generation.unwrap_or_default());
        self.processes.acquire(format!("{}/{}", chart.repo, chart.chart), job).await
    }

    /// A folder for processes that may each run for `limit`, and whose errors must not show `values`.
    pub(crate) fn workspace(&self, limit: Duration, values: Value) -> Result<Workspace<'_>> {
        let private = Permissions::from_mode(0o700);
        let folder = tempfile::Builder::new().prefix("etcd-sync-helm-").permissions(private).tempdir();
        Ok(Workspace { helm: self, folder: folder.map_err(temp_file_error)?, limit, redacted_values: vec![values] })
    }
}

impl Workspace<'_> {
    /// The path of a file in the folder.
    pub fn path(&self, file: &str) -> PathBuf {
        self.folder.path().join(file)
    }

    /// Writes JSON that is also valid YAML.
    pub fn write(&self, file: &str, content: &Value) -> Result<()> {
        std::fs::write(self.folder.path().join(file), escape_json(&content.to_string())).map_err(temp_file_error)
    }

    /// Prepares the access to a valid chart, and returns the flags and the operand that select it.
    pub async fn source(&mut self, spec: &HelmChartSpec, login: Option<Login>) -> Result<(Vec<String>, String)> {
        let repo = spec.repo.trim_end_matches('/');
        let mut flags = vec![format!("--version={}", spec.version)];
        let pair = login.as_ref().map(|login| format!("{}:{}", login.username, login.password));
        self.redacted_values.push(json!(pair));
        let operand = if let Some(address) = repo.strip_prefix("oci://") {
            if let Some(pair) = pair {
                let host = match address.split_once('/').map_or(address, |(host, _)| host) {
                    "docker.io" | "registry-1.docker.io" => "https://index.docker.io/v1/",
                    host => host,
                };
                self.write(".registries", &json!({"auths": {host: {"auth": BASE64_STANDARD.encode(pair)}}}))?;
            }
            flags.push(format!("--plain-http={}", spec.plain_http));
            format!("{repo}/{}", spec.chart)
        } else if let Some(Login { username, password }) = login {
            // Use a repositories file, because with `--repo`, Helm accepts the password only on the command line.
            let entry = json!({"name": "source", "url": repo, "username": username, "password": password});
            self.write(".repositories", &json!({"repositories": [entry]}))?;
            let add_hint = |error: Error| error.reworded(format!("{error}; check repo and chartPullSecret"));
            self.run("repo update", &[], &[]).await.map_err(add_hint)?;
            format!("source/{}", spec.chart)
        } else {
            flags.push(format!("--repo={repo}"));
            spec.chart.clone()
        };
        Ok((flags, operand))
    }

    /// Downloads a valid chart to [`ARCHIVE`].
    pub async fn pull(&mut self, spec: &HelmChartSpec, login: Option<Login>) -> Result<()> {
        let (mut flags, chart) = self.source(spec, login).await?;
        let downloads = self.folder.path().join(".downloads");
        std::fs::create_dir(&downloads).map_err(temp_file_error)?;
        flags.push("--destination=.downloads".into());
        self.run("pull", &flags, &[&chart]).await?;
        let file = std::fs::read_dir(downloads).map_err(temp_file_error)?.flatten().next();
        let file = file.ok_or_else(|| Error::Failed("helm pull saved no chart; check --helm-path".into()))?;
        std::fs::rename(file.path(), self.folder.path().join(ARCHIVE)).map_err(temp_file_error)
    }

    /// Removes the values and the credentials from a message.
    pub fn redact(&self, message: &str) -> String {
        redact(message, &json!(self.redacted_values))
    }

    /// Runs a command with the kubeconfig `.kubeconfig`, and returns its output. Each flag includes its value.
    pub async fn run(&self, command: &'static str, flags: &[String], operands: &[&str]) -> Result<Vec<u8>> {
        let mut process =
            self.command().args(command.split(' ')).args(flags).arg("--").args(operands).spawn().map_err(|error| {
                Error::Failed(format!("cannot run helm: {error}; use the image etcd-sync-fleet, or set --helm-path"))
            })?;
        let stdout = process.stdout.take();
        let stderr = process.stderr.take();
        let completion =
            async { tokio::try_join!(read(stdout, MAX_STDOUT_BYTES), read(stderr, MAX_STDERR_BYTES), process.wait()) };
        let result = timeout(self.limit, completion).await;
        let is_slow_download = result.is_err() && matches!(command, "pull" | "repo update");
        let problem = match result {
            Ok(Ok((stdout, _, status))) if status.success() => return Ok(stdout),
            Ok(Ok((_, stderr, status))) => {
                // Keep only the final error. The warnings and hook logs before it can quote whole objects.
                match format!("\n{}", String::from_utf8_lossy(&stderr)).rsplit_once("\nError: ") {
                    Some((_, message)) if has_temporary_cause(message) => {
                        let problem = with_rbac_advice(message, self.redact(message));
                        return Err(Error::Temporary(format!("helm {command}: {problem}")));
                    }
                    Some((_, message)) => with_rbac_advice(message, self.redact(message)),
                    None => status.to_string(),
                }
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                format!("it exceeded the limit of {} s; check the chart, or raise timeoutSeconds", self.limit.as_secs())
            }
        };
        // An error means that the process has ended already.
        let _ = process.kill().await;
        let message = format!("helm {command}: {problem}");
        Err(if is_slow_download { Error::Temporary(message) } else { Error::Failed(message) })
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.helm.program);
        let folder = self.folder.path();
        let inherited =
            std::env::vars_os().filter(|(name, _)| INHERITED_ENV_VARS.iter().any(|it| name.eq_ignore_ascii_case(it)));
        // No valid chart name begins with a dot, so Helm cannot mistake one of these files for a chart.
        let files = [
            ("KUBECONFIG", ".kubeconfig"),
            ("HELM_REPOSITORY_CONFIG", ".repositories"),
            ("HELM_REGISTRY_CONFIG", ".registries"),
        ];
        command.env_clear().envs(inherited).envs(files.map(|(name, file)| (name, folder.join(file))));
        command.env("HOME", folder).env("TMPDIR", folder).current_dir(folder).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe
        && pipe.take(limit as u64 + 1).read_to_end(&mut bytes).await? > limit
    {
        return Err(io::Error::other(format!("its output exceeds the limit of {} MiB", limit >> 20)));
    }
    Ok(bytes)
}

fn temp_file_error(error: io::Error) -> Error {
    Error::Failed(format!("cannot write temporary files for helm: {}; mount a volume at /tmp", error.kind()))
}
