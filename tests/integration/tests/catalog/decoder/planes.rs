//! Every value that a real API server stores decodes to the JSON that the same server returns.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use common_kms::Kms;
use etcd_sync_catalog_core::decode::{Decoded, Decoder, api_key, built_in_kinds};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::row::{Flag, Row};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::object::Encoding;
use etcd_sync_core::object::encryption::{EncryptionConfig, Keyring};
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kms_plugin::KmsPlugin;
use etcd_sync_harness::kube::objects::{APPS, namespace};
use etcd_sync_harness::kube::{Api, ControlPlane, PlaneOptions, built_in_samples};
use etcd_sync_harness::tools::{self, KubernetesVersion};
use serde_json::{Value, json};

use super::{CLUSTER, differences, lossless_decoder, origin};

/// Alpha resources of other releases. The catalog learns their kinds from their values.
const NOT_IN_1_36: [&str; 4] = ["compositepodgroups", "evictionrequests", "evictions", "podschedulingcontexts"];

/// An encryption configuration with test-only static keys.
const STATIC_KEYS: &str = "\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets, gadgets.example.com]
  providers: [{aescbc: {keys: [{name: a, secret: dGVzdC1vbmx5LWFlc2NiYw==}]}}]
- resources: ['*.apps']
  providers: [{aesgcm: {keys: [{name: b, secret: dGVzdC1vbmx5LWFlc2djbQ==}]}}]
";

#[tokio::test]
async fn decoded_objects_match_api_server_with_kms_and_cbor() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let plugin = KmsPlugin::start(folder.path())?;
    let site =
        Site::start(KubernetesVersion::default(), &plugin.config(&["*.*"]), "AllAlpha=true,AllBeta=true").await?;
    let compared = site.compare_all(Encoding::Cbor).await?;
    ensure!(compared.len() > 55, "only {} resources were compared", compared.len());
    // The catalog's list of built-in kinds is that of 1.36.
    if KubernetesVersion::default() == KubernetesVersion::V1_36 {
        let missing: Vec<_> = built_in_kinds().iter().filter(|kind| !compared.contains(&kind.resource)).collect();
        ensure!(missing.is_empty(), "no object of these kinds was compared: {missing:?}");
        for kind in built_in_kinds() {
            assert_eq!(Some(kind), discover(site.plane.api(), &kind.resource).await?.as_ref());
        }
    }
    site.compare_events().await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn decoded_objects_match_api_server_1_34_with_static_keys() -> Result<()> {
    let site = Site::start(KubernetesVersion::V1_34, STATIC_KEYS, "").await?;
    let compared = site.compare_all(Encoding::Json).await?;
    ensure!(compared.len() > 55, "only {} resources were compared", compared.len());

    // Without the keys, the encrypted objects still have rows.
    let stored = site.etcd.get("/registry/deployments/apps/deployment4").await?.context("no Deployment")?;
    let other = Keyring::new(&EncryptionConfig::parse(&STATIC_KEYS.replace("name: b", "name: c"))?)?;
    let reason = other.decrypt(&stored.key, &stored.value).err().context("another key decrypts the value")?.to_string();
    let origin = origin("/registry/deployments/apps/deployment4", stored.mod_revision);
    let row = site.decoder.etcd_value(origin, Err(&reason)).context("no row")?.row.row;
    assert_eq!(
        (row.flag, &*row.kind, &*row.version, &*row.name),
        (Some(Flag::CannotBeDecrypted), "Deployment", "v1", "deployment4")
    );
    Ok(())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn decoded_objects_match_the_oldest_and_the_newest_api_server() -> Result<()> {
    for version in [KubernetesVersion::V1_31, KubernetesVersion::V1_37] {
        let site = Site::start(version, STATIC_KEYS, "").await?;
        let compared = site.compare_all(Encoding::Json).await.with_context(|| version.line())?;
        ensure!(compared.len() > 50, "only {} resources were compared", compared.len());
    }
    Ok(())
}

/// 1.31 returns `creationTimestamp: null` in templates, which the catalog omits as later releases do.
fn remove_null_timestamps(value: &mut serde_json::Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, value| name != "creationTimestamp" || !value.is_null());
        fields.values_mut().for_each(remove_null_timestamps);
    }
}

/// A control plane without controllers that has an object of every kind.
struct Site {
    plane: ControlPlane,
    etcd: Cluster,
    encryption: EncryptionConfig,
    decoder: Decoder,
}

impl Site {
    async fn start(version: KubernetesVersion, encryption: &str, gates: &str) -> Result<Site> {
        let etcd = Cluster::start(ClusterOptions::default()).await?;
        let options = PlaneOptions {
            version,
            controllers: false,
            encryption: Some(encryption.to_owned()),
            feature_gates: gates.to_owned(),
            apiserver_args: vec![
                "--runtime-config=api/all=true".to_owned(),
                "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition".to_owned(),
            ],
            ..PlaneOptions::default()
        };
        let plane = ControlPlane::start("decoder", &etcd, options).await?;
        plane.api().create(&namespace(APPS)).await?;
        create_built_in(plane.api(), version).await?;
        create_custom(plane.api()).await?;
        Ok(Site { plane, etcd, encryption: EncryptionConfig::parse(encryption)?, decoder: lossless_decoder()? })
    }

    /// Compares all stored objects with the API's, and returns their resources.
    async fn compare_all(&self, custom_encoding: Encoding) -> Result<BTreeSet<GroupResource>> {
        let all = dump(&self.etcd.client(), &KeyRange::prefix(b"/registry/"), self.etcd.revision().await?).await?;
        let all: Vec<KeyValue> = all.into_values().collect();
        let keyring = Keyring::new(&self.encryption)?;
        Kms::new(&self.encryption).unwrap_keys(&keyring, &all).await?;
        let (mut compared, mut failures) = (BTreeSet::new(), Vec::new());
        for mut stored in all {
            let key = String::from_utf8(stored.key.to_vec())?;
            // The API server keeps rewriting a few objects, such as its Lease. So repeat until etcd and the API return
            // the same revision.
            loop {
                let plain = keyring.decrypt(&stored.key, &stored.value)?;
                let Some(decoded) = self.decoder.etcd_value(origin(&key, stored.mod_revision), Ok(&plain)) else {
                    break;
                };
                let row = &decoded.row.row;
                ensure!(row.flag.is_none() && decoded.unknown_fields == 0, "{key}: {}", row.object.0);
                if row.resource.group == "example.com" {
                    ensure!(Encoding::of(&plain) == Some(custom_encoding) && plain != stored.value, "{key}");
                } else if row.resource.resource != "customresourcedefinitions"
                    && !NOT_IN_1_36.contains(&&*row.resource.resource)
                {
                    ensure!(built_in_kinds().iter().any(|kind| kind.resource == row.resource), "{key} is not built in");
                }
                let live = self.plane.api().get(&path(row)).await?;
                let revision = stored.mod_revision.to_string();
                match live.filter(|live| live["metadata"]["resourceVersion"] == revision) {
                    Some(mut live) => {
                        // The decoder applies no defaults. A claim's phase `Pending` is the only default that etcd does
                        // not store.
                        if row.kind == "PersistentVolumeClaim" && live["status"] == json!({"phase": "Pending"}) {
                            live["status"] = json!({});
                        }
                        // From the same stored bytes, 1.34 returns `devices: null` and 1.36 omits the field.
                        if row.kind == "ResourceSlice"
                            && row.version != "v1alpha3"
                            && let Some(spec) = live["spec"].as_object_mut()
                        {
                            spec.retain(|name, value| name != "devices" || !value.is_null());
                        }
                        // A ControllerRevision stores its data as JSON.
                        if self.plane.options().version == KubernetesVersion::V1_31 && row.kind != "ControllerRevision"
                        {
                            remove_null_timestamps(&mut live);
                        }
                        failures.extend(differences(&decoded, live)?.iter().map(|found| format!("{key}: {found}")));
                        self.compare_definition(&decoded).await?;
                        compared.insert(row.resource.clone());
                        break;
                    }
                    None => match self.etcd.get(&key).await? {
                        Some(newer) if newer.mod_revision == stored.mod_revision => {
                            anyhow::bail!("{key} is not at {}", path(row))
                        }
                        Some(newer) => stored = newer,
                        None => break,
                    },
                }
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        ensure!(compared.contains(&GroupResource::new("example.com", "gadgets")), "no custom resource was compared");
        Ok(compared)
    }

    /// Compares the resource that a CRD defines with its discovery.
    async fn compare_definition(&self, decoded: &Decoded) -> Result<()> {
        let row = &decoded.row.row;
        ensure!(decoded.defines.is_some() == (row.kind == "CustomResourceDefinition"), "{}", row.key);
        let Some(defined) = decoded.defines.as_ref().filter(|kind| kind.resource.group == "example.com") else {
            return Ok(());
        };
        let (api, group) = (self.plane.api(), "/apis/example.com");
        let discovered = discover(api, &defined.resource).await?.context("not served")?;
        let versions = api.need(group).await?["versions"].as_array().context("no versions")?.clone();
        let versions = versions.iter().filter_map(|version| version["version"].as_str()).map(str::to_owned).collect();
        assert_eq!(*defined, Kind { versions, same_in_all_versions: true, ..discovered });
        Ok(())
    }

    /// Checks that an Event decodes to the same row from both API groups.
    async fn compare_events(&self) -> Result<()> {
        let api = self.plane.api();
        let events = api.need(&format!("/apis/events.k8s.io/v1/namespaces/{APPS}/events")).await?;
        let events = events["items"].as_array().filter(|items| items.len() >= 2).context("too few events")?;
        let kind =
            Kind { resource: GroupResource::new("events.k8s.io", "events"), kind: "Event".into(), ..Kind::default() };
        for event in events {
            let decoded =
                self.decoder.api_object(CLUSTER, &kind, "v1", event.to_string().as_bytes()).context("no row")?;
            let row = &decoded.row.row;
            assert_eq!(row.key, api_key(&GroupResource::new("", "events"), APPS, &row.name));
            assert_eq!(differences(&decoded, api.need(&path(row)).await?)?, [""; 0]);
        }
        Ok(())
    }
}

fn base(group: &str, version: &str) -> String {
    if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") }
}

fn path(row: &Row) -> String {
    let namespace = if row.namespace.is_empty() { String::new() } else { format!("/namespaces/{}", row.namespace) };
    format!("{}{namespace}/{}/{}", base(&row.resource.group, &row.version), row.resource.resource, row.name)
}

async fn served(api: &Api, base: &str, resource: &str) -> Result<Option<Value>> {
    let list = api.get(base).await?.unwrap_or_default();
    Ok(list["resources"].as_array().into_iter().flatten().find(|found| found["name"] == resource).cloned())
}

/// The discovery data of a resource in the first version that serves it.
async fn discover(api: &Api, resource: &GroupResource) -> Result<Option<Kind>> {
    let versions = match resource.group.as_str() {
        "" => json!([{"version": "v1"}]),
        group => api.need(&format!("/apis/{group}")).await?["versions"].clone(),
    };
    for version in versions.as_array().into_iter().flatten().filter_map(|version| version["version"].as_str()) {
        if let Some(mut found) = served(api, &base(&resource.group, version), &resource.resource).await? {
            (found["singular"], found["versions"]) = (found["singularName"].clone(), json!([version]));
            return Ok(Some(Kind { resource: resource.clone(), ..serde_json::from_value(found)? }));
        }
    }
    Ok(None)
}

/// Creates the objects with which Kubernetes tests its own storage.
async fn create_built_in(api: &Api, version: KubernetesVersion) -> Result<()> {
    for sample in built_in_samples(version)? {
        let base = base(&sample.group, &sample.version);
        let Some(resource) = served(api, &base, &sample.resource).await? else { continue };
        let mut object = sample.object;
        object["kind"] = resource["kind"].clone();
        object["apiVersion"] = format!("{}/{}", sample.group, sample.version).trim_start_matches('/').into();
        let namespace = if resource["namespaced"] == true { format!("/namespaces/{APPS}") } else { String::new() };
        let collection = format!("{base}{namespace}/{}", sample.resource);
        let answer = api.request("POST", &collection, Some(&object)).await?;
        ensure!([201, 409].contains(&answer.status), "{collection}: {}", answer.text());
    }
    Ok(())
}

/// Creates CRDs with identical and with differing versions, and a custom resource with every type of value.
async fn create_custom(api: &Api) -> Result<()> {
    let version = |name: &str, storage: bool, field: &str| {
        let properties = json!({field: {"type": "string"}});
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": properties});
        json!({"name": name, "served": true, "storage": storage, "schema": {"openAPIV3Schema": schema},
            "subresources": {"status": {}}, "selectableFields": [{"jsonPath": format!(".{field}")}],
            "additionalPrinterColumns": [{"name": field, "type": "string", "jsonPath": format!(".{field}")}]})
    };
    let crd = |group: &str, versions: Vec<Value>, conversion: Value| {
        let names = json!({"plural": "gadgets", "kind": "Gadget", "shortNames": ["gd"], "categories": ["all"]});
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("gadgets.{group}")},
            "spec": {"group": group, "scope": "Namespaced", "names": names, "versions": versions, "conversion": conversion}})
    };
    let long = "v1-with-a-version-name-that-is-longer-than-most-columns-allow";
    let names = ["v2alpha1", long, "v1", "v10beta2", "v2", "another"];
    api.create(&crd("example.com", names.map(|name| version(name, name == long, "color")).into(), Value::Null)).await?;
    // This CRD has no objects, so its webhook is never called.
    let service = json!({"namespace": APPS, "name": "converter", "path": "/convert"});
    let webhook = json!({"strategy": "Webhook", "webhook": {"clientConfig": {"service": service}, "conversionReviewVersions": ["v1"]}});
    api.create(&crd("example.org", vec![version("v1", true, "color"), version("v2", false, "size")], webhook)).await?;
    let published = std::fs::read_to_string(tools::crds()?.join("cert-manager.io_certificates.yaml"))?;
    api.create(&serde_saphyr::from_str(&published)?).await?;

    await_true("all versions are served", WAIT_TIMEOUT, || async {
        let group = api.get("/apis/example.com").await?.unwrap_or_default();
        Ok(group["versions"].as_array().is_some_and(|versions| versions.len() == names.len()))
    })
    .await?;
    let numbers =
        json!([0, -1, 255, 65_536, i64::MAX, i64::MIN, 0.5, 100_000.5, 0.1, 1e21, 1e-7, 5.960_464_477_539_063e-8]);
    let gadget = json!({"apiVersion": format!("example.com/{long}"), "kind": "Gadget",
        "metadata": {"name": "one", "namespace": APPS, "labels": {"a": "b"}},
        "spec": {"numbers": numbers, "text": "<é\n\"\\\u{1}😀\u{2028}>", "empty": [{}, [], "", null], "flags": [true, false]}});
    api.create(&gadget).await?;
    Ok(())
}
