//! The images that the three charts select.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::helm::Helm;
use crate::{CHART, NAMESPACE, template};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A chart, with the values that it requires.
struct Chart {
    path: &'static str,
    namespace: &'static str,
    required: &'static str,
    default_repository: &'static str,
}

const SYNCHRONIZER: Chart = Chart {
    path: CHART,
    namespace: NAMESPACE,
    required: "--set=active_cluster_vip=192.0.2.10",
    default_repository: "etcd-sync",
};
const CATALOG: Chart = Chart {
    path: "charts/etcd-sync-catalog",
    namespace: NAMESPACE,
    required: "--set=active_cluster_vip=192.0.2.10,primaryName=site-a,standbyName=site-b",
    default_repository: "etcd-sync",
};
const FLEET: Chart = Chart {
    path: "charts/etcd-sync-fleet",
    namespace: "clusternet-system",
    required: "--set=hub.enabled=true,agent.enabled=true,hub.tls.selfSigned=true",
    default_repository: "etcd-sync-fleet",
};

impl Chart {
    /// Checks that all containers have the expected image with these values.
    fn ensure_image(&self, values: &[&str], expected: &str) -> Result<()> {
        let helm = Helm::new()?.for_chart(self.path);
        let mut args = vec![self.required];
        args.extend_from_slice(values);
        let mut images = BTreeSet::new();
        for object in helm.render(self.namespace, &args)? {
            let containers = template(&object)["spec"]["containers"].as_array();
            for container in containers.into_iter().flatten() {
                images.insert(container["image"].as_str().unwrap_or_default().to_owned());
            }
        }
        let is_expected = images.len() == 1 && images.contains(expected);
        ensure!(is_expected, "{} with {values:?} has {images:?}, not {expected}", self.path);
        Ok(())
    }
}

#[test]
fn only_the_synchronizer_gets_the_core_image() -> Result<()> {
    let core = "--set=global.images.etcdSync.repository=dr/etcd-sync-core";
    let digest = format!("sha256:{}", "0".repeat(64));
    let pinned = format!("--set=global.images.etcdSync.digest={digest}");
    SYNCHRONIZER.ensure_image(&[core], &format!("dr/etcd-sync-core:{VERSION}"))?;
    SYNCHRONIZER.ensure_image(&[core, pinned.as_str()], &format!("dr/etcd-sync-core@{digest}"))?;
    for chart in [CATALOG, FLEET] {
        let expected = format!("dr/{}:{VERSION}", chart.default_repository);
        chart.ensure_image(&[core], &expected)?;
        chart.ensure_image(&[core, pinned.as_str()], &expected)?;
    }
    Ok(())
}

#[test]
fn every_chart_uses_an_image_that_is_mirrored_under_another_name() -> Result<()> {
    let mirror = "--set=global.images.etcdSync.repository=mirror/dr-core";
    for chart in [SYNCHRONIZER, CATALOG, FLEET] {
        chart.ensure_image(&[mirror], &format!("mirror/dr-core:{VERSION}"))?;
    }
    Ok(())
}

#[test]
fn upgrade_with_reused_defaults_changes_the_image() -> Result<()> {
    // `helm upgrade --reuse-values` renders the new templates with the defaults of the previous chart.
    let reused = "--set=global.images.etcdSync.tag=0.7.0,image.defaultTag=0.7.0";
    for chart in [SYNCHRONIZER, CATALOG, FLEET] {
        chart.ensure_image(&[reused], &format!("{}:{VERSION}", chart.default_repository))?;
    }
    Ok(())
}

#[test]
fn upgrade_is_refused_if_the_reused_values_do_not_name_their_default_tag() -> Result<()> {
    let reused = "--set=global.images.etcdSync.tag=0.1.0,image.defaultTag=null";
    for chart in [SYNCHRONIZER, CATALOG, FLEET] {
        let namespace = format!("--namespace={}", chart.namespace);
        let printed = Helm::new()?.for_chart(chart.path).render_error(&[chart.required, &namespace, reused])?;
        ensure!(printed.contains("Upgrade with --reset-then-reuse-values"), "{}: {printed}", chart.path);
    }
    Ok(())
}

#[test]
fn upgrade_keeps_a_tag_that_the_user_chose() -> Result<()> {
    SYNCHRONIZER.ensure_image(&["--set=global.images.etcdSync.tag=own,image.defaultTag=0.7.0"], "etcd-sync:own")
}
