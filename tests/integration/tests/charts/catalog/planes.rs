//! The catalog beside an installed synchronizer, with each kind of storage.

use std::fs;
use std::os::unix::fs::chown;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map, namespace};
use etcd_sync_harness::kube::{Api, NODE, PairOptions, path};
use etcd_sync_harness::postgres::Postgres;
use etcd_sync_harness::sites::{Sites, decoded, secret};
use etcd_sync_harness::soak;
use etcd_sync_harness::virtual_ip::VirtualIp;
use serde_json::{Value, json};

use super::{API_SERVICE, NAME, value_files};
use crate::helm::Helm;
use crate::live::LiveCluster;
use crate::release::output_text;
use crate::schemas::Schemas;
use crate::{NAMESPACE, object, template};

const HOST_PATH: &str = "/var/lib/etcd-sync-catalog";
const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/pediaclusters.cluster.clusterpedia.io";
const EXEC: &str = "kubectl -n cpaas-system exec deploy/etcd-sync-catalog -- etcd-sync-catalog";
/// The ConfigMap `prices` of the primary, which the API server encrypts.
const PRICES: &str = "/apis/clusterpedia.io/v1beta1/resources/clusters/site-a/api/v1/namespaces/apps/configmaps/prices";

struct Installation<'a> {
    sites: &'a Sites,
    standby: LiveCluster,
    helm: Helm,
    /// The values of the synchronizer's release, as Helm prints them.
    shared: Value,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn catalog_installs_and_upgrades_with_each_storage_type() -> Result<()> {
    let mut options = PairOptions::new();
    options.standby.aggregation = true;
    let mut sites = Sites::with([VirtualIp::new(), VirtualIp::new()], options).await?;
    sites.prepare().await?;
    let volumes = [tempfile::tempdir()?, tempfile::tempdir()?];
    for (name, volume) in [NAME, HOST_PATH].into_iter().zip(&volumes) {
        chown(volume.path(), Some(65532), None)?;
        sites.standby.node.folders.push((name.to_owned(), volume.path().to_owned()));
    }
    let installation = Installation::start(&sites).await?;
    let outcome = installation.run().await.with_context(|| installation.standby.logs(NAME));
    sites.pair.explain(None, outcome)
}

impl Installation<'_> {
    async fn start(sites: &Sites) -> Result<Installation<'_>> {
        let standby = LiveCluster::start_without_workloads(&sites.pair.standby, &sites.standby).await?;
        let mut values: Value = serde_saphyr::from_str(&sites.minimal_values())?;
        values["replicas"] = 1.into();
        values["console"] = json!({"enabled": false});
        values["config"] = json!({"rule": ["exclude configmaps name=private"]});
        let helm = Helm::new()?;
        standby.install(&helm, &values, &[]).await?;
        let shared =
            helm.command_for_cluster(&standby.plane, &["get", "values", "etcd-sync", "-o", "json"])?.output()?;
        let shared = serde_json::from_slice(&shared.stdout)?;
        for name in ["prices", "private"] {
            sites.pair.primary.api().create(&config_map(APPS, name, &[])).await?;
        }
        Ok(Installation { sites, standby, helm: super::helm()?, shared })
    }

    async fn run(&self) -> Result<()> {
        self.renderings_are_valid().await?;
        for storage in node_storage().into_iter().chain([json!({}), postgres_storage()]) {
            self.pods_are_restricted(&storage).await.with_context(|| storage.to_string())?;
        }
        self.install_and_upgrade(&json!({})).await.context("claim")?;
        self.rule_changes_take_effect().await.context("rules")?;
        self.standby.uninstall(&self.helm).await?;
        self.api().need(&format!("/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims/{NAME}")).await?;

        self.only_own_crds_are_accepted().await.context("CRDs")?;
        // These storage types differ from a PersistentVolumeClaim only in the pod's volume, so only `make soak`
        // installs them.
        for storage in node_storage().into_iter().filter(|_| soak::is_enabled()) {
            self.install_and_upgrade(&storage).await.with_context(|| storage.to_string())?;
            self.standby.uninstall(&self.helm).await?;
        }

        let postgres = Postgres::start().await?;
        let config = json!({"type": "postgres", "dsn": postgres.url()}).to_string();
        secret(&self.sites.pair, "database", &[("storage-config.yaml", config.into_bytes())]).await?;
        self.install_and_upgrade(&postgres_storage()).await.context("PostgreSQL")?;
        self.await_output(&format!("kubectl get --raw {PRICES}"), "\"prices\"").await.context("APIService")?;
        self.namespaces_can_be_deleted_without_the_api_service().await
    }

    fn api(&self) -> &Api {
        self.standby.plane.api()
    }

    fn values(&self, storage: &Value, history: &str) -> Value {
        let mut values = self.shared.clone();
        values["primaryName"] = "site-a".into();
        values["standbyName"] = "site-b".into();
        values["storage"] = storage.clone();
        // Disable the disk reserve, so that low free space on the test machine does not stop the catalog's feeds.
        let config = json!({"history": history, "database-reserve": 0});
        let user = json!({"kind": "ServiceAccount", "namespace": APPS, "name": "default"});
        values["catalog"] = json!({"config": config, "users": [user]});
        values
    }

    async fn renderings_are_valid(&self) -> Result<()> {
        let schemas = Schemas::from_api_server(self.api()).await?;
        for values in value_files() {
            // Skip the CRDs, because their schema is recursive. The API server validates them in the installation
            // tests.
            let args = ["--values", &values.to_string_lossy(), "--set=crds.install=false,apiService.enabled=true"];
            schemas.check(&self.helm.write_values_file("rendered.yaml", &self.helm.render_text(NAMESPACE, &args)?)?)?;
        }
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        let mut restricted = namespace("restricted");
        restricted["metadata"]["labels"] = labels;
        self.api().create(&restricted).await?;
        let metadata = json!({"name": NAME, "namespace": "restricted"});
        self.api().create(&json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})).await.map(drop)
    }

    async fn install_and_upgrade(&self, storage: &Value) -> Result<()> {
        self.standby.install(&self.helm, &self.values(storage, "24h"), &[]).await?;
        self.await_rollout().await?;
        self.await_output(&self.query_as_user().await?, "\"prices\"").await?;

        let certificate = format!("/api/v1/namespaces/{NAMESPACE}/secrets/etcd-sync-catalog-tls");
        let before = self.api().need(&certificate).await?["data"].take();
        let deleted = self.sites.pair.primary.api().create(&config_map(APPS, "deleted", &[])).await?;
        self.await_output(&format!("{EXEC} search deleted --cluster site-a"), "deleted ").await?;
        self.sites.pair.primary.api().delete(&path(&deleted)?).await?;
        let history = format!("{EXEC} history site-a configmaps apps/deleted -o json");
        let uid = deleted["metadata"]["uid"].as_str().context("a UID")?;
        self.await_output(&history, uid).await?;

        self.standby.upgrade(&self.helm, &self.values(storage, "48h")).await?;
        self.await_rollout().await?;
        ensure!(self.api().need(&certificate).await?["data"] == before, "the upgrade replaced the certificate");
        self.await_output(&self.query_as_user().await?, "\"prices\"").await?;
        // Only the database still has the deleted object, so the object shows whether the database survived the
        // upgrade.
        let (kept, is_temporary) = (output_text(&self.standby.shell(&history).await?), storage["type"] == "emptyDir");
        ensure!(kept.contains(uid) != is_temporary, "after the upgrade: {kept}");
        let notes = self.helm.command_for_cluster(&self.standby.plane, &["get", "notes", NAME])?.output()?;
        ensure!(output_text(&notes).contains("WARNING") == is_temporary, "{}", output_text(&notes));
        Ok(())
    }

    /// Waits until only ready pods of the current template exist.
    async fn await_rollout(&self) -> Result<()> {
        let deployment = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{NAME}");
        let pods = format!("/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app%3D{NAME}");
        await_until("the catalog is rolled out", WAIT_TIMEOUT, || async {
            let (deployment, pods) = (self.api().need(&deployment).await?, self.api().need(&pods).await?);
            let checksum = |pod: &Value| pod["metadata"]["annotations"]["checksum/config"].clone();
            let is_done = |pod: &Value| {
                let is_ready = pod["status"]["containerStatuses"][0]["ready"] == true;
                is_ready
                    && checksum(pod) == checksum(template(&deployment))
                    && pod["metadata"]["deletionTimestamp"].is_null()
            };
            let pods = pods["items"].as_array().context("a list has items")?;
            let done = deployment["spec"]["replicas"] == pods.len() && pods.iter().all(is_done);
            Ok((!done).then(|| deployment["status"].to_string()))
        })
        .await
    }

    /// Checks that the pods meet the `restricted` Pod Security Standard, apart from a host path.
    async fn pods_are_restricted(&self, storage: &Value) -> Result<()> {
        let values = self.helm.write_values_file("restricted.json", &self.values(storage, "24h").to_string())?;
        let objects = self.helm.render(NAMESPACE, &["--values", &values.to_string_lossy()])?;
        let (deployment, has_host_path) = (object(&objects, "Deployment", NAME)?, storage["type"] == "hostPath");
        let template = template(deployment);
        let metadata = json!({"name": NAME, "labels": template["metadata"]["labels"]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]});
        let answer = self.api().request("POST", "/api/v1/namespaces/restricted/pods?dryRun=All", Some(&pod)).await?;
        let only_violation = r#": restricted volume types (volume "database" uses restricted volume type "hostPath")"#;
        ensure!(
            if has_host_path { answer.text().ends_with(only_violation) } else { answer.status == 201 },
            "{}",
            answer.text()
        );
        Ok(())
    }

    /// A command that reads `prices` through the Service as one of `catalog.users`, and verifies the chart's certificate.
    async fn query_as_user(&self) -> Result<String> {
        let binding = json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "view"},
            "roleRef": {"kind": "ClusterRole", "name": "view"},
            "subjects": [{"kind": "ServiceAccount", "namespace": APPS, "name": "default"}],
        });
        let bindings = format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{APPS}/rolebindings");
        let created = self.api().request("POST", &bindings, Some(&binding)).await?;
        ensure!([201, 409].contains(&created.status), "{}", created.text());
        let service = self.api().need(&format!("/api/v1/namespaces/{NAMESPACE}/services/{NAME}")).await?;
        let address = service["spec"]["clusterIP"].as_str().context("a Service has an address")?;
        let tls = self.api().need(&format!("/api/v1/namespaces/{NAMESPACE}/secrets/etcd-sync-catalog-tls")).await?;
        let ca = self.helm.home().join("ca.crt");
        fs::write(&ca, decoded(&tls, "ca.crt")?)?;
        let (host, token) = (format!("{NAME}.{NAMESPACE}.svc"), self.api().token(APPS, "default").await?);
        let flags = format!("--cacert {} --resolve {host}:443:{address} --oauth2-bearer {token}", ca.display());
        Ok(format!("curl -sS --fail-with-body {flags} https://{host}{PRICES}"))
    }

    /// Checks that the catalog reloads the rules. `unreplicated` works only while its scope equals the synchronizer's.
    async fn rule_changes_take_effect(&self) -> Result<()> {
        let unreplicated = format!("{EXEC} unreplicated site-a");
        self.await_output(&unreplicated, "").await?;
        let metadata = json!({"name": "etcd-sync-rules", "namespace": NAMESPACE});
        let data = json!({"rules": "exclude configmaps name=prices\n"});
        self.api()
            .create(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}))
            .await?;
        // Annotating a pod makes the kubelet refresh its mounted files at once.
        let refresh = |app: &str| format!("kubectl -n {NAMESPACE} annotate pod -l app={app} refresh=1");
        self.standby.run_script(&refresh(NAME)).await?;
        self.await_output(&format!("{unreplicated} || true"), "the synchronizer's scope fingerprint is").await?;
        self.standby.run_script(&refresh("etcd-sync")).await?;
        self.await_output(&unreplicated, "").await
    }

    async fn only_own_crds_are_accepted(&self) -> Result<()> {
        let remaining_crd = self.api().need(CRD).await.context("uninstalling keeps the CRDs")?;
        let marker = remaining_crd["metadata"]["annotations"]["catalog.etcd-sync.io/crd"].clone();
        let annotate =
            async |annotations: Value| self.api().patch(CRD, &json!({"metadata": {"annotations": annotations}})).await;
        annotate(json!({"catalog.etcd-sync.io/crd": null})).await?;
        let values = self.values(&json!({}), "24h");
        let refusal =
            self.standby.install(&self.helm, &values, &[]).await.err().context("it replaced a foreign CRD")?;
        ensure!(format!("{refusal:#}").contains("belongs to another Clusterpedia"), "{refusal:#}");
        self.standby.install(&self.helm, &values, &["--set=crds.install=false", "--dry-run=server"]).await?;
        // Annotate the CRD as if a release in the other cluster had created it. The following installations must accept
        // it.
        annotate(json!({"catalog.etcd-sync.io/crd": marker, "meta.helm.sh/release-name": "other"})).await.map(drop)
    }

    async fn namespaces_can_be_deleted_without_the_api_service(&self) -> Result<()> {
        let (primary, standby) = (self.sites.pair.primary.api(), self.api());
        let place = format!("/apis/apiregistration.k8s.io/v1/apiservices/{API_SERVICE}");
        // Give the primary an APIService without a working catalog, as a former standby has. Replication must not
        // change the standby's own APIService.
        let mut copy = standby.need(&place).await?;
        copy["metadata"] = json!({"name": API_SERVICE});
        primary.create(&copy).await?;
        self.standby.run_script(&format!("kubectl -n {NAMESPACE} scale deploy/{NAME} --replicas=0")).await?;
        for (api, name) in [(standby, "on-standby"), (primary, "on-primary")] {
            await_stale_discovery(api, &place).await?;
            let namespace_path = path(&api.create(&namespace(name)).await?)?;
            api.delete(&namespace_path).await?;
            self.await_status_text(api, &namespace_path, "DiscoveryFailed").await?;
            api.delete(&place).await?;
            for api in [standby, api] {
                await_until("the namespace is deleted", WAIT_TIMEOUT, || async {
                    Ok(api.get(&namespace_path).await?.map(|namespace| namespace["status"].to_string()))
                })
                .await?;
            }
            ensure!(standby.get(&place).await?.is_none(), "the primary's APIService was replicated");
        }
        Ok(())
    }

    async fn await_status_text(&self, api: &Api, path: &str, text: &str) -> Result<()> {
        await_until(&format!("{path} has {text}"), WAIT_TIMEOUT, || async {
            Ok(Some(api.need(path).await?["status"].to_string()).filter(|status| !status.contains(text)))
        })
        .await
    }

    /// Waits until a script succeeds and prints a text.
    async fn await_output(&self, script: &str, text: &str) -> Result<()> {
        await_until(&format!("a command prints {text:?}"), WAIT_TIMEOUT, || async {
            let output = self.standby.shell(script).await?;
            Ok((!output.status.success() || !output_text(&output).contains(text)).then(|| output_text(&output)))
        })
        .await
    }
}

/// Waits until discovery, which the namespace controller reads, reports that the APIService has failed.
///
/// The APIService's own condition changes earlier. Discovery refreshes once a minute, or when the APIService changes.
async fn await_stale_discovery(api: &Api, api_service: &str) -> Result<()> {
    let aggregated = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    await_true("discovery of the catalog's group is stale", WAIT_TIMEOUT, || async {
        let annotations = json!({"refreshed": format!("{:?}", Instant::now())});
        api.patch(api_service, &json!({"metadata": {"annotations": annotations}})).await?;
        let discovery = api.request_as("GET", "/apis", aggregated, None).await?.json()?;
        let mut groups = discovery["items"].as_array().context("a list has items")?.iter();
        let group = groups.find(|group| group["metadata"]["name"] == "clusterpedia.io");
        Ok(group.is_some_and(|group| group["versions"][0]["freshness"] == "Stale"))
    })
    .await
}

fn node_storage() -> [Value; 2] {
    [json!({"type": "hostPath", "hostPath": {"node": NODE}}), json!({"type": "emptyDir"})]
}

fn postgres_storage() -> Value {
    json!({"type": "postgres", "postgres": {"existingSecret": "database"}})
}
