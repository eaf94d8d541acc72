//! Asks the child whether it would accept an upgrade. Helm's own dry run renders the objects, but does not submit them.
//!
//! A refusal that an earlier step of the upgrade could remove, such as a missing namespace, does not count.

use etcd_sync_fleet_api::apps::{Feed, HelmReleaseSpec};
use etcd_sync_fleet_core::distribution::deploy::objects::defines;
use serde_json::Value;

use crate::child::Child;
use crate::error::{Error, Result};
use crate::resources::Resources;
use crate::storage::Contents;

/// Submits the objects in the output of `helm upgrade --dry-run --output=json`, without changing the child.
///
/// It skips hooks, and resources whose CRD is in the templates. With a `pre-upgrade` hook, it skips all groups that may
/// come from a CRD. With such a hook or client-side apply, it misses changes of immutable fields.
pub(super) async fn check(child: &Child, spec: &HelmReleaseSpec, release: &Contents) -> Result<()> {
    let has_hook = !spec.options.disable_hooks && release.has_hook("pre-upgrade");
    // The dry run is not exact if a hook can delete or change objects first, or if Helm uses client-side apply, which
    // merges differently.
    let matches_real_upgrade = !has_hook && release.is_server_side;
    let crds = Vec::from_iter(objects(release).filter(|object| object["kind"] == "CustomResourceDefinition"));
    let feeds = Vec::from_iter(objects(release).map(|object| Feed::of(&object)));
    let resources = Resources::discover(child, &feeds).await?;
    for (feed, mut object) in feeds.into_iter().zip(objects(release)) {
        let may_get_new_schema =
            (has_hook && may_be_custom(feed.group())) || crds.iter().any(|crd| defines(crd, &feed));
        let path = resources.path_in_release(&feed, &spec.options.target_namespace);
        let Some(path) = path.filter(|_| !may_get_new_schema) else { continue };
        add_ownership(&mut object, spec);
        let what = format!("apply {feed}");
        match child.dry_run_apply_as_helm(&what, &path, &object).await {
            Err(error @ Error::Refused(409 | 422, _)) if matches_real_upgrade => return Err(error),
            // Skip the dry-run creation of a Service, which would conflict with the existing Service's addresses and
            // ports.
            Err(Error::Refused(..)) if feed.kind == "Service" => {}
            Err(Error::Refused(..)) => validate_as_new(child, &what, &path, &object).await?,
            other => other?,
        }
    }
    Ok(())
}

/// Whether the API group may come from a CRD. Some groups under `k8s.io` do, so only two common built-in ones are
/// excluded.
fn may_be_custom(group: &str) -> bool {
    group.contains('.') && !matches!(group, "rbac.authorization.k8s.io" | "networking.k8s.io")
}

/// Parses one object at a time. YAML that only Helm accepts, such as duplicate keys, is skipped.
fn objects(release: &Contents) -> impl Iterator<Item = Value> + Send {
    release.manifest.split_inclusive("\n---\n").filter_map(parse_document)
}

fn parse_document(text: &str) -> Option<Value> {
    let options = serde_saphyr::options! { legacy_octal_numbers: true };
    serde_saphyr::from_str_with_options(text.strip_suffix("---\n").unwrap_or(text), options).ok()
}

/// Adds the metadata that Helm adds to a named object, because an admission policy may require it.
fn add_ownership(object: &mut Value, spec: &HelmReleaseSpec) {
    for (map, key, value) in [
        ("labels", "app.kubernetes.io/managed-by", "Helm"),
        ("annotations", "meta.helm.sh/release-name", &spec.release_name),
        ("annotations", "meta.helm.sh/release-namespace", &spec.options.target_namespace),
    ] {
        if let map @ (Value::Null | Value::Object(_)) = &mut object["metadata"][map] {
            map[key] = value.into();
        }
    }
}

/// Validates the object with a dry-run creation. This works for an existing object, because validation precedes the
/// name conflict check.
async fn validate_as_new(child: &Child, what: &str, path: &str, object: &Value) -> Result<()> {
    let collection = path.rsplit_once('/').map_or(path, |(collection, _)| collection);
    match child.dry_run_create(what, collection, object).await {
        Err(Error::Refused(status, _)) if !matches!(status, 400 | 422) => Ok(()),
        other => other,
    }
}
