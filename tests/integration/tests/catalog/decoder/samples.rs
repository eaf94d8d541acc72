//! `k8s.io/api/testdata` has an object of every kind and version, with a value in every field.

use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::tools;
use serde_json::Value;

use super::{differences, lossless_decoder, origin};

#[test]
fn every_sample_decodes_to_its_json() -> Result<()> {
    let decoder = lossless_decoder()?;
    let mut failures = Vec::new();
    for release in ["1.31", "1.34", "1.36", "1.37"] {
        let mut compared = 0;
        for file in fs::read_dir(tools::testdata()?.join(release))? {
            let path = file?.path();
            if path.extension().is_none_or(|extension| extension != "pb") {
                continue;
            }
            let json = fs::read(path.with_extension("json"))?;
            let mut expected: Value = serde_json::from_slice(&json)?;
            // Skip kinds that are never stored: options and statuses, which have no object metadata, and the request
            // types of two API groups.
            let is_request = |group| expected["apiVersion"].as_str().is_some_and(|version| version.starts_with(group));
            if expected["metadata"]["uid"].is_null()
                || ["apidiscovery.k8s.io/", "imagepolicy.k8s.io/"].into_iter().any(is_request)
            {
                continue;
            }
            expected["metadata"]["resourceVersion"] = "7".into();
            for value in [fs::read(&path)?, json] {
                let decoded =
                    decoder.etcd_value(origin("example.com/samples/ns/name", 7), Ok(&value)).context("no row")?;
                ensure!(decoded.unknown_fields == 0, "{path:?} has unknown fields");
                let found = differences(&decoded, expected.clone())?;
                failures
                    .extend(found.iter().map(|difference| format!("{release} {:?}: {difference}", path.file_name())));
            }
            compared += 1;
        }
        ensure!(compared > 140, "only {compared} samples of {release} were compared");
        println!("{compared} samples of {release}");
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
#[ignore = "runs in make soak"]
fn generated_protobuf_field_table_is_up_to_date() -> Result<()> {
    let committed = include_str!("../../../../../common/decode/src/fields.txt");
    ensure!(
        fs::read_to_string(tools::field_table()?)? == committed,
        "run tools/kubernetes-schema/generate.sh >common/decode/src/fields.txt"
    );
    Ok(())
}
