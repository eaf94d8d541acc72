//! Runs Helm, isolated from the user's configuration.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Result, ensure};
use etcd_sync_harness::kube::ControlPlane;
use etcd_sync_harness::process::GO_SAVE_CPU;
use etcd_sync_harness::soak;
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::Value;
use tempfile::TempDir;

use crate::{CHART, NAMESPACE, documents, file};

/// Turns a failed run into an error with its stderr.
pub fn succeeded(output: Output) -> Result<Output> {
    ensure!(output.status.success(), "helm: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output)
}

/// Helm with a temporary home directory.
pub struct Helm {
    version: HelmVersion,
    chart: &'static str,
    namespace: &'static str,
    home: TempDir,
}

impl Helm {
    /// Uses the newest Helm version.
    pub fn new() -> Result<Helm> {
        Helm::with_helm_version(HelmVersion::default())
    }

    pub fn with_helm_version(version: HelmVersion) -> Result<Helm> {
        Ok(Helm {
            version,
            chart: CHART,
            namespace: NAMESPACE,
            home: tempfile::Builder::new().prefix("etcd-sync-helm-").tempdir()?,
        })
    }

    /// Selects a chart. The default is the synchronizer's.
    pub fn for_chart(self, chart: &'static str) -> Helm {
        Helm { chart, ..self }
    }

    /// Selects the release's namespace.
    pub fn in_namespace(self, namespace: &'static str) -> Helm {
        Helm { namespace, ..self }
    }

    pub fn chart(&self) -> PathBuf {
        file(self.chart)
    }

    /// Returns the release name, which equals the chart name.
    pub fn release(&self) -> &'static str {
        self.chart.trim_start_matches("charts/")
    }

    /// Runs Helm without checking its exit status.
    pub fn run(&self, args: &[&str]) -> Result<Output> {
        Ok(self.command(args)?.output()?)
    }

    /// Builds the command without starting it.
    pub fn command(&self, args: &[&str]) -> Result<Command> {
        let mut command = Command::new(tools::helm(self.version)?);
        command.env_clear().envs(GO_SAVE_CPU).env("HOME", self.home.path()).args(args).stdin(Stdio::null());
        Ok(command)
    }

    /// As [`Helm::command`], in the release's namespace of this cluster.
    pub fn command_for_cluster(&self, plane: &ControlPlane, args: &[&str]) -> Result<Command> {
        let config = plane.kubeconfig_file();
        self.command(&[args, &["--namespace", self.namespace, "--kubeconfig", &config.to_string_lossy()]].concat())
    }

    /// Renders the chart for an installation into `namespace`.
    pub fn render(&self, namespace: &str, args: &[&str]) -> Result<Vec<Value>> {
        documents(&self.render_text(namespace, args)?)
    }

    /// As [`Helm::render`], as text.
    pub fn render_text(&self, namespace: &str, args: &[&str]) -> Result<String> {
        let chart = self.chart();
        let fixed = ["template", self.release(), &chart.to_string_lossy(), "--namespace", namespace];
        let output = self.run(&[&fixed, args].concat())?;
        ensure!(output.status.success(), "helm template {args:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the error message for values that the chart must reject.
    pub fn render_error(&self, args: &[&str]) -> Result<String> {
        let chart = self.chart();
        let fixed = ["template", self.release(), &chart.to_string_lossy(), "--namespace", self.namespace];
        let output = self.run(&[&fixed, args].concat())?;
        ensure!(!output.status.success(), "it took {args:?}");
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Writes values, for `--values`.
    pub fn write_values_file(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.home.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path)
    }

    pub fn home(&self) -> &Path {
        self.home.path()
    }
}

/// Flags for `install` and `upgrade`. Helm's OpenAPI validation takes seconds of CPU time, so `make test-all` repeats it only in the
/// `install` tests, which cover every values file. `make soak` always validates.
pub fn validation_flags() -> &'static [&'static str] {
    if soak::is_enabled() { &[] } else { &["--disable-openapi-validation"] }
}
