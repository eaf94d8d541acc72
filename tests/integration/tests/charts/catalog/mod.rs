//! The chart of the catalog.

mod planes;
mod rendered;

use std::path::PathBuf;

use anyhow::Result;

use crate::file;
use crate::helm::Helm;

/// The chart's folder.
pub const CHART: &str = "charts/etcd-sync-catalog";

const NAME: &str = "etcd-sync-catalog";
const API_SERVICE: &str = "v1beta1.clusterpedia.io";

/// The newest Helm, for this chart.
pub fn helm() -> Result<Helm> {
    Ok(Helm::new()?.for_chart(CHART))
}

fn value_files() -> [PathBuf; 3] {
    ["claim", "host-path", "postgres"].map(|name| file(CHART).join(format!("ci/{name}-values.yaml")))
}
