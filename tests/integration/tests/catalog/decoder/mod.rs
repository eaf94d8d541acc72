//! The decoder against the sample objects of Kubernetes, and against real API servers.

mod flagged;
mod planes;
mod samples;

use anyhow::{Context, Result};
use etcd_sync_catalog_core::decode::{self, Decoded, Decoder, Options, Origin, Secrets};
use serde_json::Value;

const CLUSTER: &str = "site-a";

/// A decoder that removes as little as possible.
fn lossless_decoder() -> Result<Decoder> {
    Ok(Decoder::new(&Options { secrets: Secrets::Whole, keep_managed_fields: true, ..Options::default() })?)
}

fn origin(key: &str, revision: i64) -> Origin<'_> {
    let relative_key = key.strip_prefix("/registry/").unwrap_or(key);
    Origin { cluster: CLUSTER, key, relative_key, revision, create_revision: revision, is_encrypted: false }
}

/// The paths at which a row's object differs from `expected`, after the cluster annotation is added to `expected`.
fn differences(decoded: &Decoded, mut expected: Value) -> Result<Vec<String>> {
    expected["metadata"]["annotations"][etcd_sync_catalog_core::row::CLUSTER_ANNOTATION] = CLUSTER.into();
    let found = decode::to_value(&decoded.row.row.object).context("the row has no JSON")?;
    let mut paths = Vec::new();
    compare("", Some(&found), Some(&expected), &mut paths);
    Ok(paths)
}

fn compare(path: &str, found: Option<&Value>, expected: Option<&Value>, paths: &mut Vec<String>) {
    match (found, expected) {
        _ if found == expected => {}
        (Some(Value::Object(found)), Some(Value::Object(expected))) => {
            for key in found.keys().chain(expected.keys().filter(|key| !found.contains_key(*key))) {
                compare(&format!("{path}.{key}"), found.get(key), expected.get(key), paths);
            }
        }
        (Some(Value::Array(found)), Some(Value::Array(expected))) if found.len() == expected.len() => {
            for (index, (found, expected)) in found.iter().zip(expected).enumerate() {
                compare(&format!("{path}[{index}]"), Some(found), Some(expected), paths);
            }
        }
        _ => {
            let show = |value: Option<&Value>| value.map_or("absent".to_owned(), Value::to_string);
            paths.push(format!("{path} is {}, not {}", show(found), show(expected)));
        }
    }
}
