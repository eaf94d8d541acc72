//! The values that every pod of the three charts takes.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::helm::{Helm, succeeded};
use crate::{CHART, NAMESPACE, catalog, documents, file, template};

/// Each chart, the values that enable all its pods, and their number.
fn charts() -> [(&'static str, Value, usize); 3] {
    let vip = "192.0.2.1";
    [
        (
            CHART,
            json!({"active_cluster_vip": vip, "drill": {"enabled": true}, "encryption": {"hostFile": "/etc/a"}}),
            8,
        ),
        (catalog::CHART, json!({"active_cluster_vip": vip, "primaryName": "a", "standbyName": "b"}), 1),
        ("charts/etcd-sync-fleet", json!({"hub": {"enabled": true}, "agent": {"enabled": true}}), 2),
    ]
}

#[test]
fn every_pod_takes_resources_labels_and_annotations() -> Result<()> {
    for (chart, mut values, pod_count) in charts() {
        let defaults = documents(&fs::read_to_string(file(chart).join("values.yaml"))?)?.remove(0);
        let resources = json!({"limits": {"cpu": "700m"}});
        values["podLabels"] = json!({"team": 20240101, "mesh": true});
        values["podAnnotations"] = json!({"note": "a: b\n", "mesh": true});
        for (name, section) in defaults.as_object().context("no values")? {
            if name == "resources" {
                values[name] = resources.clone();
            } else if section["resources"].is_object() {
                values[name]["resources"] = resources.clone();
                values[name]["podLabels"] = json!({"mesh": false});
                values[name]["podAnnotations"] = json!({"mesh": false});
            }
        }
        let helm = Helm::new()?.for_chart(chart);
        let values = helm.write_values_file("values.json", &values.to_string())?;
        let objects = helm.render("clusternet-system", &["--values", &values.to_string_lossy()])?;
        let pods: Vec<&Value> = objects.iter().map(template).filter(|pod| pod.is_object()).collect();
        assert_eq!(pods.len(), pod_count, "{chart}");
        for pod in pods {
            let labels = &pod["metadata"]["labels"];
            let annotations = &pod["metadata"]["annotations"];
            // The synchronizer's own values are those at the top.
            let mesh = (labels["app"] == "etcd-sync").to_string();
            ensure!(labels["team"] == "20240101" && labels["mesh"] == mesh, "{pod}");
            ensure!(annotations["note"] == "a: b\n" && annotations["mesh"] == mesh, "{pod}");
            for container in pod["spec"]["containers"].as_array().context("no containers")? {
                ensure!(container["resources"]["limits"]["cpu"] == "700m", "{pod}");
            }
        }
    }
    Ok(())
}

#[test]
fn each_chart_works_as_a_conditional_dependency() -> Result<()> {
    for (chart, mut values, _) in charts() {
        let helm = Helm::new()?.for_chart(chart);
        let name = helm.release();
        let parent = helm.home().join("parent");
        fs::create_dir_all(parent.join("charts"))?;
        std::os::unix::fs::symlink(helm.chart(), parent.join("charts").join(name))?;
        let dependency = json!({"name": name, "version": "*", "condition": format!("{name}.enabled")});
        let metadata = json!({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]});
        fs::write(parent.join("Chart.yaml"), metadata.to_string())?;
        values["enabled"] = json!(true);
        fs::write(parent.join("values.yaml"), json!({name: values}).to_string())?;
        let namespace = if name == "etcd-sync-fleet" { "clusternet-system" } else { NAMESPACE };
        let output = succeeded(helm.run(&["template", &parent.to_string_lossy(), "--namespace", namespace])?)?;
        ensure!(String::from_utf8(output.stdout)?.contains("kind: Deployment"), "{chart} is not rendered");
    }
    Ok(())
}
