//! The resource profiles of the kinds that the catalog and the fleet define.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::scope::profile::Class;
use etcd_sync_core::scope::profiles::Profiles;

#[test]
fn every_shipped_crd_has_a_profile() -> Result<()> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let profiles = Profiles::new(&[], false);
    for folder in ["charts", "fleet/manifests"] {
        let names = crd_names(&repository.join(folder))?;
        ensure!(!names.is_empty(), "{folder} has no CRDs");
        for name in names {
            let (plural, group) = name.split_once('.').context("a CRD's name has no group")?;
            let class = profiles.class(format!("{group}/{plural}").as_bytes());
            ensure!(class == Some(Class::Inert), "profiles.yaml gives {name} the class {class:?}");
        }
    }
    Ok(())
}

/// The names of the CRDs in the YAML files at or below a path.
fn crd_names(path: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            names.extend(crd_names(&entry?.path())?);
        }
    } else if path.extension().is_some_and(|extension| extension == "yaml") {
        for document in std::fs::read_to_string(path)?.split("\n---") {
            if document.lines().any(|line| line == "kind: CustomResourceDefinition") {
                let name = document.lines().find_map(|line| line.strip_prefix("  name: "));
                names.push(name.with_context(|| format!("a CRD in {path:?} has no name"))?.to_owned());
            }
        }
    }
    Ok(names)
}
