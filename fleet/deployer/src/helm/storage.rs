//! The Secrets in which Helm stores the revisions of a release. Helm has no command that repairs an interrupted one.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use etcd_sync_fleet_api::apps::HelmReleaseSpec;
use etcd_sync_fleet_core::distribution::deploy::history::{DEPLOYER_LABEL, DIGEST_LABEL, History, Repair, Revision};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use crate::child::Child;
use crate::error::{Error, Result};

/// The largest revision after decompression.
const MAX_REVISION_BYTES: u64 = 16 << 20;

/// The revisions of a release with valid names.
pub(crate) struct Storage<'a> {
    child: &'a Child,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Storage<'a> {
    pub fn new(child: &'a Child, spec: &'a HelmReleaseSpec) -> Storage<'a> {
        Storage { child, namespace: &spec.options.target_namespace, name: &spec.release_name }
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
            Some((number, Repair::SetStatus(status))) => {
                let (what, path) = ("repair the interrupted revision", self.path(number));
                let secret = self.child.get(what, &path).await?.and_then(|secret| with_status(secret, status));
                let secret = secret.ok_or_else(|| {
                    let limit = MAX_REVISION_BYTES >> 20;
                    Error::Failed(format!("cannot {what}: it is malformed or exceeds {limit} MiB; delete {path}"))
                })?;
                self.child.replace(what, &path, &secret).await?;
            }
        }
        self.history().await
    }

    pub async fn delete(&self, number: u32) -> Result<()> {
        self.child.delete("delete a revision", &self.path(number), None).await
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
        digest: label(DIGEST_LABEL),
        created: text(&secret["metadata"]["creationTimestamp"]),
    })
}

/// Helm compresses the JSON and encodes it in base64, and the Secret encodes that again.
fn with_status(mut secret: Value, status: &str) -> Option<Value> {
    let data = secret.pointer_mut("/data/release")?;
    let compressed = BASE64_STANDARD.decode(BASE64_STANDARD.decode(data.as_str()?).ok()?).ok()?;
    let mut json = String::new();
    GzDecoder::new(&compressed[..]).take(MAX_REVISION_BYTES).read_to_string(&mut json).ok()?;

    let mut release: BTreeMap<&str, &RawValue> = serde_json::from_str(&json).ok()?;
    let mut info: BTreeMap<&str, &RawValue> = serde_json::from_str(release.remove("info")?.get()).ok()?;
    let new_status = to_raw_value(status).ok()?;
    info.insert("status", &new_status);
    let info = to_raw_value(&info).ok()?;
    release.insert("info", &info);

    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(&serde_json::to_vec(&release).ok()?).ok()?;
    *data = BASE64_STANDARD.encode(BASE64_STANDARD.encode(encoder.finish().ok()?)).into();
    *secret.pointer_mut("/metadata/labels/status")? = status.into();
    Some(secret)
}
