//! Redacted objects against a real API server, kubectl and Helm.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_harness::catalog::{Database, PRIMARY};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Output, run_program};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{self, APPS};
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions};
use etcd_sync_harness::tools::{self, HelmVersion, KubernetesVersion};
use etcd_sync_pair::Side;
use serde_json::{Value, json};

use crate::api::client::{COLLECTIONS, RESOURCES, Server};
use crate::api::redaction::{CANARY, FLAGS, REDACTED_ANNOTATION, WARNING};
use crate::api::seed::EDGE;

/// One object for each source of redaction (the built-in rule, `--exclude-data` and `--redact`), and a cluster-scoped
/// custom resource.
const OBJECTS: [&str; 4] = ["secret/login", "configmap/login", "widget/login", "pediacluster/edge"];

struct Site {
    server: Server,
    plane: ControlPlane,
    etcd: Cluster,
}

#[tokio::test(flavor = "multi_thread")]
async fn redacted_objects_leak_no_values_and_are_rejected_on_apply() -> Result<()> {
    let site = Site::start().await?;
    site.only_harmless_annotations_are_stored().await?;
    site.clients_get_warnings().await?;
    site.the_api_server_refuses_the_objects().await
}

impl Site {
    /// Starts a cluster that the catalog reads twice: from etcd, and as a PediaCluster.
    async fn start() -> Result<Site> {
        let etcd = Cluster::start(ClusterOptions::default()).await?;
        let options = PlaneOptions { controllers: false, ..PlaneOptions::default() };
        let plane = ControlPlane::start("redaction", &etcd, options).await?;
        create_objects(&plane).await?;
        let own = [format!("--primary-name={PRIMARY}"), format!("--kubeconfig={}", plane.kubeconfig_file().display())];
        let flags = [etcd.flags(Side::Primary), own.into(), FLAGS.map(String::from).into()].concat();
        let server = Server::start_command(&Database::sqlite()?, "run", &flags).await?;
        await_true("both feeds have the objects", WAIT_TIMEOUT, || async {
            let path = "any?resources=/secrets,/configmaps,dr.example.com/widgets&names=login";
            let pedia_clusters = format!("{RESOURCES}/apis/cluster.clusterpedia.io/v1alpha2/pediaclusters");
            let found = server.admin.names(&format!("{COLLECTIONS}/{path}")).await?;
            Ok(found.len() == 6 && server.admin.names(&pedia_clusters).await?.len() == 1)
        })
        .await
        .with_context(|| server.catalog.process.tail())?;
        let cluster = json!({
            "server": format!("https://localhost:{}{RESOURCES}/clusters/{PRIMARY}", server.catalog.port()),
            "certificate-authority": server.file("ca.crt"),
        });
        let user = json!({"client-certificate": server.file("admin.crt"), "client-key": server.file("admin.key")});
        let kubeconfig = json!({
            "current-context": "it", "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
            "clusters": [{"name": "it", "cluster": cluster}], "users": [{"name": "it", "user": user}],
        });
        std::fs::write(server.file("catalog.yaml"), kubeconfig.to_string())?;
        Ok(Site { server, plane, etcd })
    }

    async fn only_harmless_annotations_are_stored(&self) -> Result<()> {
        self.server.catalog.ensure_absent(CANARY)?;
        self.server.catalog.ensure_absent(&STANDARD.encode(CANARY))?;
        let found = self.server.admin.json(&format!("{COLLECTIONS}/any?groups=*&names=login,edge")).await?;
        let items = found["items"].as_array().context("no items")?;
        ensure!(items.len() == 7, "{found}");
        for annotations in items.iter().map(|item| &item["metadata"]["annotations"]) {
            let names = ["kubernetes.io/change-cause", "meta.helm.sh/release-name", "catalog.etcd-sync.io/redacted"];
            assert_eq!(names.map(|name| &annotations[name]), ["", "shop", "true"]);
        }
        let diff = self.server.catalog.command(&["diff", PRIMARY, EDGE, "secrets", "-o", "json"]).await?;
        let diff: Value = serde_json::from_str(&diff.stdout)?;
        assert_eq!(["equal", "different", "redacted"].map(|name| &diff["summary"][name]), [0, 0, 1]);
        ensure!(diff["items"][0]["fields"].to_string().contains("change-cause"), "{diff}");
        Ok(())
    }

    async fn clients_get_warnings(&self) -> Result<()> {
        // Store the invalid value under a resource that the API server does not serve, so that only the catalog reads
        // it.
        self.etcd
            .put("/registry/example.org/gadgets/apps/broken", r#"{"apiVersion":"example.org/v1","kind":"Gadget"}"#)
            .await?;
        let flagged = format!("{RESOURCES}/clusters/{PRIMARY}/apis/example.org/v1/namespaces/{APPS}/gadgets/broken");
        await_true("the row is flagged", WAIT_TIMEOUT, || async {
            Ok(self.server.admin.get(&flagged).await?.status == 200)
        })
        .await?;
        for (path, expected) in [
            (format!("{RESOURCES}/api/v1/secrets?labelSelector=owner%3Dnobody"), 1),
            (format!("{RESOURCES}/clusters/{EDGE}/api/v1/configmaps?names=none"), 1),
            (format!("{RESOURCES}/clusters/{PRIMARY}/api/v1/namespaces/{APPS}/secrets/login?versions=true"), 1),
            (format!("{RESOURCES}/clusters/{EDGE}/apis/dr.example.com/v1/namespaces/{APPS}/widgets/login"), 1),
            (format!("{COLLECTIONS}/kuberesources?limit=1"), 1),
            (format!("{RESOURCES}/clusters/{PRIMARY}/api/v1/secrets?watch=true&timeoutSeconds=1"), 1),
            (flagged, 1),
            (format!("{RESOURCES}/api/v1/namespaces"), 0),
        ] {
            let reply = self.server.admin.get(&path).await?;
            let count = reply.warnings().iter().filter(|warning| warning.contains(WARNING)).count();
            assert_eq!((reply.status, count), (200, expected), "{path}");
        }
        let catalog = self.server.file("catalog.yaml");
        for version in [HelmVersion::V4_3, HelmVersion::V3_22] {
            let listed = self.run(&tools::helm(version)?, &catalog, &["list", "-A"]).await?;
            ensure!(listed.stderr.contains(&format!("secrets {WARNING}")), "{listed:?}");
        }
        // `kubectl describe` decodes a Secret into its Go type, so the redacted object must still be a valid Secret.
        let described = self.kubectl(&catalog, &["describe", "secret", "login"]).await?;
        ensure!(described.contains_text("password: 0 bytes") && described.stderr.contains(WARNING), "{described:?}");
        let history = format!("history {PRIMARY} secrets {APPS}/login -o json");
        for line in ["search login -o yaml", &history] {
            let printed = self.server.catalog.command(&line.split(' ').collect::<Vec<_>>()).await?;
            ensure!(printed.stderr.matches("has redacted objects").count() == 1, "{printed:?}");
        }
        Ok(())
    }

    async fn the_api_server_refuses_the_objects(&self) -> Result<()> {
        let (catalog, live) = (self.server.file("catalog.yaml"), self.plane.kubeconfig_file());
        let read = async |kubeconfig: &Path| {
            let output = self.kubectl(kubeconfig, &[&["get", "-o", "json"], &OBJECTS[..]].concat()).await?;
            serde_json::from_str::<Value>(&output.stdout).with_context(|| output.stderr.clone())
        };
        let (before, printed) = (read(&live).await?, read(&catalog).await?);
        let with_metadata = |keys: &[&str]| {
            let mut list = printed.clone();
            for item in list["items"].as_array_mut().into_iter().flatten() {
                item["metadata"].as_object_mut().expect("metadata").retain(|key, _| keys.contains(&key.as_str()));
            }
            list
        };
        let cleaned = with_metadata(&["name", "namespace", "labels", "annotations"]);
        let bare_secret = with_metadata(&["name", "namespace"])["items"][0].clone();
        let file = self.server.file("input.json");
        let all = ["apply", "apply --server-side --force-conflicts", "replace", "create", "apply --force"];
        // Omit the PediaCluster. Its status keeps changing, so its old `resourceVersion` would only cause a conflict.
        let mut with_versions = printed.clone();
        with_versions["items"].as_array_mut().context("no items")?.pop();
        for (input, commands, objects) in [
            (&with_versions, &all[..3], 3),
            (&cleaned, &all[..2], 4),
            (&cleaned, &all[3..4], 4),
            (&bare_secret, &all, 1),
        ] {
            std::fs::write(&file, input.to_string())?;
            for command in commands {
                let args: Vec<_> = command.split(' ').chain(["-f", file.to_str().context("not UTF-8")?]).collect();
                let output = self.kubectl(&live, &args).await?;
                let refusals = output.stderr.matches(&format!("Invalid value: \"{REDACTED_ANNOTATION}\"")).count();
                ensure!(
                    output.code == Some(1) && output.stdout.is_empty() && refusals >= objects,
                    "{command}: {output:?}"
                );
            }
        }
        let content = |list: &Value| {
            let parts =
                |item: &Value| [&item["data"], &item["spec"], &item["metadata"]["annotations"]].map(Value::clone);
            list["items"].as_array().into_iter().flatten().map(parts).collect::<Vec<_>>()
        };
        assert_eq!(content(&read(&live).await?), content(&before));
        Ok(())
    }

    async fn kubectl(&self, kubeconfig: &Path, args: &[&str]) -> Result<Output> {
        self.run(&KubernetesVersion::default().program("kubectl")?, kubeconfig, &[&["-n", APPS], args].concat()).await
    }

    async fn run(&self, program: &Path, kubeconfig: &Path, args: &[&str]) -> Result<Output> {
        let args: Vec<String> = args.iter().map(ToString::to_string).collect();
        let (kubeconfig, home) = (kubeconfig.to_string_lossy(), self.server.folder.path().to_string_lossy());
        run_program(program, &args, &[("KUBECONFIG", &kubeconfig), ("HOME", &home)], WAIT_TIMEOUT).await
    }
}

/// Applies [`OBJECTS`] with kubectl. Their annotations repeat a value, as those of KubeVela, kopf and kapp do.
pub async fn create_objects(plane: &ControlPlane) -> Result<()> {
    let (api, folder) = (plane.api(), tempfile::tempdir()?);
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../charts/etcd-sync-catalog/files");
    api.create_all(&[objects::namespace(APPS), objects::namespace("clusterpedia-system")]).await?;
    api.create(&objects::crd("Widget", "Namespaced")).await?;
    for plural in ["pediaclusters", "clustersyncresources"] {
        let crd = std::fs::read_to_string(files.join(format!("cluster.clusterpedia.io_{plural}.yaml")))?;
        api.create(&serde_saphyr::from_str(&crd)?).await?;
    }
    plane.kubectl(&["wait", "--for=condition=Established", "--timeout=3m", "crd", "--all"]).await?;

    let object = |api_version: &str, kind: &str, field: &str, content: Value| {
        let annotations = json!({
            "app.oam.dev/last-applied-configuration": json!({field: {"password": STANDARD.encode(CANARY)}}).to_string(),
            "kopf.zalando.org/last-handled-configuration": CANARY,
            "kapp.k14s.io/original-diff": CANARY,
            "kubernetes.io/change-cause": format!("kubectl create secret generic login --from-literal=password={CANARY}"),
            "meta.helm.sh/release-name": "shop",
        });
        let name = if kind == "PediaCluster" { EDGE } else { "login" };
        json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "annotations": annotations}, field: content})
    };
    let resources = json!([
        {"group": "", "resources": ["secrets", "configmaps"]}, {"group": "dr.example.com", "resources": ["widgets"]},
    ]);
    let (certificate, key) = plane.issue_client("edge", Some("system:masters"))?;
    let encoded = |file: &Path| anyhow::Ok(STANDARD.encode(std::fs::read(file)?));
    let spec = json!({
        "apiserver": format!("https://{}", plane.address()), "caData": encoded(&plane.authority_file())?,
        "certData": encoded(&certificate)?, "keyData": encoded(&key)?, "syncResources": resources,
    });
    let items = [
        object("v1", "Secret", "data", json!({"password": STANDARD.encode(CANARY)})),
        object("v1", "ConfigMap", "data", json!({"password": CANARY})),
        object("dr.example.com/v1", "Widget", "spec", json!({"password": CANARY, "size": 1})),
        object("cluster.clusterpedia.io/v1alpha2", "PediaCluster", "spec", spec),
    ];
    let file = folder.path().join("objects.json");
    std::fs::write(&file, json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?;
    plane.kubectl(&["-n", APPS, "apply", "-f", &file.to_string_lossy()]).await.map(drop)
}
