//! The Secrets in which Helm stores the revisions of a release. Helm has no command that repairs an interrupted one.

mod contents;

use std::collections::BTreeMap;
use std::io::{Read, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
pub(crate) use contents::Contents;
use etcd_sync_fleet_api::apps::{HelmReleaseSpec, Reference};
use etcd_sync_fleet_core::distribution::deploy::history::{DEPLOYER_LABEL, DIGEST_LABEL, History, Repair, Revision};
use etcd_sync_fleet_core::distribution::names::SUBSCRIPTION_UID;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use crate::child::Child;
use crate::error::{Error, Result};

/// The size limit of a decompressed revision.
const MAX_REVISION_BYTES: u64 = 16 << 20;

/// Reads and edits the stored revisions of one release. The caller must have validated its name and namespace.
pub(crate) struct Storage<'a> {
    child: &'a Child,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Storage<'a> {
    pub fn new(child: &'a Child, spec: &'a HelmReleaseSpec) -> Storage<'a> {
        Storage { child, namespace: &spec.options.target_namespace, name: &spec.release_name }
    }

    pub fn of(child: &'a Child, release: &'a Reference) -> Storage<'a> {
        Storage { child, namespace: &release.namespace, name: &release.name }
    }

    pub async fn history(&self) -> Result<History> {
        let path =
            format!("/api/v1/namespaces/{}/secrets?labelSelector=owner%3Dhelm,name%3D{}", self.namespace, self.name);
        let list = self.child.list_metadata("read the release's history", &path).await?;
        let mut revisions = Vec::from_iter(list["items"].as_array().into_iter().flatten().filter_map(revision));
        revisions.sort_by_key(|revision| revision.number);
        Ok(History(revisions))
    }

    /// Repairs the latest revision if its operation was interrupted, and returns the history afterwards.
    pub async fn repaired_history(&self) -> Result<History> {
        let history = self.history().await?;
        match history.repair() {
            None => return Ok(history),
            Some((number, Repair::Delete)) => self.delete(number).await?,
            Some((number, Repair::SetStatus(status))) => self.edit(number, Some(status), None).await?,
        }
        self.history().await
    }

    /// Reads a revision. `None` means that it is missing, malformed or too large.
    pub async fn contents(&self, number: u32) -> Result<Option<Contents>> {
        let secret = self.child.get("read a revision", &self.path(number)).await?;
        Ok(secret.and_then(|secret| Contents::parse(decode(&secret)?.as_bytes(), &secret["metadata"]["labels"])))
    }

    /// Reads a revision, and fails if it is missing or unreadable.
    pub async fn required_contents(&self, number: u32) -> Result<Contents> {
        self.contents(number).await?.ok_or_else(|| self.unreadable_revision_error(number))
    }

    /// Replaces the status of a revision, its manifest, or both.
    pub async fn edit(&self, number: u32, status: Option<&str>, manifest: Option<&str>) -> Result<()> {
        let what = "change a revision";
        let path = self.path(number);
        let secret =
            self.child.get(what, &path).await?.and_then(|secret| edit_revision_secret(secret, status, manifest));
        self.child.replace(what, &path, &secret.ok_or_else(|| self.unreadable_revision_error(number))?).await
    }

    /// Sets the ownership marks of a revision.
    pub async fn mark(&self, number: u32, namespace: &str, subscription: Option<&str>) -> Result<()> {
        let patch = json!({"metadata": {"labels": {DEPLOYER_LABEL: namespace, SUBSCRIPTION_UID: subscription}}});
        self.child.merge("label a revision", &self.path(number), &patch).await
    }

    /// Deletes all revisions, the latest one last.
    pub async fn purge(&self) -> Result<()> {
        for revision in self.history().await?.0 {
            self.delete(revision.number).await?;
        }
        Ok(())
    }

    pub async fn delete(&self, number: u32) -> Result<()> {
        self.child.delete("delete a revision", &self.path(number), None).await
    }

    fn unreadable_revision_error(&self, number: u32) -> Error {
        let limit = MAX_REVISION_BYTES >> 20;
        let path = self.path(number);
        Error::Failed(format!("cannot read a revision: it is malformed or exceeds {limit} MiB; delete {path}"))
    }

    fn path(&self, number: u32) -> String {
        format!("/api/v1/namespaces/{}/secrets/sh.helm.release.v1.{}.v{number}", self.namespace, self.name)
    }
}

fn revision(secret: &Value) -> Option<Revision> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let label = |key| text(&secret["metadata"]["labels"][key]);
    Some(Revision {
        number: label("version").parse().ok()?,
        status: label("status"),
        deployer: label(DEPLOYER_LABEL),
        subscription: Some(label(SUBSCRIPTION_UID)).filter(|uid| !uid.is_empty()),
        digest: label(DIGEST_LABEL),
        created: text(&secret["metadata"]["creationTimestamp"]),
    })
}

/// Decodes a Helm release Secret, whose JSON is compressed and base64-encoded twice.
fn decode(secret: &Value) -> Option<String> {
    let compressed = BASE64_STANDARD.decode(BASE64_STANDARD.decode(secret["data"]["release"].as_str()?).ok()?).ok()?;
    let mut json = String::new();
    GzDecoder::new(&compressed[..]).take(MAX_REVISION_BYTES).read_to_string(&mut json).ok()?;
    Some(json)
}

fn edit_revision_secret(mut secret: Value, status: Option<&str>, manifest: Option<&str>) -> Option<Value> {
    let json = decode(&secret)?;
    let mut release: BTreeMap<&str, Box<RawValue>> = serde_json::from_str(&json).ok()?;
    if let Some(status) = status {
        let mut info: BTreeMap<String, Box<RawValue>> = serde_json::from_str(release.get("info")?.get()).ok()?;
        info.insert("status".into(), to_raw_value(status).ok()?);
        release.insert("info", to_raw_value(&info).ok()?);
        *secret.pointer_mut("/metadata/labels/status")? = status.into();
    }
    if let Some(manifest) = manifest {
        release.insert("manifest", to_raw_value(manifest).ok()?);
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(&serde_json::to_vec(&release).ok()?).ok()?;
    let data = BASE64_STANDARD.encode(BASE64_STANDARD.encode(encoder.finish().ok()?));
    *secret.pointer_mut("/data/release")? = data.into();
    Some(secret)
}
