//! The CRDs in the `crds/` folders of a chart and its enabled subcharts.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use common_runtime::retry::{self, Retryable};
use etcd_sync_fleet_api::apps::{Feed, HelmReleaseSpec};
use etcd_sync_fleet_core::distribution::deploy::manifest;
use etcd_sync_fleet_core::distribution::deploy::objects::{is_crd, items};
use serde_json::Value;

use super::process::{ARCHIVE, Workspace};
use crate::child::Child;
use crate::error::{Error, Result};
use crate::resources::Resources;

const OUTPUT: &str = ".rendered";
const MAX_BYTES: u64 = 16 << 20;

/// The contents of a chart's CRD files.
pub(super) struct Crds(Vec<String>);

impl Crds {
    /// Renders the downloaded chart with its values. `helm show crds` ignores the values, so it includes disabled subcharts.
    pub async fn render(workspace: &Workspace<'_>, spec: &HelmReleaseSpec, is_upgrade: bool) -> Result<Crds> {
        // With an output folder, Helm does not require that the child serves the kinds of the templates.
        let mut flags = vec![format!("--output-dir={OUTPUT}"), format!("--is-upgrade={is_upgrade}")];
        flags.push(format!("--namespace={}", spec.options.target_namespace));
        flags.extend(["--include-crds", "--dry-run=server", "--values=.values", "--no-hooks"].map(String::from));
        workspace.run("template", &flags, &[&spec.release_name, ARCHIVE]).await?;
        read(&workspace.path(OUTPUT)).map(Crds).map_err(|_| unreadable_crds_error())
    }

    /// The names of the CRDs.
    pub fn names(&self) -> Vec<String> {
        Vec::from_iter(self.references().into_iter().filter(is_crd).map(|crd| crd.name))
    }

    /// Applies the CRDs, and returns whether Helm must skip them. Only `replaceCRDs` changes existing ones.
    ///
    /// Helm 4 itself would overwrite CRDs that another release has installed, even with older versions.
    pub async fn install(&self, child: &Child, spec: &HelmReleaseSpec) -> Result<bool> {
        let feeds = self.references();
        let mut existing = Vec::new();
        let resources = Resources::discover(child, &feeds).await?;
        let path = |feed: &Feed| match resources.path_in_release(feed, &spec.options.target_namespace) {
            Some(path) => Ok(path),
            None => resources.path(feed),
        };
        if !spec.options.replace_crds {
            for feed in &feeds {
                if child.get_metadata(&format!("read {feed}"), &path(feed)?).await?.is_some() {
                    existing.push(feed.clone());
                }
            }
            if existing.is_empty() || existing.len() == feeds.len() {
                return Ok(!existing.is_empty());
            }
        }
        let mut kinds = Vec::new();
        for document in Vec::from_iter(self.0.iter().flat_map(|text| manifest::documents(text))) {
            for object in manifest::parse(document).ok_or_else(unreadable_crds_error)? {
                let feed = Feed::of(&object);
                if !existing.contains(&feed) {
                    child.apply(&format!("apply {feed}"), &path(&feed)?, &object).await?;
                    kinds.extend(served_kinds(&object));
                }
            }
        }
        await_served(child, &kinds).await.map(|()| true)
    }

    fn references(&self) -> Vec<Feed> {
        Vec::from_iter(self.0.iter().flat_map(|text| manifest::objects(text)).map(|object| Feed::of(&object)))
    }
}

/// Reads `CHART/crds`, `CHART/charts/SUBCHART/crds` and so on.
fn read(output: &Path) -> io::Result<Vec<String>> {
    let mut charts = entries(output)?;
    let mut paths = Vec::new();
    let mut texts = Vec::new();
    let mut bytes = 0;
    while let Some(chart) = charts.pop() {
        charts.extend(entries(&chart.join("charts"))?);
        paths.extend(entries(&chart.join("crds"))?);
    }
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(entries(&path)?);
            continue;
        }
        bytes += path.metadata()?.len();
        if bytes > MAX_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        texts.push(fs::read_to_string(path)?);
    }
    Ok(texts)
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn served_kinds(crd: &Value) -> Vec<Feed> {
    let spec = &crd["spec"];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Vec::from_iter(items(&spec["versions"]).filter(|version| version["served"] == true).map(|version| Feed {
        api_version: format!("{}/{}", text(&spec["group"]), text(&version["name"])),
        kind: text(&spec["names"]["kind"]),
        namespace: String::new(),
        name: "any".into(),
    }))
}

/// Waits until the API server serves the kinds of newly applied CRDs.
async fn await_served(child: &Child, kinds: &[Feed]) -> Result<()> {
    let is_served = || async {
        let resources = Resources::discover(child, kinds).await?;
        let missing = kinds.iter().find(|kind| !resources.serves(kind)).map(|it| it.kind.escape_debug().to_string());
        missing.map_or(Ok(()), |kind| Err(Error::Waiting(format!("the child does not serve {kind}; check its CRD"))))
    };
    let policy = retry::exponential(Duration::from_millis(100), Duration::from_secs(1)).with_max_times(6);
    is_served.retry(policy).when(|error| matches!(error, Error::Waiting(_))).await
}

fn unreadable_crds_error() -> Error {
    Error::Failed(format!("the chart's CRDs are malformed or exceed {} MiB; set skipCRDs", MAX_BYTES >> 20))
}
