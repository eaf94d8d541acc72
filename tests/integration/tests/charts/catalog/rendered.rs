//! The chart's output, without a cluster.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::tools::HelmVersion;
use serde_json::{Value, json};

use super::{API_SERVICE, CHART, NAME, helm, value_files};
use crate::helm::{Helm, succeeded};
use crate::{NAMESPACE, documents, file, object, template};

const NAMES: &str = "--set=primaryName=site-a,standbyName=site-b";
const VIP: &str = "--set=active_cluster_vip=192.0.2.10";
const POSTGRES: &str = "--set=storage.type=postgres,storage.postgres.existingSecret=database";

/// Flags of the synchronizer that the chart derives from values which the catalog does not use.
const SYNCHRONIZER_ONLY: [&str; 5] =
    ["active-cluster-vip", "active-cluster-token-file", "check-interval", "detail", "token-file"];

#[test]
fn both_helm_versions_accept_every_values_file() -> Result<()> {
    for helm in [helm()?, Helm::with_helm_version(HelmVersion::V3_22)?] {
        for values in value_files() {
            let (chart, values) = (file(CHART), values.to_string_lossy().into_owned());
            succeeded(helm.run(&["lint", "--strict", &chart.to_string_lossy(), "--values", &values])?)?;
        }
    }
    Ok(())
}

#[test]
fn catalog_gets_same_flags_secrets_and_node_placement_as_synchronizer() -> Result<()> {
    for values in crate::value_files()? {
        let args = ["--values", &values.to_string_lossy()];
        let synchronizer = Helm::new()?.render("dr", &args)?;
        let catalog = helm()?.render("dr", &[&args[..], &[NAMES]].concat())?;
        let (expected, found) = (deployment_flags(&synchronizer, "etcd-sync")?, deployment_flags(&catalog, NAME)?);
        for (flag, value) in expected.iter().filter(|(flag, _)| !SYNCHRONIZER_ONLY.contains(&flag.as_str())) {
            ensure!(found.get(flag) == Some(value), "{values:?}: {flag} is {:?}, not {value}", found.get(flag));
        }
        let (expected, found) = (pod(&synchronizer, "etcd-sync")?, pod(&catalog, NAME)?);
        for field in ["/affinity", "/tolerations", "/nodeSelector", "/securityContext", "/containers/0/image"] {
            ensure!(found.pointer(field) == expected.pointer(field), "{values:?}: {field} differs");
        }
    }
    Ok(())
}

#[test]
fn the_schema_accepts_every_value_of_the_synchronizer() -> Result<()> {
    let schema = |chart: &str| -> Result<Value> {
        let mut schema: Value = serde_json::from_slice(&fs::read(file(chart).join("values.schema.json"))?)?;
        // Ignore `required` in these sections, because the catalog has no defaults for the values that it does not use.
        for name in ["standby", "networkPolicy"] {
            schema["properties"][name]["required"].take();
        }
        Ok(schema)
    };
    let (synchronizer, catalog) = (schema(crate::CHART)?, schema(CHART)?);
    for part in ["properties", "definitions"] {
        for (name, expected) in synchronizer[part].as_object().context("an object")? {
            let found = &catalog[part][name];
            ensure!(
                found == expected || found["$ref"] == "#/definitions/ignored",
                "copy {name} to the catalog's schema"
            );
        }
    }
    let chart = &documents(&fs::read_to_string(file(CHART).join("Chart.yaml"))?)?[0];
    ensure!(chart["version"] == env!("CARGO_PKG_VERSION") && chart["appVersion"] == chart["version"], "{chart}");
    Ok(())
}

#[test]
fn storage_type_determines_replica_count_and_api_service_registration() -> Result<()> {
    let helm = helm()?;
    for (args, replicas, volume, has_api_service, has_claim) in [
        ("--set=crds.install=true", 1, "persistentVolumeClaim", false, true),
        (
            "--set=storage.persistentVolumeClaim.existingClaim=own,apiService.enabled=true",
            1,
            "persistentVolumeClaim",
            true,
            false,
        ),
        ("--set=storage.type=hostPath,storage.hostPath.node=n1", 1, "hostPath", false, false),
        ("--set=storage.type=emptyDir", 1, "emptyDir", false, false),
        (POSTGRES, 2, "secret", true, false),
        (&format!("{POSTGRES},apiService.enabled=false"), 2, "secret", false, false),
    ] {
        let objects = helm.render(NAMESPACE, &[VIP, NAMES, args])?;
        let (spec, pod) = (&object(&objects, "Deployment", NAME)?["spec"], pod(&objects, NAME)?);
        let strategy = if replicas == 1 { "Recreate" } else { "RollingUpdate" };
        ensure!(spec["replicas"] == replicas && spec["strategy"]["type"] == strategy, "{args}: {spec}");
        ensure!(pod["volumes"][1][volume].is_object(), "{args}: {pod}");
        ensure!((pod["nodeSelector"]["kubernetes.io/hostname"] == "n1") == (volume == "hostPath"), "{args}: {pod}");
        ensure!(object(&objects, "PersistentVolumeClaim", NAME).is_ok() == has_claim, "{args}");
        let service = object(&objects, "APIService", API_SERVICE).map(|service| &service["spec"]);
        let priorities = service.ok().map(|spec| json!([spec["groupPriorityMinimum"], spec["versionPriority"]]));
        ensure!(priorities == has_api_service.then(|| json!([1000, 100])), "{args}");
        // Every cluster role and binding needs this label, which stops the synchronizer from replicating it.
        for role in objects.iter().filter(|one| one["kind"] == "ClusterRole" || one["kind"] == "ClusterRoleBinding") {
            ensure!(role["metadata"]["labels"]["app.kubernetes.io/name"] == "etcd-sync", "{role}");
        }
    }
    Ok(())
}

#[test]
fn the_catalog_can_have_its_own_credentials_and_flags() -> Result<()> {
    let values = file(CHART).join("ci/postgres-values.yaml");
    let found = deployment_flags(&helm()?.render(NAMESPACE, &["--values", &values.to_string_lossy()])?, NAME)?;
    for (flag, expected) in [
        ("primary-key", "reader-primary/tls.key"),
        ("primary-user", "reader"),
        ("primary-password-file", "reader-password/password"),
        ("standby-key", "standby-etcd/tls.key"),
        ("tls-cert-file", "catalog-tls/tls.crt"),
        ("history", "72h"),
        ("feature-gates", "ClusterAuthenticationFromSecret=true,AllowSyncAllCustomResources=true"),
    ] {
        ensure!(found.get(flag) == Some(&json!(expected)), "{flag}: {found:?}");
    }
    Ok(())
}

#[test]
fn user_role_allows_post_to_clusters_only_if_proxy_forwards_no_posts() -> Result<()> {
    for (setting, expected) in [
        ("allowed-proxy-subresources={pods/log}", true),
        ("allowed-proxy-subresources={pods/log,services/proxy}", false),
        ("allowed-proxy-subresources=pods/portfowrd", false),
        ("feature-gates=AllowProxyRequestToClusters=true", false),
        ("feature-gates=AllowProxyRequestToClusters=false", true),
    ] {
        let objects = helm()?.render(NAMESPACE, &[NAMES, VIP, &format!("--set=catalog.config.{setting}")])?;
        let rules = object(&objects, "ClusterRole", &format!("{NAME}-{NAMESPACE}-user"))?["rules"].as_array();
        let posts = |rule: &Value| rule["resourceNames"] == json!(["clusters"]) && rule["verbs"] == json!(["create"]);
        assert_eq!(rules.context("no rules")?.iter().any(posts), expected, "{setting}");
    }
    Ok(())
}

#[test]
fn wrong_values_are_refused_with_the_reason() -> Result<()> {
    let helm = helm()?;
    for (values, reason) in [
        ("primaryName=", "primaryName is not set"),
        ("standbyName=site-a", "must differ"),
        ("standbyName=standby", "standbyName"),
        ("active_cluster_vip=", "active_cluster_vip is not set"),
        ("storage.type=mysql", "storage/type"),
        ("storage.type=hostPath", "storage.hostPath.node is not set"),
        ("storage.type=postgres", "storage.postgres.existingSecret is not set"),
        ("storage.postgres.existingSecret=database", "only with storage.type=postgres"),
        ("storage.persistentVolumeClaim.size=10", "size"),
        ("storge.type=emptyDir", "storge"),
        ("catalog.standby.user=reader", "catalog.standby.passwordSecret must be set together"),
        ("catalog.config.defer=jobs", "the scope must be the synchronizer's"),
        ("catalog.config.secure-port=443", "the chart sets this flag itself"),
        ("catalog.tlsSecret=own,apiService.enabled=true", "apiService.caBundle is not set"),
    ] {
        let refusal = helm.render_error(&[VIP, NAMES, &format!("--set={values}")])?;
        ensure!(refusal.contains(reason), "{values}: {refusal}");
    }
    Ok(())
}

fn pod<'a>(objects: &'a [Value], name: &str) -> Result<&'a Value> {
    Ok(&template(object(objects, "Deployment", name)?)["spec"])
}

/// The flags of a Deployment. A mounted file is replaced with `NAME/KEY` of its Secret or ConfigMap.
fn deployment_flags(objects: &[Value], name: &str) -> Result<BTreeMap<String, Value>> {
    let sources = &pod(objects, name)?["volumes"][0]["projected"]["sources"];
    let map = object(objects, "ConfigMap", sources[0]["configMap"]["name"].as_str().context("no ConfigMap")?)?;
    let text = map["data"]["config.yaml"].as_str().context("no config.yaml")?;
    let mut flags: BTreeMap<String, Value> = serde_saphyr::from_str(text)?;
    for source in sources.as_array().context("no sources")? {
        let source = source.get("secret").unwrap_or(&source["configMap"]);
        for item in source["items"].as_array().context("no items")? {
            let [name, key, path] =
                [&source["name"], &item["key"], &item["path"]].map(|text| text.as_str().unwrap_or_default());
            for value in flags.values_mut().filter(|value| **value == format!("/etc/etcd-sync/{path}")) {
                *value = format!("{name}/{key}").into();
            }
        }
    }
    Ok(flags)
}
