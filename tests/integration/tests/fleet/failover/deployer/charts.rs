//! A repository with one chart. Each version has a ConfigMap, and the versions after the first also have a claim.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_harness::daemon::run_program;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::Site;
use etcd_sync_harness::tools::{self, HelmVersion};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tempfile::TempDir;
use tokio::net::TcpListener;

pub const CHART: &str = "app";
/// A StorageClass with `WaitForFirstConsumer`, so that the claim is healthy without a volume.
pub const STORAGE_CLASS: &str = "late";

const CONFIG_MAP: &str = "
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  version: {{ quote .Chart.AppVersion }}
";

/// Serves the chart until the test's runtime ends.
pub struct Charts {
    pub url: String,
    folder: TempDir,
}

impl Charts {
    /// Publishes the versions 1 to 3.
    pub async fn start() -> Result<Charts> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let charts = Charts { url: format!("http://{}", listener.local_addr()?), folder: tempfile::tempdir()? };
        for version in 1..=3 {
            charts.package(version).await?;
        }
        charts.helm(&["repo", "index", &charts.folder.path().to_string_lossy()]).await?;
        tokio::spawn(serve(listener, charts.folder.path().to_owned()));
        Ok(charts)
    }

    /// Installs version 1 as the cluster's administrator.
    pub async fn install(&self, site: &Site, release: &str, flags: &[&str]) -> Result<()> {
        let kubeconfig = format!("--kubeconfig={}", site.plane.kubeconfig_file().display());
        let archive = format!("{}/{CHART}-{}.tgz", self.url, chart_version(1));
        self.helm(&[&["install", release, &archive, &kubeconfig], flags].concat()).await
    }

    async fn package(&self, version: u32) -> Result<()> {
        let chart = tempfile::tempdir()?;
        let templates = chart.path().join("templates");
        fs::create_dir(&templates)?;
        let metadata =
            format!("apiVersion: v2\nname: {CHART}\nversion: {}\nappVersion: '{version}'\n", chart_version(version));
        fs::write(chart.path().join("Chart.yaml"), metadata)?;
        fs::write(templates.join("config.yaml"), CONFIG_MAP)?;
        if version > 1 {
            let claim = serde_json::json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "{{ .Release.Name }}"},
                "spec": {
                    "accessModes": ["ReadWriteOnce"], "storageClassName": STORAGE_CLASS,
                    "resources": {"requests": {"storage": "1Gi"}},
                },
            });
            fs::write(templates.join("claim.yaml"), format!("{claim:#}"))?;
        }
        let destination = format!("--destination={}", self.folder.path().display());
        self.helm(&["package", &chart.path().to_string_lossy(), &destination]).await
    }

    async fn helm(&self, args: &[&str]) -> Result<()> {
        let args = Vec::from_iter(args.iter().map(|&arg| arg.to_owned()));
        let home = self.folder.path().to_string_lossy();
        let output = run_program(&tools::helm(HelmVersion::V4_3)?, &args, &[("HOME", &home)], WAIT_TIMEOUT).await?;
        ensure!(output.code == Some(0), "helm {args:?}: {}", output.stderr);
        Ok(())
    }
}

pub fn chart_version(version: u32) -> String {
    format!("{version}.0.0")
}

async fn serve(listener: TcpListener, folder: PathBuf) {
    while let Ok((stream, _)) = listener.accept().await {
        let folder = folder.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let name = request.uri().path().rsplit('/').next().unwrap_or_default();
            std::future::ready(fs::read(folder.join(name)).map(|body| Response::new(Full::new(Bytes::from(body)))))
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}
