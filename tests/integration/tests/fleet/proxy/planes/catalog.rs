//! The catalog's request forwarding. The local cluster, the pair's other cluster and the PediaClusters all lead to one API server.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_core::link::side::Side;
use etcd_sync_harness::catalog::{Catalog, Database};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::manifests;
use serde_json::{Value, json};

use super::access::{CREDENTIAL_PREFIXES, is_seen_as};
use super::streams::attach_and_port_forward_work;
use crate::proxy::client::{Client, expect};
use crate::proxy::fixture::{Fixture, POD, POD_LOG, account, grant, output, user};

const CLUSTERS: &str = "/apis/clusterpedia.io/v1beta1/resources/clusters";

pub async fn forwarding_needs_flags_permissions_and_credentials(fixture: &Fixture) -> Result<()> {
    let (plane, peer) = (&fixture.site.plane, Cluster::start(ClusterOptions::default()).await?);
    let pedia_clusters = create_pedia_clusters(fixture).await?;
    let mut flags =
        [peer.flags(Side::Primary), fixture.site.etcd.as_ref().context("no etcd")?.flags(Side::Standby)].concat();
    flags.extend(["--primary-name=peer", "--standby-name=local", "--system-namespace=default"].map(String::from));
    flags.extend(["--leader-elect=false", "--role-from=none", "--log-level=debug"].map(String::from));
    flags.push(format!("--kubeconfig={}", plane.kubeconfig_file().display()));
    let mut catalog = Catalog::start(Database::sqlite()?, "run", &flags, &[])?;
    for name in pedia_clusters.iter().chain(&["local", "peer"]) {
        catalog.await_feed(name, "exists", |_| true).await?;
    }
    let direct = Client::new(&format!("127.0.0.1:{}", catalog.port()), None)?.below(CLUSTERS);
    forwarding_is_disabled_by_default(fixture, &direct).await.with_context(|| catalog.process.tail())?;

    flags.extend([
        "--allowed-proxy-subresources=pods/log,exec,attach,portforward".to_owned(),
        "--enable-proxy-path-for-forward-request".to_owned(),
        "--feature-gates=AllowProxyRequestToClusters=true".to_owned(),
        format!("--peer-apiserver={}", fixture.site.url()),
        format!("--peer-apiserver-ca-file={}", plane.authority_file().display()),
    ]);
    catalog.restart_with(&flags).await?;
    let steps = async {
        catalog.process.wait_line("serving the API", WAIT_TIMEOUT).await?;
        plane.aggregate("clusterpedia.io", "v1beta1", catalog.port()).await?;
        reading_a_pod_log_needs_the_local_permission(fixture, &direct).await.context("permissions")?;
        only_the_callers_credentials_are_sent(fixture, &direct).await.context("credentials")?;
        marked_requests_are_forwarded(fixture, &direct).await.context("marked requests")?;
        a_child_gets_a_token_and_a_limited_body(fixture, &direct).await.context("behind the hub")?;
        kubectl_works_through_the_aggregator(fixture).await.context("kubectl")
    };
    steps.await.with_context(|| catalog.process.tail())?;
    let leak = catalog.lines().into_iter().find(|line| CREDENTIAL_PREFIXES.iter().any(|prefix| line.contains(prefix)));
    ensure!(leak.is_none(), "{leak:?}");
    Ok(())
}

/// Creates PediaClusters whose own token may do everything, and returns their names.
async fn create_pedia_clusters(fixture: &Fixture) -> Result<Vec<&'static str>> {
    let site = &fixture.site;
    for plural in ["pediaclusters", "clustersyncresources"] {
        let file = format!("../charts/etcd-sync-catalog/files/cluster.clusterpedia.io_{plural}.yaml");
        site.create_missing(&manifests(&file, &[])?).await?;
    }
    let ca = json!(STANDARD.encode(std::fs::read(site.plane.authority_file())?));
    let behind_hub = format!("{}/proxy/direct", fixture.socket());
    let clusters =
        [("child", behind_hub, Value::Null), ("edge", site.url(), ca), ("unverified", site.url(), Value::Null)];
    for (name, url, ca) in &clusters {
        let cluster = json!({
            "apiVersion": "cluster.clusterpedia.io/v1alpha2", "kind": "PediaCluster", "metadata": {"name": name},
            "spec": {
                "apiserver": url, "caData": ca, "tokenData": STANDARD.encode(&fixture.member),
                "syncResources": [{"group": "", "resources": ["pods"]}],
            },
        });
        site.api().create(&cluster).await?;
    }
    Ok(clusters.map(|(name, ..)| name).into())
}

async fn forwarding_is_disabled_by_default(fixture: &Fixture, direct: &Client) -> Result<()> {
    let edge = direct.below("/edge").with_token(&fixture.member).with_child_token(&fixture.member);
    await_until("the pod is stored", WAIT_TIMEOUT, || async { edge.expect(POD, 200, "web").await.map(|_| None) })
        .await?;
    edge.expect(&format!("{POD}/log"), 404, "could not find").await?;
    edge.expect("/proxy/version", 403, "--enable-proxy-path-for-forward-request").await?;
    edge.with("X-Clusterpedia-Forward", "true").expect(POD, 403, "AllowProxyRequestToClusters").await?;
    edge.expect("/api/v1/pods?labelSelector=search.clusterpedia.io/forward", 403, "AllowProxyRequestToClusters")
        .await
        .map(drop)
}

async fn reading_a_pod_log_needs_the_local_permission(fixture: &Fixture, direct: &Client) -> Result<()> {
    let site = &fixture.site;
    for name in ["viewer", "tenant", "auditor"] {
        grant(site, name, "get", ("clusterpedia.io", "*"), "").await?;
    }
    for (name, namespace) in [("outsider", ""), ("tenant", "default"), ("auditor", "")] {
        grant(site, name, "get", ("", "pods/log"), namespace).await?;
    }
    grant(site, "auditor", "get", ("", "pods/exec"), "").await?;
    for (name, cluster, subresource, status, text) in [
        ("outsider", "edge", "log", 403, "resources/edge"),
        ("outsider", "local", "log", 403, "resources/local"),
        ("viewer", "local", "log", 403, "pods/log"),
        ("viewer", "edge/proxy", "log", 403, "pods/log"),
        ("tenant", "local", "log", 200, POD_LOG),
        ("tenant", "peer", "log", 403, "not replicated"),
        ("auditor", "peer", "log", 200, POD_LOG),
        ("auditor", "child", "log", 200, POD_LOG),
        ("tenant", "edge", "log", 403, "at the cluster scope"),
        ("auditor", "edge", "log", 200, POD_LOG),
        ("auditor", "edge", "log/../../../secrets", 400, "a proxied path"),
        ("auditor", "edge", "exec", 403, "cannot create"),
        ("auditor", "unverified", "log", 502, "TLS error"),
        ("auditor", "edge", "attach", 403, "pods/attach"),
        ("auditor", "edge", "portforward", 403, "pods/portforward"),
        ("member", "edge", "proxy", 404, "could not find"),
    ] {
        let client = direct.with_token(&account(site, name).await?).with_child_token(&fixture.member);
        client.expect(&format!("/{cluster}{POD}/{subresource}"), status, text).await.context(name)?;
    }
    Ok(())
}

async fn only_the_callers_credentials_are_sent(fixture: &Fixture, direct: &Client) -> Result<()> {
    let (member, log) = (direct.with_token(&fixture.member), format!("/edge{POD}/log"));
    member.expect(&log, 401, "X-Fleet-Child-Authorization").await?;
    member.with_child_token(&fixture.operator).expect(&log, 403, &user("operator")).await?;
    is_seen_as(&member.with("X-Clusterpedia-Proxy-Token", &fixture.operator).below("/edge/proxy"), &user("operator"))
        .await?;
    is_seen_as(&member.below("/local/proxy"), &user("member")).await
}

async fn marked_requests_are_forwarded(fixture: &Fixture, direct: &Client) -> Result<()> {
    let edge = direct.below("/edge").with_token(&fixture.member).with_child_token(&fixture.member);
    edge.expect("/api/v1/nodes", 404, "could not find").await?;
    edge.with("X-Clusterpedia-Forward", "true").expect("/api/v1/nodes", 200, "NodeList").await?;
    let selector = "search.clusterpedia.io/forward,kubernetes.io/metadata.name%3Dkube-public";
    let list = edge.expect(&format!("/api/v1/namespaces?labelSelector={selector}"), 200, "kube-public").await?;
    ensure!(!list.contains("kube-system"), "{list}");
    expect(edge.send("DELETE", POD, "").await?, 405, "read-only").await.map(drop)
}

async fn a_child_gets_a_token_and_a_limited_body(fixture: &Fixture, direct: &Client) -> Result<()> {
    let child = direct.below("/child").with_token(&fixture.member);
    await_until("the pod is stored", WAIT_TIMEOUT, || async { child.expect(POD, 200, "web").await.map(|_| None) })
        .await?;
    let child = child.below("/proxy").with_child_token(&fixture.operator);
    is_seen_as(&child, &user("operator")).await?;
    let (child, reviews) =
        (child.with("Content-Type", "application/json"), "/apis/authentication.k8s.io/v1/selfsubjectreviews");
    let body = |size: usize| " ".repeat(size - 2) + "{}";
    expect(child.send("POST", reviews, &body(3 << 20)).await?, 201, "operator").await?;
    expect(child.send("POST", reviews, &body((3 << 20) + 1)).await?, 413, "3 MiB").await?;
    // Impersonation is refused, because the local API server would apply these headers to the catalog's own account.
    let impersonating = fixture.parent()?.with_token(&fixture.member).with("Impersonate-User", &user("member"));
    let impersonating =
        impersonating.with("Impersonate-Extra-Clusternet-Impersonate-User", "dave").with_child_token(&fixture.member);
    impersonating.expect(&format!("{CLUSTERS}/child{POD}/log"), 400, "only a token").await.map(drop)
}

async fn kubectl_works_through_the_aggregator(fixture: &Fixture) -> Result<()> {
    let login =
        json!({"token": fixture.member, "as": user("member"), "as-user-extra": {"clusternet-token": [fixture.member]}});
    let (logs, exec) = (("logs web", POD_LOG), ("exec -i web -- greet", "hello, world\n"));
    for (cluster, (command, expected)) in [("edge", logs), ("edge", exec), ("child", exec)] {
        let server = format!("{}{CLUSTERS}/{cluster}", fixture.site.url());
        let printed = output(fixture.kubectl(&server, login.clone(), "world\n")?.args(command.split(' '))).await?;
        ensure!(printed == expected, "{command}: {printed}");
    }
    for cluster in ["edge", "child"] {
        let server = format!("{}{CLUSTERS}/{cluster}", fixture.site.url());
        attach_and_port_forward_work(fixture, &server, &login).await.context(cluster)?;
    }
    Ok(())
}
