//! `rewind` with a snapshot of one control plane that has no standby.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Output, run_program};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions, objects, path};
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::{Value, json};
use tempfile::TempDir;

const PODS: &str = "/api/v1/namespaces/default/pods";
/// Strings that a YAML parser could read as something else.
const AMBIGUOUS: [&str; 20] = [
    "yes",
    "N",
    "~",
    "010",
    "0o7",
    "0x1f",
    "1_000",
    "1e3",
    ".inf",
    "1:20",
    "2026-01-01",
    "",
    " a ",
    "a\n b\n\n",
    "\n a",
    "a\tb\r\n",
    "- #",
    "<<",
    "a\n---\nb",
    "a\u{2028}b\u{feff}",
];

/// A control plane with encrypted Secrets, and a shell for it.
pub struct Fixture {
    pub plane: ControlPlane,
    pub etcd: Cluster,
    pub folder: TempDir,
}

#[tokio::test(flavor = "multi_thread")]
async fn application_returns_from_a_snapshot_without_a_standby() -> Result<()> {
    let fixture = Fixture::start(encryption("aescbc", 1)).await?;
    std::fs::write(fixture.folder.path().join("keys.yaml"), encryption("aescbc", 1))?;
    let application = fixture.install().await?;
    fixture.etcd.snapshot_save(&fixture.folder.path().join("snapshot.db")).await?;
    fixture.show_agrees_with_kubectl().await.context("show")?;
    fixture.one_command_restores(&application).await.context("restore")?;
    fixture.readme_restores_a_namespace().await.context("the README")?;
    fixture.rotated_key_of_the_same_name_is_refused_with_working_advice().await.context("a rotated key")
}

pub fn encryption(provider: &str, key: u8) -> String {
    let providers = json!([{provider: {"keys": [{"name": "key1", "secret": BASE64_STANDARD.encode([key; 32])}]}}]);
    let resources = json!([{"resources": ["secrets"], "providers": providers}]);
    json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources})
        .to_string()
}

impl Fixture {
    pub async fn start(encryption: String) -> Result<Fixture> {
        let etcd = Cluster::start(ClusterOptions::default()).await?;
        let options = PlaneOptions { encryption: Some(encryption), ..PlaneOptions::default() };
        Ok(Fixture { plane: ControlPlane::start("primary", &etcd, options).await?, etcd, folder: tempfile::tempdir()? })
    }

    async fn install(&self) -> Result<Vec<Value>> {
        let api = self.plane.api();
        let mut settings = objects::config_map("default", "web", &[]);
        let texts = AMBIGUOUS.map(str::to_owned).into_iter().chain(["long  text ".repeat(30) + "end"]);
        settings["data"] = texts.enumerate().map(|(index, text)| (index.to_string(), text)).collect();
        settings["data"]["on"] = json!("off");
        for object in [
            settings,
            objects::crd("Widget", "Namespaced"),
            objects::namespace("shop"),
            objects::config_map("shop", "settings", &[]),
            objects::namespace("vault"),
            objects::config_map("vault", "settings", &[]),
            objects::secret("vault", "login", &[]),
            objects::secret("default", "web", &[]),
        ] {
            api.create(&object).await?;
        }
        self.succeed("kubectl create deployment web --image=web; kubectl expose deployment web --port=80").await?;
        self.succeed("kubectl wait --for=condition=Established crd --all").await?;
        api.create(&objects::custom("Widget", "default", "web", &[])).await?;
        self.await_pods(1).await?;
        let listed = self.plane.kubectl(&["get", "deploy,svc,cm,secret,widget", "web", "--output=json"]).await?;
        Ok(serde_json::from_value(serde_json::from_str::<Value>(&listed)?["items"].take())?)
    }

    /// Both outputs pass through kubectl's own parser. Controllers may still write the Deployment's status.
    async fn show_agrees_with_kubectl(&self) -> Result<()> {
        let parse =
            "kubectl annotate --local -f - a=b -o json | jq -S 'if .kind == \"Deployment\" then .spec else . end'";
        let show =
            "etcd-sync rewind show --from snapshot.db --encryption-config keys.yaml --namespace default --name web";
        for kind in ["deploy", "svc", "cm", "secret", "widget"] {
            let ours = self.succeed(&format!("{show} --kind {kind} --show-values | {parse}")).await?;
            let theirs = self.succeed(&format!("kubectl get {kind} web -o json | {parse}")).await?;
            ensure!(ours == theirs, "{ours}\n{theirs}");
        }
        for format in ["yaml", "json"] {
            let applied = self.shell(&format!("{show} --kind secret -o {format} | kubectl apply -f -")).await?;
            ensure!(applied.code == Some(1) && applied.stderr.contains("do not apply"), "{applied:?}");
        }
        self.succeed("kubectl patch cm web --patch '{\"data\": {\"on\": \"edited\"}}'").await?;
        self.succeed(&format!("{show} --kind cm --export | kubectl apply -f -")).await?;
        ensure!(self.succeed("kubectl get cm web -o jsonpath='{.data.on}'").await? == "off");
        let locked = self.shell("etcd-sync rewind show --from snapshot.db --kind secrets").await?;
        ensure!(locked.code == Some(1) && locked.stderr.contains("--encryption-config"), "{locked:?}");
        Ok(())
    }

    async fn one_command_restores(&self, application: &[Value]) -> Result<()> {
        self.succeed("kubectl delete deploy,svc,cm,secret,widget web").await?;
        self.await_pods(0).await?;
        let restore = "etcd-sync rewind restore --from snapshot.db --namespace default --encryption-config keys.yaml";
        let printed = self.succeed(&format!("{restore} --credentials=restore --yes")).await?;
        ensure!(printed.contains("/registry/pods/default/web-"), "the skipped pod is not named: {printed}");
        for before in application {
            let after = self.plane.api().need(&path(before)?).await?;
            ensure!(
                after["metadata"]["uid"] == before["metadata"]["uid"] && after["spec"] == before["spec"],
                "{after}"
            );
        }
        self.await_pods(1).await
    }

    async fn readme_restores_a_namespace(&self) -> Result<()> {
        self.succeed("kubectl delete namespace shop vault; kubectl delete secret web").await?;
        let readme = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../README.md"))?;
        let mut codes = Vec::new();
        for line in readme.lines().filter(|line| line.starts_with("etcd-sync rewind") && line.contains("snapshot.db")) {
            let answered = line.replace("rewind restore", "rewind restore --credentials=restore --yes");
            codes.extend(self.shell(&answered).await?.code);
        }
        ensure!(codes == [0, 0, 1, 0], "list, show, diff and restore ended with {codes:?}");
        self.succeed("kubectl get -n shop cm settings").await.map(drop)
    }

    async fn rotated_key_of_the_same_name_is_refused_with_working_advice(&self) -> Result<()> {
        self.plane.kill_controllers()?;
        self.plane.change_encryption(&encryption("aescbc", 2)).await?;
        self.plane.api().create(&objects::secret("default", "new", &[])).await?;
        let restore = "etcd-sync rewind restore --from snapshot.db --namespace vault --credentials=restore -y";
        let refused = self.shell(&format!("{restore} --encryption-config keys.yaml")).await?;
        ensure!(refused.code == Some(1) && refused.contains_text("--snapshot-encryption-config"), "{refused:?}");
        ensure!(self.etcd.get("/registry/namespaces/vault").await?.is_none(), "{refused:?}");
        let present = self.plane.encryption_file()?;
        let keys = format!("--snapshot-encryption-config keys.yaml --encryption-config {}", present.display());
        self.succeed(&format!("{restore} {keys}; kubectl get -n vault cm/settings; kubectl get secrets -A")).await?;
        let login = self.plane.api().need("/api/v1/namespaces/vault/secrets/login").await?;
        let new = self.plane.api().need("/api/v1/namespaces/default/secrets/new").await?;
        let keys =
            |secret: &Value| secret["data"].as_object().map(|data| data.values().filter(|value| **value != "").count());
        ensure!(keys(&login) == keys(&new) && keys(&login) > Some(0), "{login}");
        Ok(())
    }

    async fn await_pods(&self, count: usize) -> Result<()> {
        let has_count =
            || async { Ok(self.plane.api().need(PODS).await?["items"].as_array().map(Vec::len) == Some(count)) };
        await_true("the Deployment has its number of pods", WAIT_TIMEOUT, has_count).await
    }

    pub async fn succeed(&self, script: &str) -> Result<String> {
        let output = self.shell(script).await?;
        ensure!(output.code == Some(0), "{script}: {output:?}");
        Ok(output.stdout)
    }

    pub async fn shell(&self, script: &str) -> Result<Output> {
        let kubectl = self.plane.options().version.directory()?;
        let [own, helm] = [tools::etcd_sync()?, tools::helm(HelmVersion::default())?].map(|it| it.with_file_name(""));
        let programs = format!("{}:{}:{}:/usr/bin:/bin", own.display(), helm.display(), kubectl.display());
        let kubeconfig = self.plane.kubeconfig_file();
        let environment = [
            ("PATH", programs.as_str()),
            ("HOME", &self.folder.path().to_string_lossy()),
            ("KUBECONFIG", &kubeconfig.to_string_lossy()),
            ("ETCD_SYNC_PRIMARY_ENDPOINTS", &self.etcd.endpoint(0)),
        ];
        let arguments = ["-c".to_owned(), format!("set -eo pipefail; cd; {script}")];
        run_program(Path::new("/bin/bash"), &arguments, &environment, WAIT_TIMEOUT).await
    }
}
