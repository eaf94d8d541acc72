//! Templates render as they do with Go's `text/template` and Sprig.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_catalog_template::{Template, function_names};
use etcd_sync_harness::fleet::manifests;
use etcd_sync_harness::{docs, tools};
use serde_json::{Value, json};

use super::samples;

const URL: &str = "https://127.0.0.1:6443";

/// The templates of the corpus, and whether each is valid.
pub fn corpus() -> impl Iterator<Item = (String, bool)> {
    let lines = include_str!("corpus.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| (line.trim_start_matches('!').replace('⏎', "\n"), !line.starts_with('!')))
}

pub fn corpus_data() -> Value {
    json!({
        "name": "edge-1", "port": 6443, "ratio": 0.25, "on": true, "none": null, "markup": "<a href=\"x\">é & '+'</a>",
        "tags": ["b", "a", "b"], "items": [{"id": 1}, {"id": 2}], "spec": {"zone": "north", "inner": {"key": "value"}},
    })
}

#[test]
fn sample_templates_render_the_same_as_with_go_text_template() -> Result<()> {
    compare(&Vec::from_iter(corpus().map(|(text, _)| text)), &corpus_data())?;
    for (text, is_valid) in corpus() {
        let result = Template::parse(&text).and_then(|template| template.render(&corpus_data()));
        ensure!(result.is_ok() == is_valid, "{text}: {result:?}");
    }
    Ok(())
}

#[test]
fn every_template_function_has_a_test_sample_and_is_documented() -> Result<()> {
    let page = std::fs::read_to_string(docs::page("catalog/import-policies.md"))?;
    for name in function_names().filter(|name| !name.starts_with("must")) {
        ensure!(corpus().any(|(text, _)| text.split([' ', '(']).any(|word| word == name)), "no test of {name}");
        ensure!(page.contains(&format!("`{name}`")), "{name} is not documented");
    }
    Ok(())
}

#[test]
fn shipped_import_policies_render_the_same_as_with_go_text_template() -> Result<()> {
    let load_shipped_policy =
        |file: &str| anyhow::Ok(manifests(&format!("deploy/clusterimportpolicy/{file}.yaml"), &[])?.remove(1));
    let child = |has_socket: bool| {
        let status = json!({"useSocket": has_socket, "apiserverURL": "https://a\"\nb: c", "caCertificate": "Y2E="});
        json!({"metadata": {"namespace": "a", "name": "b"}, "spec": {"clusterId": "c"}, "status": status})
    };
    let keys = ["value", "token", "caBundle", "ca.crt", "apiserver-advertise-url"];
    let secret = samples::secret("default", "login", &keys.map(|key| (key, URL)));
    for (policy, source) in [
        (load_shipped_policy("cluster_api")?, samples::cluster_api("v1beta2", "a", "True")),
        (load_shipped_policy("karmada")?, samples::karmada("a", URL, "Push", "True")),
        (load_shipped_policy("vcluster")?, samples::vcluster("a", "config")),
        (load_shipped_policy("clusternet")?, child(true)),
        (load_shipped_policy("clusternet")?, child(false)),
        (samples::documented()?.1, samples::custom("a", URL, "True")),
    ] {
        let (spec, reference) = (&policy["spec"], &policy["spec"]["references"][0]);
        let own =
            [&spec["source"]["selectorTemplate"], &spec["nameTemplate"], &spec["creationCondition"], &spec["template"]];
        let texts = own.into_iter().chain([&reference["namespaceTemplate"], &reference["nameTemplate"]]);
        let texts = Vec::from_iter(texts.filter_map(Value::as_str).map(str::to_owned));
        let data = json!({"source": source, "references": {reference["key"].as_str().unwrap_or("unused"): secret}});
        for text in &texts {
            Template::parse(text)?.render(&data).with_context(|| text.clone())?;
        }
        compare(&texts, &data)?;
    }
    Ok(())
}

/// Renders each template with the data, and without each of its fields. Both renderers must print the same, or both fail.
fn compare(texts: &[String], data: &Value) -> Result<()> {
    let variants = [vec![data.clone()], without_each_field(data)].concat();
    let requests =
        texts.iter().flat_map(|text| variants.iter().map(move |data| json!({"template": text, "data": data})));
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, Value::from_iter(requests).to_string())?;
    let output = Command::new(tools::go_template()?).arg(file.path()).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let results: Vec<Value> = serde_json::from_slice(&output.stdout)?;
    assert_eq!(results.len(), texts.len() * variants.len());
    let mut differences = Vec::new();
    for (text, results) in texts.iter().zip(results.chunks(variants.len())) {
        let template = Template::parse(text);
        differences.extend(variants.iter().zip(results).find_map(|(data, go)| {
            let rust_output = template.as_ref().map_err(Clone::clone).and_then(|template| template.render(data));
            (rust_output.as_deref().ok() != go["output"].as_str())
                .then(|| format!("{text}\n{data}\nGo: {go}\nours: {rust_output:?}"))
        }));
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n\n"));
    Ok(())
}

fn without_each_field(value: &Value) -> Vec<Value> {
    let mut variants = Vec::new();
    let mut add = |change: &dyn Fn(&mut Value)| {
        let mut variant = value.clone();
        change(&mut variant);
        variants.push(variant);
    };
    for (key, field) in value.as_object().into_iter().flatten() {
        add(&|variant| drop(variant.as_object_mut().and_then(|map| map.remove(key))));
        without_each_field(field).iter().for_each(|inner| add(&|variant| variant[key] = inner.clone()));
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        without_each_field(item).iter().for_each(|inner| add(&|variant| variant[index] = inner.clone()));
    }
    variants
}
