//! The `etcd-sync preflight` checks that use API servers: readiness, clocks, certificates and Machines.

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::kube::{ControlPlane, KubePair, PairOptions};
use etcd_sync_harness::link::reversed_flags;
use etcd_sync_harness::soak;
use serde_json::{Value, json};

const GROUP: &str = "platform.tkestack.io";

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const OTHER_KEY: &str = "/wECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// An EncryptionConfiguration for Secrets with this key.
fn encryption(secret: &str) -> String {
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
         providers:\n  - secretbox: {{keys: [{{name: key-1, secret: {secret}}}]}}\n  - identity: {{}}\n"
    )
}

/// The CRD for Machines, the platform's representation of nodes.
fn machine_crd() -> Value {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("machines.{GROUP}")},
        "spec": {
            "group": GROUP, "scope": "Cluster",
            "names": {"kind": "Machine", "listKind": "MachineList", "plural": "machines", "singular": "machine"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    })
}

/// Objects with external effects, and one Service without any.
fn objects_with_external_effects() -> [Value; 3] {
    let service = |name: &str, kind: &str| {
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "team-a"},
               "spec": {"type": kind, "ports": [{"port": 80}]}})
    };
    let container = json!({"name": "main", "image": "none"});
    let pod = json!({"spec": {"restartPolicy": "Never", "containers": [container]}});
    let cron_job = json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly", "namespace": "team-a"},
        "spec": {"schedule": "0 0 1 1 *", "suspend": true, "jobTemplate": {"spec": {"template": pod}}},
    });
    [cron_job, service("front", "LoadBalancer"), service("inside", "ClusterIP")]
}

/// Writes a cluster-admin token and the CA certificate to a temporary directory.
async fn token(plane: &ControlPlane) -> Result<tempfile::TempDir> {
    let folder = tempfile::tempdir()?;
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "preflight"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": "kube-system"}],
    });
    plane.api().request("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", Some(&binding)).await?;
    std::fs::write(folder.path().join("token"), plane.api().token("kube-system", "default").await?)?;
    std::fs::copy(plane.authority_file(), folder.path().join("ca.crt"))?;
    Ok(folder)
}

/// Runs one check. The long form requires the same level on a reversed pair, unless only one site has a kubeconfig.
async fn run_check(args: &[String], check: &str) -> Result<(String, String)> {
    let found = run_check_once(args, check).await?;
    if soak::is_enabled() && !args.iter().any(|flag| flag.starts_with("--standby-kubeconfig")) {
        assert_found(&run_check_once(&reversed_flags(args), check).await?, &found.0, &[]);
    }
    Ok(found)
}

/// The level and evidence of a check's findings. If they differ in level, a failure is preferred.
async fn run_check_once(args: &[String], check: &str) -> Result<(String, String)> {
    let output = run_command(args).await?;
    let document: Value = serde_json::from_str(&output.stdout).with_context(|| output.stderr)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let findings = document["findings"].as_array().into_iter().flatten().filter(|finding| finding["check"] == check);
    let all: Vec<_> = findings.map(|finding| (text(&finding["level"]), text(&finding["evidence"]))).collect();
    let level =
        all.iter().map(|(level, _)| level).min().with_context(|| format!("nothing of {check}: {document:#}"))?;
    let evidence: Vec<&str> = all.iter().filter(|found| found.0 == *level).map(|found| found.1.as_str()).collect();
    Ok((level.clone(), evidence.join("\n")))
}

#[track_caller]
fn assert_found((level, evidence): &(String, String), expected: &str, parts: &[&str]) {
    assert_eq!(level, expected, "{evidence}");
    for part in parts {
        assert!(evidence.contains(part), "no {part:?} in: {evidence}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn preflight_checks_api_servers_and_machines() -> Result<()> {
    let mut options = PairOptions::new();
    (options.primary.encryption, options.standby.encryption) = (Some(encryption(KEY)), Some(encryption(KEY)));
    let pair = KubePair::start(options).await?;
    let secret = |namespace: &str| {
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s", "namespace": namespace},
               "stringData": {"password": "hunter2"}})
    };
    let team = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "team-a"}});
    pair.primary.api().create(&team).await?;
    pair.primary.api().create(&secret("team-a")).await?;
    pair.standby.api().create(&secret("kube-system")).await?;
    let (primary, standby) = (token(&pair.primary).await?, token(&pair.standby).await?);
    let file = |folder: &tempfile::TempDir| folder.path().join("token").display().to_string();
    let mut args = vec!["preflight".to_owned()];
    args.extend(pair.flags(&["-o=json"])?);
    args.extend([
        format!("--active-cluster-vip={}", pair.primary.address()),
        format!("--active-cluster-token-file={}", file(&primary)),
        format!("--standby-api-server=https://{}", pair.standby.address()),
        format!("--standby-api-token-file={}", file(&standby)),
    ]);
    let by_kubeconfig: Vec<String> = args
        .iter()
        .filter(|flag| !flag.starts_with("--standby-api-"))
        .cloned()
        .chain([format!("--standby-kubeconfig={}", pair.standby.kubeconfig_file().display())])
        .collect();
    let daemon = pair.sync(&[]).await?;
    let outcome = async {
        check_with_kubeconfig(&pair, &by_kubeconfig).await?;
        check_kubeconfig_follows_its_site(&pair, &args).await?;
        assert_found(&run_check(&args, "api-servers").await?, "pass", &["ready: the primary's", "the standby's"]);
        assert_found(&run_check(&args, "clocks").await?, "pass", &["the clocks of 4 servers agree"]);
        assert_found(&run_check(&args, "certificates").await?, "pass", &["all 4 certificates are valid"]);
        assert_found(&run_check(&args, "machines").await?, "pass", &["there are no Machines"]);
        assert_found(&run_check(&args, "encryption").await?, "pass", &["has the keys of --encryption-config"]);
        let wrong = primary.path().join("wrong.yaml");
        std::fs::write(&wrong, encryption(OTHER_KEY))?;
        let mut with_wrong_key: Vec<String> =
            args.iter().filter(|flag| !flag.starts_with("--encryption-config=")).cloned().collect();
        with_wrong_key.push(format!("--encryption-config={}", wrong.display()));
        let parts = ["/registry/secrets/team-a/s", "the file has a different key with this name"];
        assert_found(&run_check(&with_wrong_key, "encryption").await?, "fail", &parts);

        pair.primary.api().create(&machine_crd()).await?;
        let machine = |name: &str, phase: &str| {
            json!({"apiVersion": format!("{GROUP}/v1"), "kind": "Machine", "metadata": {"name": name},
                   "status": {"phase": phase}})
        };
        let served = || async {
            let path = format!("/apis/{GROUP}/v1/machines");
            Ok(pair.primary.api().get(&path).await?.is_some() && pair.standby.api().get(&path).await?.is_some())
        };
        let wait = Duration::from_secs(60);
        etcd_sync_harness::compare::await_true("both serve Machines", wait, served).await?;
        pair.primary.api().create(&machine("m1", "Running")).await?;
        pair.caught_up().await?;
        assert_found(
            &run_check(&args, "machines").await?,
            "pass",
            &["all Machines are running (2 on both clusters together)"],
        );
        pair.primary.api().create(&machine("m2", "Initializing")).await?;
        assert_found(
            &run_check(&args, "machines").await?,
            "fail",
            &["1 Machine is not running on the primary: m2 (Initializing)"],
        );

        pair.primary.api().create_all(&objects_with_external_effects()).await?;
        pair.caught_up().await?;
        let outside = run_check(&args, "outside").await?;
        let live = "machines.platform.tkestack.io (2) are live";
        assert_found(&outside, "pass", &[live]);
        assert!(!outside.1.contains("cronjobs"), "the CronJob does not wait: {outside:?}");

        pair.standby.kill_apiserver()?;
        for args in [&args, &by_kubeconfig] {
            assert_found(&run_check(args, "api-servers").await?, "fail", &["the standby's API server does not answer"]);
        }
        anyhow::Ok(())
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// A kubeconfig is enough for all checks of the standby's API server. Its certificates are checked too.
async fn check_with_kubeconfig(pair: &KubePair, args: &[String]) -> Result<()> {
    let url = format!("the standby's (https://{})", pair.standby.address());
    assert_found(&run_check(args, "api-servers").await?, "pass", &["ready: the primary's", &url]);
    assert_found(&run_check(args, "clocks").await?, "pass", &["the clocks of 4 servers agree"]);
    // Covers the server certificates, the primary's CA, and the kubeconfig's CA and client certificate.
    assert_found(&run_check(args, "certificates").await?, "pass", &["all 5 certificates are valid"]);
    assert_found(&run_check(args, "machines").await?, "pass", &["there are no Machines"]);
    assert_found(&run_check(args, "api-versions").await?, "pass", &["Kubernetes v", " and v"]);

    let with_file = |file: &std::path::Path| -> Vec<String> {
        let others = args.iter().filter(|flag| !flag.starts_with("--standby-kubeconfig"));
        others.cloned().chain([format!("--standby-kubeconfig={}", file.display())]).collect()
    };
    // Embed all credentials in one file, as kubeadm does.
    let folder = tempfile::tempdir()?;
    let flat = folder.path().join("flat.conf");
    std::fs::write(&flat, pair.standby.kubectl(&["config", "view", "--raw", "--flatten"]).await?)?;
    assert_found(&run_check(&with_file(&flat), "api-servers").await?, "pass", &[&url]);
    assert_found(&run_check(&with_file(&flat), "certificates").await?, "pass", &["all 5 certificates are valid"]);
    let broken = folder.path().join("broken.conf");
    std::fs::write(&broken, "no kubeconfig")?;
    assert_found(&run_check(&with_file(&broken), "api-servers").await?, "fail", &["broken.conf cannot be used"]);
    Ok(())
}

/// On a reversed pair, `--standby-kubeconfig` belongs to the primary.
async fn check_kubeconfig_follows_its_site(pair: &KubePair, args: &[String]) -> Result<()> {
    let mut args = reversed_flags(args);
    args.retain(|flag| !flag.starts_with("--standby-api-"));
    args.push(format!("--standby-kubeconfig={}", pair.primary.kubeconfig_file().display()));
    let url = format!("ready: the primary's (https://{})", pair.primary.address());
    assert_found(&run_check(&args, "api-servers").await?, "pass", &[&url, "the standby's"]);
    assert_found(&run_check(&args, "tokens").await?, "pass", &["has the primary's signing keys"]);
    Ok(())
}
