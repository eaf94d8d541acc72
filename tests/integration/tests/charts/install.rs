//! Validates, installs, upgrades and uninstalls the chart on real API servers.

use std::process::{Output, Stdio};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::soak;
use etcd_sync_harness::tools::{HelmVersion, KubernetesVersion};
use serde_json::json;

use crate::fixture::Fixture;
use crate::helm::{Helm, succeeded};
use crate::schemas::Schemas;
use crate::{CHART, NAMESPACE, file, object, plugin, template, value_files};

const VIP: &str = "--set=active_cluster_vip=192.0.2.10";

#[tokio::test]
async fn chart_and_plugin_install_on_the_default_release() -> Result<()> {
    check_chart_and_plugin(KubernetesVersion::default(), HelmVersion::V4_3).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn helm_3_manages_a_release_on_an_older_kubernetes() -> Result<()> {
    let fixture = Fixture::start(KubernetesVersion::older()).await?;
    fixture.namespace(NAMESPACE, &json!({})).await?;
    check_release_lifecycle(&fixture, &Helm::with_helm_version(HelmVersion::V3_22)?)
        .await
        .with_context(|| fixture.plane.tail())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn chart_and_plugin_install_on_1_34() -> Result<()> {
    check_chart_and_plugin(KubernetesVersion::V1_34, HelmVersion::V3_22).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn chart_and_plugin_install_on_1_31() -> Result<()> {
    check_chart_and_plugin(KubernetesVersion::V1_31, HelmVersion::V3_22).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn chart_and_plugin_install_on_1_37() -> Result<()> {
    check_chart_and_plugin(KubernetesVersion::V1_37, HelmVersion::V4_3).await
}

/// Runs all chart and plugin checks on one control plane, because starting it is slow.
async fn check_chart_and_plugin(version: KubernetesVersion, helm: HelmVersion) -> Result<()> {
    let fixture = Fixture::start(version).await?;
    let outcome = async {
        let schemas = Schemas::from_api_server(fixture.plane.api()).await?;
        every_rendering_is_valid(&fixture, &schemas, version).await.context("renderings")?;
        plugin::validate_and_apply_manifests(&fixture, &schemas).await.context("plugin")?;
        restricted_pods_are_admitted(&fixture).await.context("pod security")?;
        check_cron_job_permissions(&fixture).await.context("rights")?;
        check_release_lifecycle(&fixture, &Helm::with_helm_version(helm)?).await.context("release")?;
        anyhow::Ok(())
    };
    let outcome = outcome.await;
    if outcome.is_err() {
        eprintln!("{}", fixture.plane.tail());
    }
    outcome
}

/// Checks each values file in a separate namespace, with kubeconform, a dry run and a real apply.
async fn every_rendering_is_valid(fixture: &Fixture, schemas: &Schemas, version: KubernetesVersion) -> Result<()> {
    let helm = Helm::new()?;
    for values in value_files()? {
        let name = values.file_stem().and_then(|stem| stem.to_str()).context("a name")?.to_owned();
        fixture.namespace(&name, &json!({})).await?;
        let served = format!("--kube-version={}", version.line());
        let args = ["--values", &values.to_string_lossy(), &served];
        let api_version_flags = [
            "--api-versions=monitoring.coreos.com/v1/ServiceMonitor",
            "--api-versions=monitoring.coreos.com/v1/PrometheusRule",
        ];
        let rendered = helm.write_values_file(
            &format!("{name}.rendered.yaml"),
            &helm.render_text(&name, &[&args[..], &api_version_flags].concat())?,
        )?;
        schemas.check(&rendered)?;
        fixture.apply(&rendered, &["--dry-run=server"]).await.with_context(|| format!("{name}, a dry run"))?;
        // Skip validation, which the dry run has already done.
        let flags: &[&str] = if soak::is_enabled() { &[] } else { &["--validate=false"] };
        fixture.apply(&rendered, flags).await.with_context(|| name.clone())?;
    }
    // Confirm that the validation rejects an invalid manifest.
    let invalid_manifest = "apiVersion: v1\nkind: Service\nmetadata: {name: slip}\nspec: {portz: [{port: 80}]}\n";
    let printed = schemas.validation_error(&helm.write_values_file("slip.yaml", invalid_manifest)?)?;
    ensure!(printed.contains("portz"), "{printed}");
    Ok(())
}

/// All pods meet the `restricted` Pod Security Standard, except those that read the node's files.
async fn restricted_pods_are_admitted(fixture: &Fixture) -> Result<()> {
    fixture.namespace("restricted", &json!({"pod-security.kubernetes.io/enforce": "restricted"})).await?;
    let helm = Helm::new()?;
    for (case, args) in [
        ("host", vec![VIP, "--set=encryption.hostFile=/etc/kubernetes/encryption-provider.conf"]),
        ("secret", vec![VIP, "--set=standby.certificates=secret"]),
    ] {
        let objects = helm.render("restricted", &[&args[..], &["--set=drill.enabled=true"]].concat())?;
        for (kind, name) in [
            ("Deployment", "etcd-sync"),
            ("Deployment", "etcd-sync-monitor"),
            ("Job", "etcd-sync-bootstrap"),
            ("Job", "etcd-sync-before-uninstall"),
            ("CronJob", "etcd-sync-drill"),
            ("CronJob", "etcd-sync-renew"),
        ] {
            let reads_host = case == "host" && ["etcd-sync-bootstrap", "etcd-sync-renew"].contains(&name);
            let template = template(object(&objects, kind, name)?);
            let account = json!({"apiVersion": "v1", "kind": "ServiceAccount",
                "metadata": {"name": name, "namespace": "restricted"}});
            let place = "/api/v1/namespaces/restricted/serviceaccounts";
            let made = fixture.plane.api().request("POST", place, Some(&account)).await?;
            ensure!([201, 409].contains(&made.status), "{}", made.text());
            let pod = json!({
                "apiVersion": "v1", "kind": "Pod", "spec": template["spec"],
                "metadata": {"name": format!("{name}-{case}"), "labels": template["metadata"]["labels"]},
            });
            let made = fixture.plane.api().request("POST", "/api/v1/namespaces/restricted/pods", Some(&pod)).await?;
            let wanted = if reads_host { 403 } else { 201 };
            ensure!(made.status == wanted, "{name}, {case}: {} {}", made.status, made.text());
            if reads_host {
                ensure!(made.text().contains("hostPath") && made.text().contains("runAsUser=0"), "{}", made.text());
            }
        }
    }
    Ok(())
}

async fn check_cron_job_permissions(fixture: &Fixture) -> Result<()> {
    fixture.namespace(NAMESPACE, &json!({})).await?;
    let helm = Helm::new()?;
    let hosts = "--set=encryption.hostFile=/etc/kubernetes/encryption-provider.conf";
    let rendered = helm.render_text(NAMESPACE, &[VIP, hosts, "--set=drill.enabled=true", "--no-hooks"])?;
    let file = helm.write_values_file("rights.yaml", &rendered)?;
    fixture.apply(&file, &[]).await?;
    for (account, verb, what, namespace, may) in [
        ("etcd-sync-drill", "list", "secrets", "kube-system", true),
        ("etcd-sync-drill", "create", "pods:exec", NAMESPACE, true),
        ("etcd-sync-drill", "get", "pods:exec", "kube-system", false),
        ("etcd-sync-drill", "get", "services:proxy", "kube-system", false),
        ("etcd-sync-drill", "create", "pods", "shop", true),
        ("etcd-sync-drill", "create", "pods:eviction", "shop", false),
        ("etcd-sync-renew", "update", "secrets/etcd-sync-standby-etcd", NAMESPACE, true),
        ("etcd-sync-renew", "update", "secrets/etcd-sync-encryption", NAMESPACE, true),
        ("etcd-sync-renew", "update", "secrets/remote-etcd-client", NAMESPACE, true),
        ("etcd-sync-renew", "get", "secrets/another", NAMESPACE, false),
        ("etcd-sync-encryption", "update", "secrets/etcd-sync-encryption", NAMESPACE, true),
        ("etcd-sync-encryption", "get", "secrets/etcd-sync-standby-etcd", NAMESPACE, false),
        ("etcd-sync-renew", "create", "secrets", NAMESPACE, false),
        ("etcd-sync-renew", "list", "secrets", NAMESPACE, false),
    ] {
        await_permission(fixture, (NAMESPACE, account), verb, what, namespace, may).await?;
    }
    // The next case installs the same objects with Helm.
    fixture.plane.kubectl(&["delete", "-f", &file.to_string_lossy()]).await?;
    Ok(())
}

/// Waits until an account's permission equals `may`, because RBAC changes take effect with a delay.
async fn await_permission(
    fixture: &Fixture,
    account: (&str, &str),
    verb: &str,
    what: &str,
    namespace: &str,
    may: bool,
) -> Result<()> {
    let has_permission = || async { Ok(fixture.plane.api().is_allowed(account, verb, what, namespace).await? == may) };
    await_true(&format!("{account:?} may {verb} {what} in {namespace}: {may}"), WAIT_TIMEOUT, has_permission).await
}

/// Installs, upgrades and uninstalls a release. The user's Secrets must remain.
async fn check_release_lifecycle(fixture: &Fixture, helm: &Helm) -> Result<()> {
    let api = fixture.plane.api();
    let place = |group: &str, kind: &str, name: &str| format!("/{group}/namespaces/{NAMESPACE}/{kind}/{name}");
    // The bootstrap Job would create the last of these Secrets, but the Job's pod does not run in this test.
    let secrets = ["remote-etcd-ca", "remote-etcd-client", "etcd-sync-standby-etcd"];
    for name in secrets {
        let metadata = json!({"name": name, "namespace": NAMESPACE});
        api.create(&json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata})).await?;
    }

    create_prometheus(fixture).await?;

    // A failed preflight fails the installation without a retry, and `upgrade --install` recovers from that.
    let (output, job) = (
        install_or_upgrade(fixture, helm, &["install"], &[VIP], 1).await?,
        place("apis/batch/v1", "jobs", "etcd-sync-bootstrap"),
    );
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        !output.status.success() && printed.contains("etcd-sync-bootstrap"),
        "it takes what the bootstrap Job refuses: {printed}"
    );
    let failed = api.need(&job).await?["status"].to_string();
    ensure!(failed.contains("PodFailurePolicy"), "another try was made: {failed}");
    ensure!(api.get(&place("apis/apps/v1", "deployments", "etcd-sync")).await?.is_none(), "it runs all the same");

    let output = install_or_upgrade(fixture, helm, &["upgrade", "--install"], &[VIP], 0).await?;
    let notes = String::from_utf8(succeeded(output)?.stdout)?;
    for line in [
        "svc=$(kubectl -n cpaas-system get svc etcd-sync-monitor -o jsonpath='{.spec.clusterIP}')",
        "case $svc in *:*) svc=\"[$svc]\";; esac",
        "curl -g \"http://$svc/check\"",
        "kubectl -n cpaas-system get lease etcd-sync-mirror -o jsonpath='{.spec.holderIdentity}'",
        "Start Sync update",
    ] {
        ensure!(notes.contains(line), "the notes lack {line:?}:\n{notes}");
    }
    let deployment = api.need(&place("apis/apps/v1", "deployments", "etcd-sync")).await?;
    api.need(&place("apis/apps/v1", "deployments", "etcd-sync-monitor")).await?;
    let service = api.need(&place("api/v1", "services", "etcd-sync-monitor")).await?;
    ensure!(service["spec"]["ipFamilies"] == json!(["IPv4", "IPv6"]), "{service}");
    ensure!(service["spec"]["ports"][0]["port"] == 80, "{service}");
    // The Prometheus CRDs exist, so the chart uses them by default, with the labels that Prometheus selects.
    for (kind, label) in [("prometheusrules", "rules"), ("servicemonitors", "release")] {
        let metadata = api.need(&place("apis/monitoring.coreos.com/v1", kind, "etcd-sync")).await?["metadata"].take();
        ensure!(metadata["labels"][label] == "stack", "{metadata}");
    }
    check_minimal_permissions(fixture).await?;
    // A successful hook leaves only its Job, for the log.
    api.need(&place("apis/batch/v1", "jobs", "etcd-sync-bootstrap")).await?;
    for (group, kind) in [
        ("api/v1", "serviceaccounts"),
        ("api/v1", "configmaps"),
        ("apis/networking.k8s.io/v1", "networkpolicies"),
        ("apis/rbac.authorization.k8s.io/v1", "roles"),
        ("apis/rbac.authorization.k8s.io/v1", "rolebindings"),
    ] {
        ensure!(api.get(&place(group, kind, "etcd-sync-bootstrap")).await?.is_none(), "the hook's {kind} stays");
    }

    succeeded(install_or_upgrade(fixture, helm, &["upgrade"], &[VIP, "--set=detail=true"], 0).await?)?;
    let upgraded = api.need(&place("apis/apps/v1", "deployments", "etcd-sync")).await?;
    ensure!(upgraded["metadata"]["uid"] == deployment["metadata"]["uid"], "the Deployment was created again");
    ensure!(upgraded["metadata"]["generation"] != deployment["metadata"]["generation"], "the pods are not rolled");

    check_uninstall(fixture, helm).await?;
    for name in secrets {
        api.need(&place("api/v1", "secrets", name)).await?;
    }
    let left = [
        "get",
        "all,configmaps,serviceaccounts,roles,rolebindings,networkpolicies,pdb,servicemonitors,prometheusrules",
    ];
    let left = [&left[..], &["-n", NAMESPACE, "-l", "app.kubernetes.io/managed-by=Helm", "-o", "name"]].concat();
    let left = fixture.plane.kubectl(&left).await?;
    // Ignore pods and ReplicaSets, which the garbage collector deletes later.
    let left: Vec<&str> =
        left.lines().filter(|name| !name.starts_with("pod/") && !name.contains("replicaset")).collect();
    ensure!(
        left == ["job.batch/etcd-sync-before-uninstall", "job.batch/etcd-sync-bootstrap"],
        "uninstalled, and these stay: {left:?}"
    );
    Ok(())
}

/// Creates a Prometheus that selects by labels, as that of kube-prometheus-stack does.
async fn create_prometheus(fixture: &Fixture) -> Result<()> {
    let (api, name) = (fixture.plane.api(), "prometheuses.monitoring.coreos.com");
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let spec = json!({
        "group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": "Prometheus", "plural": "prometheuses"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    });
    let kind = "CustomResourceDefinition";
    api.create(
        &json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}),
    )
    .await?;
    fixture.plane.kubectl(&["wait", "crd", name, "--for=condition=Established", "--timeout=30s"]).await?;
    let prometheus = json!({
        "apiVersion": "monitoring.coreos.com/v1", "kind": "Prometheus", "metadata": {"name": "stack"},
        "spec": {
            "ruleSelector": {"matchLabels": {"rules": "stack"}},
            "serviceMonitorSelector": {"matchLabels": {"release": "stack"}},
        },
    });
    let place = "/apis/monitoring.coreos.com/v1/namespaces/default/prometheuses";
    let made = api.request("POST", place, Some(&prometheus)).await?;
    ensure!(made.status == 201, "{}", made.text());
    Ok(())
}

/// A failed uninstall hook keeps the release, and `helm rollback` makes it usable again. The second attempt succeeds.
async fn check_uninstall(fixture: &Fixture, helm: &Helm) -> Result<()> {
    let plane = &fixture.plane;
    for code in [1, 0] {
        let mut command = tokio::process::Command::from(helm.command_for_cluster(plane, &["uninstall", "etcd-sync"])?);
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let (pod, output) =
            tokio::join!(fixture.finish_hook_pod("etcd-sync-before-uninstall", code), child.wait_with_output());
        let (pod, output) = (pod?, output?);
        ensure!(pod["spec"]["serviceAccountName"] == "etcd-sync-before-uninstall", "{pod}");
        ensure!(output.status.success() == (code == 0), "{output:?}");
        if code == 1 {
            let deployment = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/etcd-sync");
            plane.api().need(&deployment).await?;
            succeeded(helm.command_for_cluster(plane, &["rollback", "etcd-sync", "3", "--no-hooks"])?.output()?)?;
            let listed = succeeded(helm.command_for_cluster(plane, &["list", "--deployed", "--short"])?.output()?)?;
            ensure!(String::from_utf8_lossy(&listed.stdout).contains("etcd-sync"), "{listed:?}");
        }
    }
    Ok(())
}

/// Runs `helm install` or `upgrade`, and marks the bootstrap pod as exited with `code`.
async fn install_or_upgrade(fixture: &Fixture, helm: &Helm, verb: &[&str], args: &[&str], code: i32) -> Result<Output> {
    let chart = file(CHART);
    let fixed = ["etcd-sync", &chart.to_string_lossy(), "--timeout=5m"];
    let mut command =
        tokio::process::Command::from(helm.command_for_cluster(&fixture.plane, &[verb, &fixed, args].concat())?);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (pod, output) = tokio::join!(fixture.finish_hook_pod("etcd-sync-bootstrap", code), child.wait_with_output());
    ensure!(pod?["spec"]["serviceAccountName"] == "etcd-sync-bootstrap");
    Ok(output?)
}

/// Checks the allowed and forbidden requests of the synchronizer and the monitor.
async fn check_minimal_permissions(fixture: &Fixture) -> Result<()> {
    let (sync, monitor) = ((NAMESPACE, "etcd-sync"), (NAMESPACE, "etcd-sync-monitor"));
    for (verb, what) in [
        ("create", "secrets"),
        ("delete", "secrets/etcd-sync-encryption-probe"),
        ("create", "leases.coordination.k8s.io"),
        ("get", "leases.coordination.k8s.io/etcd-sync-mirror"),
        ("update", "leases.coordination.k8s.io/etcd-sync-mirror"),
    ] {
        await_permission(fixture, sync, verb, what, NAMESPACE, true).await?;
        ensure!(
            !fixture.plane.api().is_allowed(sync, verb, what, "kube-system").await?,
            "it may {verb} {what} elsewhere"
        );
        ensure!(
            !fixture.plane.api().is_allowed(monitor, verb, what, NAMESPACE).await?,
            "the monitor may {verb} {what}"
        );
    }
    for (verb, what) in [
        ("update", "leases.coordination.k8s.io/another"),
        ("get", "leases.coordination.k8s.io/another"),
        ("patch", "leases.coordination.k8s.io/etcd-sync-mirror"),
        ("delete", "leases.coordination.k8s.io/etcd-sync-mirror"),
        ("get", "secrets/remote-etcd-client"),
        ("watch", "secrets"),
        ("delete", "secrets/remote-etcd-client"),
        ("get", "pods:exec"),
        ("create", "pods"),
        ("get", "nodes"),
    ] {
        ensure!(!fixture.plane.api().is_allowed(sync, verb, what, NAMESPACE).await?, "it may {verb} {what}");
        ensure!(
            !fixture.plane.api().is_allowed(monitor, verb, what, NAMESPACE).await?,
            "the monitor may {verb} {what}"
        );
    }
    // The synchronizer needs `list`, because its read-back check lists the copied objects.
    ensure!(fixture.plane.api().is_allowed(sync, "list", "secrets", "kube-system").await?, "it may not list Secrets");
    ensure!(
        !fixture.plane.api().is_allowed(monitor, "list", "secrets", NAMESPACE).await?,
        "the monitor may list Secrets"
    );
    let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/etcd-sync-monitor");
    let monitor = fixture.plane.api().need(&path).await?;
    ensure!(monitor["spec"]["template"]["spec"]["automountServiceAccountToken"] == json!(false), "it has a token");
    Ok(())
}
