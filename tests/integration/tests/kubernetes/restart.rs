//! `restart-services` and the other API requests of the failover commands, on real control planes with kwok nodes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow, ensure};
use common_kube::Cluster;
use common_kube::discovery::discover;
use etcd_sync::tested::{LookupFailure, Machine, RestartPlan, Search, execute, machines, nslookup, restart_coredns};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::cases::{Case, run_in_turn};
use etcd_sync_harness::compare::{await_true, await_until, dump};
use etcd_sync_harness::daemon::{Output, run_command_with};
use etcd_sync_harness::etcd::{Cluster as Etcd, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{config_map, namespace};
use etcd_sync_harness::kube::{Api, ControlPlane, Kwok, NODE, PlaneOptions, STUCK, etcd_key};
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_harness::transcript;
use etcd_sync_pair::api_server::kinds::{KindRead, read_kind};
use serde_json::{Value, json};

use crate::{credentials, cut, proxy};

const SYSTEM: &str = "cpaas-system";

/// A control plane with a node.
pub struct Site {
    kwok: Kwok,
    pub plane: ControlPlane,
    pub etcd: Etcd,
}

impl Site {
    pub async fn start(name: &str) -> Result<Site> {
        let etcd = Etcd::start(ClusterOptions::default()).await?;
        let plane = ControlPlane::start(name, &etcd, PlaneOptions::default()).await?;
        let kwok = Kwok::start(&plane).await?;
        plane.api().create(&namespace(SYSTEM)).await?;
        Ok(Site { kwok, plane, etcd })
    }

    pub fn api(&self) -> &Api {
        self.plane.api()
    }

    /// Returns a case that starts with a running node, and without the workloads of earlier cases.
    fn case<'a>(&'a self, name: &'static str, work: impl Future<Output = Result<()>> + 'a) -> Case<'a> {
        Case::new(name, async move {
            self.kwok.resume()?;
            self.delete_workloads().await?;
            work.await
        })
    }

    async fn delete_workloads(&self) -> Result<()> {
        let collections = [
            format!("/apis/apps/v1/namespaces/{SYSTEM}/deployments"),
            format!("/apis/apps/v1/namespaces/{SYSTEM}/statefulsets"),
            format!("/apis/apps/v1/namespaces/{SYSTEM}/replicasets"),
            format!("/api/v1/namespaces/{SYSTEM}/pods"),
        ];
        await_until("the workloads are deleted", WAIT_TIMEOUT, || async {
            for collection in &collections {
                if self.api().need(collection).await?["items"][0].is_object() {
                    self.api().delete(collection).await?;
                    return Ok(Some(format!("{collection} was not empty")));
                }
            }
            Ok(None)
        })
        .await
    }

    async fn cluster(&self) -> Result<Cluster> {
        Ok(Cluster::from_kubeconfig("standby", &self.plane.kubeconfig_file()).await?)
    }

    fn explain<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|error| anyhow!("{error:#}\n--- kwok ---\n{}\n{}", self.kwok.log(), self.plane.tail()))
    }

    async fn ready(&self, selector: &str) -> Result<BTreeSet<String>> {
        ready(self.api(), selector).await
    }

    async fn await_ready(&self, selector: &str, count: usize) -> Result<BTreeSet<String>> {
        await_ready(self.api(), selector, count).await
    }

    fn deletions(&self) -> Result<usize> {
        deletions(&self.plane)
    }

    fn flag(&self) -> String {
        format!("--standby-kubeconfig={}", self.plane.kubeconfig_file().display())
    }
}

/// The UIDs of matching pods that are ready and not terminating.
pub async fn ready(api: &Api, selector: &str) -> Result<BTreeSet<String>> {
    let pods = pods(api, selector).await?;
    let good = pods.iter().filter(|pod| is_ready(pod) && pod["metadata"]["deletionTimestamp"].is_null());
    Ok(good.filter_map(|pod| pod["metadata"]["uid"].as_str().map(str::to_owned)).collect())
}

/// Waits until `count` matching pods are ready and not terminating, and returns their UIDs.
pub async fn await_ready(api: &Api, selector: &str, count: usize) -> Result<BTreeSet<String>> {
    await_until(&format!("{count} pods with {selector} are ready"), WAIT_TIMEOUT, || async {
        if ready(api, selector).await?.len() == count {
            return Ok(None);
        }
        let describe = |pod: &Value| format!("{} {}", pod["metadata"], pod["status"]);
        Ok(Some(pods(api, selector).await?.iter().map(describe).collect::<Vec<_>>().join("; ")))
    })
    .await?;
    ready(api, selector).await
}

/// Counts the successful pod deletions by administrators.
pub fn deletions(plane: &ControlPlane) -> Result<usize> {
    let events = plane.audit()?;
    let is_operator = |user: &str| user == "admin" || user.contains("masters");
    Ok(events
        .iter()
        .filter(|e| e.verb == "delete" && e.resource == "pods" && is_operator(&e.user) && e.status == 200)
        .count())
}

pub async fn pods(api: &Api, selector: &str) -> Result<Vec<Value>> {
    let found = api.need(&format!("/api/v1/pods?labelSelector={}", selector.replace('=', "%3D"))).await?;
    Ok(found["items"].as_array().cloned().unwrap_or_default())
}

fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array();
    conditions.into_iter().flatten().any(|one| one["type"] == "Ready" && one["status"] == "True")
}

/// A Deployment or StatefulSet whose pods have this label, on the node.
pub fn workload(kind: &str, name: &str, label: (&str, &str), replicas: usize) -> Value {
    let labels = json!({label.0: label.1, "name": name});
    let mut object = json!({
        "apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name, "namespace": SYSTEM},
        "spec": {
            "replicas": replicas, "selector": {"matchLabels": {"name": name}},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"nodeName": NODE, "containers": [{"name": "main", "image": "none"}]},
            },
        },
    });
    if kind == "StatefulSet" {
        object["spec"]["serviceName"] = json!(name);
    }
    object
}

/// Runs the command with an unusable proxy in the environment.
async fn restart_services(args: &[&str]) -> Result<Output> {
    let args: Vec<String> = ["restart-services"].iter().chain(args).map(|arg| (*arg).to_owned()).collect();
    run_command_with(&args, &[("HTTPS_PROXY", "http://127.0.0.1:1")], WAIT_TIMEOUT * 2).await
}

pub const ES: &str = "service_name=cpaas-elasticsearch";
pub const WARLOCK: &str = "service_name=warlock";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_are_restarted_and_the_api_client_handles_every_request() -> Result<()> {
    let (site, east) = &tokio::try_join!(Site::start("standby"), Site::start("east"))?;
    let outcome = run_in_turn([
        // First, because it expects that no pod was ever deleted.
        site.case("pods with stale state are restarted and awaited", check_restarts(site, east)),
        site.case("a terminal prompts, and unready pods are reported", check_prompts(site)),
        site.case("a repeated plan deletes no replacement pods", execute_twice(site)),
        site.case("a lookup runs in a pod, and CoreDNS is restarted", check_lookups(site)),
        site.case("forbidden and unreachable clusters are reported", check_access_errors(site)),
        site.case("a StatefulSet that waits for a dead node is not restarted", check_dead_node(site)),
        site.case("unusual credentials work", credentials::token_file_and_version_1_certificate_work(&site.plane)),
        site.case("the proxy is used where kubectl uses it", proxy::is_used_where_kubectl_uses_it(&site.plane)),
        Case::new("workload clusters are reachable", cut::failover_reports_workload_cluster_reachability(&east.plane)),
        // Last, because it leaves a ConfigMap that the API server cannot read.
        site.case("Machines and every served kind are listed", check_lists(site)),
    ]);
    site.explain(east.explain(outcome.await))
}

async fn check_restarts(site: &Site, east: &Site) -> Result<()> {
    // This workload is not ready before or after the restart.
    let mut broken = workload("Deployment", "vminsert", ("service_name", "vminsert"), 1);
    broken["spec"]["template"]["metadata"]["labels"][STUCK] = json!("yes");
    let objects = [
        workload("StatefulSet", "cpaas-elasticsearch", ("service_name", "cpaas-elasticsearch"), 2),
        workload("Deployment", "alertmanager", ("service_name", "alertmanager"), 1),
        workload("Deployment", "other", ("service_name", "other"), 1),
        broken,
    ];
    site.api().create_all(&objects).await?;
    east.api().create(&workload("Deployment", "warlock", ("service_name", "warlock"), 2)).await?;
    let es = site.await_ready(ES, 2).await?;
    let alert = site.await_ready("service_name=alertmanager", 1).await?;
    let other = site.await_ready("service_name=other", 1).await?;
    let warlock = east.await_ready(WARLOCK, 2).await?;
    await_true("the broken pod is made", WAIT_TIMEOUT, || async {
        Ok(pods(site.api(), "service_name=vminsert").await?.len() == 1)
    })
    .await?;
    let workload = format!("--workload-kubeconfig={}", east.plane.kubeconfig_file().display());
    let flags = [site.flag(), workload];
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();

    let mut names = all_names(site.api()).await?;
    names.extend(all_names(east.api()).await?);
    let planned = restart_services(&[&flags[..], &["--dry-run"]].concat()).await?;
    println!("{}", planned.stdout);
    ensure!(planned.code == Some(0), "{planned:?}");
    for part in [
        "cpaas-elasticsearch-0",
        "cpaas-elasticsearch-1",
        "StatefulSet/cpaas-elasticsearch",
        "Deployment/alertmanager",
        "Deployment/warlock",
        "Deployment/vminsert",
        " (not ready)",
    ] {
        ensure!(planned.stdout.contains(part), "{part}: {}", planned.stdout);
    }
    let skipped = "Skipped: no pod has service_name=cluster-transformer.";
    ensure!(planned.stdout.contains(skipped) && !planned.stdout.contains("other"), "{}", planned.stdout);
    let refused = restart_services(&flags).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("pass --yes"), "{refused:?}");
    ensure!(site.ready(ES).await? == es && site.deletions()? == 0, "a plan deletes nothing");

    let done = restart_services(&[&flags[..], &["--yes"]].concat()).await?;
    println!("{}{}", done.stdout, done.stderr);
    ensure!(done.code == Some(0), "{done:?}");
    for part in [
        "standby: 4 pods deleted.",
        "cpaas-system/StatefulSet/cpaas-elasticsearch: 2 ready",
        "cpaas-system/Deployment/vminsert: 0 of 1 ready, as many as before",
        "All deleted pods were replaced",
    ] {
        ensure!(done.stdout.contains(part), "{part}: {}", done.stdout);
    }
    transcript::assert_matches_manual("restart-services", &done.stdout, |text| with_example_names(text, &names))?;
    for (site, selector, before, count) in
        [(site, ES, &es, 2), (site, "service_name=alertmanager", &alert, 1), (east, WARLOCK, &warlock, 2)]
    {
        // Wait again, because kwok deletes by name and sometimes deletes a StatefulSet's replacement pod.
        let after = site.await_ready(selector, count).await?;
        ensure!(after.is_disjoint(before), "{selector}: {before:?} {after:?}");
    }
    ensure!(site.ready("service_name=other").await? == other, "another service was restarted");

    let json = restart_services(&[&flags[..], &["--yes", "-o", "json"]].concat()).await?;
    let json: Value = serde_json::from_str(&json.stdout)?;
    ensure!(json["result"]["clusters"][0]["deleted"] == 4, "{json:#}");
    ensure!(json["plan"]["clusters"][1]["services"][0]["pods"][0]["owner"]["name"] == "warlock", "{json:#}");
    Ok(())
}

/// The names of all pods, in list order.
async fn all_names(api: &Api) -> Result<Vec<String>> {
    let found = api.need("/api/v1/pods").await?;
    let found = found["items"].as_array().context("a list has items")?;
    Ok(found.iter().filter_map(|pod| pod["metadata"]["name"].as_str().map(str::to_owned)).collect())
}

/// Replaces the ends of generated pod names with the manual's. Their template hash depends on the release of Kubernetes.
fn with_example_names(text: &str, pods: &[String]) -> String {
    let ends = ["67585c9bfb-4k7xz", "5d8f7c6b49-m2q9d", "579cbd656c-x8x2p", "67f4bf6ddd-z5t4w", "67f4bf6ddd-zw6hn"];
    let generated_names = pods.iter().filter_map(|pod| {
        let (replica_set, _) = pod.rsplit_once('-').filter(|(_, end)| end.len() == 5)?;
        Some((pod, replica_set.rsplit_once('-')?.0))
    });
    let text = text.replace("admin.kubeconfig", "workload-1.conf");
    generated_names.zip(ends).fold(text, |text, ((pod, owner), end)| text.replace(pod, &format!("{owner}-{end}")))
}

async fn check_prompts(site: &Site) -> Result<()> {
    let empty = restart_services(&[&site.flag(), "--yes"]).await?;
    ensure!(empty.code == Some(0) && empty.stdout.starts_with("No pods to restart."), "{empty:?}");

    site.api().create(&workload("StatefulSet", "es", ("service_name", "cpaas-elasticsearch"), 1)).await?;
    let lone = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "lone", "namespace": SYSTEM, "labels": {"service_name": "cluster-transformer"}},
        "spec": {"nodeName": NODE, "containers": [{"name": "main", "image": "none"}]},
    });
    // Admission rejects pods until the namespace has its default ServiceAccount.
    let account = format!("/api/v1/namespaces/{SYSTEM}/serviceaccounts/default");
    await_true("the ServiceAccount exists", WAIT_TIMEOUT, || async { Ok(site.api().get(&account).await?.is_some()) })
        .await?;
    site.api().create(&lone).await?;
    let before = site.await_ready(ES, 1).await?;
    let args = ["restart-services", &site.flag(), "--restart-timeout=3s"].map(str::to_owned);
    let mut terminal = Terminal::start(&args)?;
    terminal.wait_for("Type the number of pods (1) to restart them", WAIT_TIMEOUT).await?;
    terminal.type_line("2")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1) && shown.contains("nothing was restarted"), "{shown}");
    ensure!(site.ready(ES).await? == before, "it was restarted in spite of the answer");

    // Without the node, pods no longer terminate or become ready.
    site.kwok.pause()?;
    let mut terminal = Terminal::start(&args)?;
    terminal.wait_for("Type the number of pods (1) to restart them", WAIT_TIMEOUT).await?;
    terminal.type_line("1")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    println!("{shown}");
    ensure!(status.code() == Some(1), "{shown}");
    for part in [
        "NOT READY within 3.0 s: 0 of 1 ready",
        "deleted: es-0",
        "kubectl -n cpaas-system get pods -l 'service_name=cpaas-elasticsearch'",
        "Warning: cpaas-system/lone is not restarted: no controller owns it",
    ] {
        ensure!(shown.contains(part), "{part}: {shown}");
    }
    Ok(())
}

async fn plan(cluster: &Cluster, labels: &[String]) -> RestartPlan {
    let mut search = Search::new(Some(SYSTEM));
    search.add(cluster, labels);
    search.plan().await
}

async fn execute_twice(site: &Site) -> Result<()> {
    // Avoid StatefulSets. kwok sometimes deletes a name twice, which would delete the replacement pod.
    let objects = ["es", "web"].map(|name| workload("Deployment", name, ("service_name", "cpaas-elasticsearch"), 2));
    site.api().create_all(&objects).await?;
    site.await_ready(ES, 4).await?;
    let cluster = site.cluster().await?;
    let labels = [ES.to_owned()];
    let made = plan(&cluster, &labels).await;
    ensure!(made.count() == 4, "{made:?}");
    // Round-trip the plan through JSON, as the journal does.
    let kept = serde_json::from_str(&serde_json::to_string(&made)?)?;
    let first = execute(&[&cluster], &made, WAIT_TIMEOUT).await?;
    ensure!(first.is_complete() && first.clusters[0].deleted == 4, "{first:?}");
    let after = site.ready(ES).await?;
    let second = execute(&[&cluster], &kept, WAIT_TIMEOUT).await?;
    ensure!(second.is_complete() && second.clusters[0].deleted == 0 && second.clusters[0].gone == 4, "{second:?}");
    ensure!(site.ready(ES).await? == after, "pods of the second generation were deleted");
    ensure!(site.deletions()? >= 4, "{}", site.deletions()?);

    // After a rollout between planning and execution, the new pods belong to a different ReplicaSet.
    let made = plan(&cluster, &labels).await;
    let web = format!("/apis/apps/v1/namespaces/{SYSTEM}/deployments/web");
    let image = json!({"spec": {"replicas": 1, "template": {"metadata": {"annotations": {"round": "2"}}}}});
    site.api().patch(&web, &image).await?;
    let rolled = execute(&[&cluster], &made, WAIT_TIMEOUT).await?;
    ensure!(rolled.is_complete(), "{rolled:?}");
    // A deleted Deployment is not waited for.
    let made = plan(&cluster, &labels).await;
    site.api().delete(&web).await?;
    let gone = execute(&[&cluster], &made, WAIT_TIMEOUT).await?;
    ensure!(gone.is_complete() && gone.text().contains("Deployment/web: deleted since the plan"), "{}", gone.text());
    let other = execute(&[], &made, WAIT_TIMEOUT).await.unwrap_err();
    ensure!(other.to_string().contains("includes the cluster standby"), "{other}");
    Ok(())
}

async fn check_lookups(site: &Site) -> Result<()> {
    let mut dns = workload("Deployment", "coredns", ("k8s-app", "kube-dns"), 2);
    dns["metadata"]["namespace"] = json!("kube-system");
    site.api().create_all(&[workload("Deployment", "sentry", ("app", "sentry"), 1), dns]).await?;
    site.await_ready("app=sentry", 1).await?;
    let before = site.await_ready("k8s-app=kube-dns", 2).await?;
    let cluster = site.cluster().await?;
    let pod = format!("{SYSTEM}/deployments/sentry").parse()?;

    let lacking = nslookup(&cluster, &pod, "acp.example.com").await.unwrap_err();
    println!("{lacking}");
    ensure!(lacking.to_string().contains("--lookup-pod"), "{lacking}");
    site.kwok.install("nslookup", r#"printf 'Server:\t\t10.96.0.10\nAddress:\t10.96.0.10#53\n\nName:\t%s\nAddress: 192.0.2.10\nName:\t%s\nAddress: 2001:db8::10\n' "$1" "$1""#)?;
    let found = nslookup(&cluster, &pod, "acp.example.com").await?;
    ensure!(found.response.addresses.len() == 2 && found.pod.starts_with("cpaas-system/sentry-"), "{found:?}");
    let none = r#"printf 'Server:\t\t10.96.0.10\nAddress:\t10.96.0.10#53\n\n** server cannot find %s\n' "$1"; printf "** server can't find %s: NXDOMAIN\n" "$1"; exit 1"#;
    site.kwok.install("nslookup", none)?;
    let found = nslookup(&cluster, &pod, "acp.example.com").await?;
    ensure!(
        found.response.trouble == Some(LookupFailure::NoSuchName) && found.response.addresses.is_empty(),
        "{found:?}"
    );
    let absent = format!("{SYSTEM}/deployments/absent").parse()?;
    let absent = nslookup(&cluster, &absent, "a").await.unwrap_err();
    ensure!(absent.to_string().contains("has no ready pod"), "{absent}");

    ensure!(restart_coredns(&cluster, WAIT_TIMEOUT).await, "CoreDNS was not restarted");
    let after = site.ready("k8s-app=kube-dns").await?;
    ensure!(after.len() == 2 && after.is_disjoint(&before), "{before:?} {after:?}");
    Ok(())
}

async fn check_lists(site: &Site) -> Result<()> {
    let (cluster, api) = (site.cluster().await?, site.api());
    ensure!(machines(&cluster).await?.is_none(), "there is no CRD");
    let open_schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let schema =
        json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": open_schema, "status": open_schema}}});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "machines.platform.tkestack.io"},
        "spec": {
            "group": "platform.tkestack.io", "scope": "Cluster",
            "names": {"kind": "Machine", "listKind": "MachineList", "plural": "machines", "singular": "machine"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    api.create(&crd).await?;
    await_true("machines are served", WAIT_TIMEOUT, || async { Ok(machines(&cluster).await?.is_some()) }).await?;
    ensure!(machines(&cluster).await? == Some(vec![]));
    for (name, phase) in [("m-1", "Running"), ("m-2", "Failed")] {
        let machine = json!({
            "apiVersion": "platform.tkestack.io/v1", "kind": "Machine", "metadata": {"name": name},
            "status": {"phase": phase},
        });
        api.create(&machine).await?;
    }
    let found = machines(&cluster).await?.context("there is a CRD")?;
    let machine = |name: &str, phase: &str| Machine { name: name.into(), phase: phase.into() };
    ensure!(found == [machine("m-1", "Running"), machine("m-2", "Failed")], "{found:?}");

    // Create enough objects for three list pages.
    let maps: Vec<Value> = (0..1_100).map(|n| config_map(SYSTEM, &format!("map-{n}"), &[])).collect();
    api.create_all(&maps).await?;
    // Retry, because Events, Leases and the served kinds can change between the reads.
    await_until("every kind is read as etcd holds it", WAIT_TIMEOUT, || async {
        let kinds = api.kinds().await?;
        let reads = read_every_kind(&cluster, |_, _| true).await?;
        ensure!(reads.len() == kinds.len(), "{} kinds read, {} served", reads.len(), kinds.len());
        let keys = dump(&site.etcd.client(), &KeyRange::prefix(b"/registry/"), 0).await?;
        let wrong = reads.iter().filter_map(|read| {
            let group = read.api_version.rsplit_once('/').map_or("", |(group, _)| group);
            let prefix = etcd_key(group, &read.resource, None, "");
            let expected = keys.keys().filter(|key| key.starts_with(prefix.as_bytes())).count() as u64;
            (read.error.is_some() || read.count != expected).then(|| format!("{prefix} has {expected} keys: {read:?}"))
        });
        let wrong: Vec<String> = wrong.collect();
        ensure!(reads.iter().any(|read| read.resource == "machines" && read.count == 2), "no machines");
        Ok((!wrong.is_empty()).then(|| wrong.join("; ")))
    })
    .await?;

    // An undecodable value fails only the list of its own kind.
    site.etcd.put(format!("/registry/configmaps/{SYSTEM}/broken"), "k8s:enc:aescbc:v1:key1:nonsense").await?;
    let few = |group: &str, resource: &str| group.is_empty() && matches!(resource, "configmaps" | "secrets" | "nodes");
    await_until("the broken kind has an error", WAIT_TIMEOUT, || async {
        let reads = read_every_kind(&cluster, few).await?;
        let good: BTreeMap<&str, bool> =
            reads.iter().map(|read| (read.resource.as_str(), read.error.is_none())).collect();
        let expected = BTreeMap::from([("configmaps", false), ("nodes", true), ("secrets", true)]);
        Ok((good != expected).then(|| format!("{reads:?}")))
    })
    .await?;
    let reads = read_every_kind(&cluster, few).await?;
    println!("{reads:#?}");
    Ok(())
}

/// Lists each kind that `is_wanted` selects by group and plural. A failed discovery gives an entry with its error.
async fn read_every_kind(cluster: &Cluster, is_wanted: fn(&str, &str) -> bool) -> Result<Vec<KindRead>> {
    let served = discover(cluster).await?;
    let mut reads = Vec::new();
    for (api_version, error) in served.failed {
        let (resource, count, revision) = (String::new(), 0, None);
        reads.push(KindRead {
            api_version,
            resource,
            count,
            revision,
            error: Some(error),
            is_access_error: true,
            is_denied: false,
        });
    }
    for kind in served.resources {
        if is_wanted(&kind.group, &kind.resource) {
            reads.push(read_kind(cluster, &kind, 0).await);
        }
    }
    Ok(reads)
}

async fn check_access_errors(site: &Site) -> Result<()> {
    site.api().create(&workload("Deployment", "alert", ("service_name", "alertmanager"), 1)).await?;
    let before = site.await_ready("service_name=alertmanager", 1).await?;
    let folder = tempfile::tempdir()?;
    let token = folder.path().join("token");
    std::fs::write(&token, site.plane.kubectl(&["create", "token", "default", "-n", SYSTEM]).await?)?;
    let workload = format!("--workload-kubeconfig={}", site.plane.kubeconfig_file().display());
    let labels = "--workload-restart-labels=service_name=alertmanager";
    let server = format!("--standby-api-server=https://{}", site.plane.address());
    let token = format!("--standby-api-token-file={}", token.display());
    let cacert = format!("--standby-api-cacert={}", site.plane.authority_file().display());
    let done = restart_services(&[&server, &token, &cacert, &workload, labels, "--yes"]).await?;
    println!("{}{}", done.stdout, done.stderr);
    // The other cluster's pods are still restarted.
    ensure!(done.code == Some(2) && done.stderr.contains("standby"), "{done:?}");
    ensure!(done.stdout.contains("pods is forbidden") && done.stdout.contains("1 pod deleted"), "{done:?}");
    ensure!(site.ready("service_name=alertmanager").await?.is_disjoint(&before), "{done:?}");

    let unreachable_output = restart_services(&["--standby-api-server=https://127.0.0.1:1", "--yes"]).await?;
    ensure!(
        unreachable_output.code == Some(2) && unreachable_output.stdout.contains("Connection refused"),
        "{unreachable_output:?}"
    );
    let no_args_output = restart_services(&[]).await?;
    ensure!(
        no_args_output.code == Some(2) && no_args_output.stderr.contains("pass --standby-kubeconfig FILE"),
        "{no_args_output:?}"
    );
    let absent = restart_services(&["--standby-kubeconfig=/nonexistent/file"]).await?;
    ensure!(absent.code == Some(2) && absent.stderr.contains("/nonexistent/file cannot be used"), "{absent:?}");
    let wrong = restart_services(&[&site.flag(), "--restart-labels=a b"]).await?;
    println!("{}{}", wrong.stdout, wrong.stderr);
    ensure!(wrong.code == Some(2), "{wrong:?}");
    Ok(())
}

async fn check_dead_node(site: &Site) -> Result<()> {
    site.api().create(&workload("StatefulSet", "es", ("service_name", "cpaas-elasticsearch"), 3)).await?;
    site.await_ready(ES, 3).await?;
    // Without the node, the deleted pod stays Terminating.
    site.kwok.pause()?;
    site.api().delete(&format!("/api/v1/namespaces/{SYSTEM}/pods/es-0")).await?;
    let serving = site.await_ready(ES, 2).await?;
    let output = restart_services(&[&site.flag(), "--yes", "--restart-timeout=3s"]).await?;
    ensure!(output.contains_text("would not create it again"), "{output:?}");
    ensure!(site.ready(ES).await? == serving, "{output:?}");
    Ok(())
}
