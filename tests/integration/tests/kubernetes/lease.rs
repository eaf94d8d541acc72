//! The leader Lease, maintained with minimal RBAC permissions.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use etcd_sync_harness::cases::run_in_turn;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::{Daemon, run_command_with};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::{ControlPlane, KubePair, PairOptions};
use serde_json::{Value, json};

const NAMESPACE: &str = "cpaas-system";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/cpaas-system/leases/etcd-sync-mirror";

/// Creates a service account with these RBAC rules, and returns the path of its token file.
pub async fn account(plane: &ControlPlane, folder: &Path, name: &str, rules: Value) -> Result<PathBuf> {
    let metadata = json!({ "name": name, "namespace": NAMESPACE });
    let subject = json!({ "kind": "ServiceAccount", "name": name, "namespace": NAMESPACE });
    let role = json!({ "apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name });
    let rbac = "rbac.authorization.k8s.io/v1";
    for object in [
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata }),
        json!({ "apiVersion": rbac, "kind": "Role", "metadata": metadata, "rules": rules }),
        json!({ "apiVersion": rbac, "kind": "RoleBinding", "metadata": metadata, "roleRef": role, "subjects": [subject] }),
    ] {
        plane.api().create(&object).await?;
    }
    // New RBAC rules take effect after a short delay.
    let first = |list: &str| rules[0][list][0].as_str().map(str::to_owned);
    if let (Some(verb), Some(resource), Some(group)) = (first("verbs"), first("resources"), first("apiGroups")) {
        let qualified_resource = if group.is_empty() { resource } else { format!("{resource}.{group}") };
        await_true("the account has its rights", WAIT_TIMEOUT, || {
            plane.api().is_allowed((NAMESPACE, name), &verb, &qualified_resource, NAMESPACE)
        })
        .await?;
    }
    let file = folder.join(format!("{name}.token"));
    std::fs::write(&file, plane.api().token(NAMESPACE, name).await?)?;
    Ok(file)
}

/// Simulates in-cluster configuration, with environment variables and service account files.
pub struct Pod<'a> {
    pub plane: &'a ControlPlane,
    pub token: PathBuf,
}

impl Pod<'_> {
    fn flags(&self) -> Vec<String> {
        vec![
            format!("--standby-api-server=https://{}", self.plane.address()),
            format!("--standby-api-token-file={}", self.token.display()),
            format!("--standby-api-cacert={}", self.plane.authority_file().display()),
            // A shared --config may name a file that exists only on operators' machines.
            "--standby-kubeconfig=/not/in/this/pod".to_owned(),
        ]
    }

    fn environment(name: &str) -> [(&str, &str); 3] {
        [("POD_NAME", name), ("POD_NAMESPACE", NAMESPACE), ("KUBERNETES_SERVICE_HOST", "127.0.0.1")]
    }

    pub fn daemon(&self, pair: &KubePair, name: &str) -> Result<Daemon> {
        self.daemon_with(pair, name, &[])
    }

    pub fn daemon_with(&self, pair: &KubePair, name: &str, more: &[&str]) -> Result<Daemon> {
        let mut flags = pair.flags(more)?;
        flags.extend(self.flags());
        Daemon::start(&flags, &Self::environment(name))
    }
}

pub fn lease_rules() -> Value {
    let resource_names = json!(["etcd-sync-mirror"]);
    json!([
        { "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["create"] },
        { "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "resourceNames": resource_names, "verbs": ["get", "update"] },
        { "apiGroups": [""], "resources": ["events"], "verbs": ["create"] },
    ])
}

async fn await_event(plane: &ControlPlane, reason: &str) -> Result<()> {
    await_until(reason, WAIT_TIMEOUT, || async {
        let events = plane.kubectl(&["events", "-n", NAMESPACE, "--for=lease/etcd-sync-mirror"]).await?;
        Ok((!events.contains(&format!(" {reason} "))).then_some(events))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_bootstrap_hold_the_lease_and_publish_events_with_minimal_permissions() -> Result<()> {
    let mut options = PairOptions::new();
    (options.primary_etcd.tls, options.primary.controllers, options.standby.controllers) = (true, false, false);
    let pair = &KubePair::start(options).await?;
    let (plane, folder) = (&pair.standby, tempfile::tempdir()?);
    plane.api().create(&namespace(NAMESPACE)).await?;
    let pod = &Pod { plane, token: account(plane, folder.path(), "etcd-sync", lease_rules()).await? };
    run_in_turn([
        pair.with_new_link("bootstrap copies host files to Secrets and checks both clusters", check_bootstrap(pair)),
        pair.with_new_link("the Lease names the leader and is released on exit", check_lease(pair, pod)),
        // Last, because it promotes the standby.
        pair.with_new_link("events report certificate problems, pauses and the promotion", check_events(pair, pod)),
    ])
    .await
}

async fn check_events(pair: &KubePair, pod: &Pod<'_>) -> Result<()> {
    let plane = &pair.standby;
    // Delete the events of earlier cases.
    plane.api().delete(&format!("/api/v1/namespaces/{NAMESPACE}/events")).await?;
    let certs = pair.link.primary.certs().expect("it has certificates");
    let exchange = || {
        [(&certs.client_cert, &certs.expired_cert), (&certs.client_key, &certs.expired_key)].into_iter().try_for_each(
            |(one, other)| {
                let kept = std::fs::read(one)?;
                std::fs::copy(other, one)?;
                std::fs::write(other, kept)
            },
        )
    };
    // Replication pauses while the source has the standby role.
    pair.link.primary.put(&pair.link.keys.role, "standby").await?;
    exchange()?;
    let daemon = pod.daemon(pair, "etcd-sync-7d9c5-aaaaa")?;
    let outcome = async {
        await_event(plane, "CertificateExpiring").await?;
        exchange()?;
        await_event(plane, "Paused").await?;
        pair.link.primary.delete(&pair.link.keys.role).await?;
        await_event(plane, "Resumed").await?;
        pair.link.standby.put(&pair.link.keys.role, "primary").await?;
        await_event(plane, "Promoted").await
    };
    pair.explain(Some(&daemon), outcome.await)
}

async fn await_holder(plane: &ControlPlane, holder: &str) -> Result<Value> {
    await_until(&format!("the Lease names {holder:?}"), WAIT_TIMEOUT, || async {
        let lease = plane.api().get(LEASE).await?;
        let holder_identity = lease.as_ref().and_then(|lease| lease["spec"]["holderIdentity"].as_str());
        Ok((holder_identity != Some(holder)).then(|| format!("{lease:?}")))
    })
    .await?;
    Ok(plane.api().need(LEASE).await?["spec"].clone())
}

async fn check_lease(pair: &KubePair, pod: &Pod<'_>) -> Result<()> {
    let (plane, folder) = (&pair.standby, tempfile::tempdir()?);
    let first = pod.daemon(pair, "etcd-sync-7d9c5-aaaaa")?;
    first.wait_line("Acquired leader lease", WAIT_TIMEOUT).await?;
    let spec = await_holder(plane, "etcd-sync-7d9c5-aaaaa").await?;
    ensure!(spec["leaseTransitions"] == 0 && spec["leaseDurationSeconds"] == 15, "{spec}");
    let renewed = spec["renewTime"].clone();
    await_until("it is renewed", WAIT_TIMEOUT, || async {
        let now = plane.api().need(LEASE).await?["spec"]["renewTime"].clone();
        Ok((now == renewed).then(|| now.to_string()))
    })
    .await?;
    let second = pod.daemon(pair, "etcd-sync-7d9c5-bbbbb")?;
    first.kill()?;
    second.wait_line("Acquired leader lease", WAIT_TIMEOUT).await?;
    let spec = await_holder(plane, "etcd-sync-7d9c5-bbbbb").await?;
    ensure!(spec["leaseTransitions"] == 1, "{spec}");
    second.terminate(WAIT_TIMEOUT).await?;
    await_holder(plane, "").await?;

    // Without the permission, replication continues and reports what is missing.
    let token = account(plane, folder.path(), "nobody", json!([])).await?;
    let third = Pod { plane, token }.daemon(pair, "etcd-sync-7d9c5-ccccc")?;
    third.wait_line("cannot write the Lease of the leader", WAIT_TIMEOUT).await?;
    third.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    Ok(())
}

async fn check_bootstrap(pair: &KubePair) -> Result<()> {
    let (plane, folder) = (&pair.standby, tempfile::tempdir()?);
    let names = json!(["standby-etcd", "encryption", "foreign"]);
    let rules = json!([
        { "apiGroups": [""], "resources": ["secrets"], "verbs": ["create"] },
        { "apiGroups": [""], "resources": ["secrets"], "resourceNames": names, "verbs": ["get", "update"] },
    ]);
    let pod = Pod { plane, token: account(plane, folder.path(), "bootstrap", rules).await? };
    let encryption = folder.path().join("encryption-provider.conf");
    let config = "kind: EncryptionConfiguration\napiVersion: apiserver.config.k8s.io/v1\nresources:\n\
                  - resources: [secrets]\n  providers: [{identity: {}}]\n";
    std::fs::write(&encryption, config)?;
    let bootstrap = async |more: &[&str]| {
        let mut args = vec!["bootstrap".to_owned(), format!("--encryption-config={}", encryption.display())];
        args.extend(pair.link.flags(more));
        args.extend(pod.flags());
        run_command_with(&args, &Pod::environment("etcd-sync-bootstrap"), WAIT_TIMEOUT).await
    };
    let done = bootstrap(&["--encryption-secret=encryption"]).await?;
    ensure!(done.code == Some(0) && done.stdout.contains("Secret cpaas-system/encryption: created"), "{done:?}");
    ensure!(done.stdout.contains("pass  etcd-versions"), "{done:?}");
    let secret = plane.api().need("/api/v1/namespaces/cpaas-system/secrets/encryption").await?;
    ensure!(secret["data"]["encryption-provider.conf"].is_string(), "it holds nothing");
    let again = bootstrap(&["--encryption-secret=encryption", "--skip-preflight"]).await?;
    ensure!(again.stdout.contains("encryption: unchanged") && !again.stdout.contains("pass"), "{again:?}");
    std::fs::write(&encryption, format!("{config}# renewed\n"))?;
    let again = bootstrap(&["--encryption-secret=encryption", "--skip-preflight"]).await?;
    ensure!(again.stdout.contains("renewed"), "{again:?}");

    // A missing file means that the cluster does not use encryption.
    std::fs::remove_file(&encryption)?;
    let without = bootstrap(&["--encryption-secret=encryption"]).await?;
    ensure!(without.code == Some(0) && without.stdout.contains("assumed not to use encryption"), "{without:?}");
    let kept = plane.api().need("/api/v1/namespaces/cpaas-system/secrets/encryption").await?;
    ensure!(
        kept["data"] != secret["data"] && without.stdout.contains("encryption: unchanged"),
        "the keys were taken away"
    );
    plane.api().delete("/api/v1/namespaces/cpaas-system/secrets/encryption").await?;
    let without = bootstrap(&["--encryption-secret=encryption"]).await?;
    ensure!(without.code == Some(0) && without.stdout.contains("encryption: created"), "{without:?}");
    std::fs::write(&encryption, config)?;

    // A Secret of another owner is not changed. Missing inputs and permissions are reported.
    let foreign =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "foreign", "namespace": NAMESPACE } });
    plane.api().create(&foreign).await?;
    let left = bootstrap(&["--encryption-secret=foreign", "--skip-preflight"]).await?;
    ensure!(left.stdout.contains("unchanged, because this chart did not create it"), "{left:?}");
    let missing = bootstrap(&["--standby-secret=standby-etcd"]).await?;
    ensure!(missing.code == Some(2) && missing.stderr.contains("--standby-cacert is missing"), "{missing:?}");
    let forbidden = bootstrap(&["--encryption-secret=another"]).await?;
    ensure!(forbidden.code == Some(2) && forbidden.stderr.contains("cannot write the Secret"), "{forbidden:?}");
    for output in [done, again, left, missing, forbidden] {
        ensure!(!(output.stdout + &output.stderr).contains("providers"), "a content is in an output");
    }
    Ok(())
}
