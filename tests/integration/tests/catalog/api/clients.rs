//! Compression, versions and tables, as curl and kubectl get them.

use anyhow::{Result, ensure};
use etcd_sync_harness::catalog::{Database, PRIMARY, STANDBY};
use serde_json::{Value, json};

use super::client::{RESOURCES, Server};
use super::seed::{EDGE, Seed, object};

#[tokio::test]
async fn responses_are_compressed_on_request() -> Result<()> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    let pods = Vec::from_iter((0..1_100).map(|number| object("v1/Pod", &format!("shop/web-{number}"))));
    seed.put(PRIMARY, &pods).await?;
    let server = Server::start(&seed.database, &[]).await?;
    let (curl, pods) = (&server.admin, format!("{RESOURCES}/api/v1/pods"));
    // curl decodes the response, but sends only the given header.
    let offering = |codings: &str| curl.with(&["--compressed"]).header(&format!("Accept-Encoding: {codings}"));
    for (protocol, path) in [("--http1.1", &*pods), ("--http2", &pods), ("--http2", "/assets/app.js")] {
        let (plain, compressed) =
            (curl.get(path).await?, offering("br, gzip;q=0.5").with(&[protocol]).get(path).await?);
        ensure!(compressed.head.contains("content-encoding: gzip"), "{}", compressed.head);
        ensure!(!plain.head.contains("content-encoding"), "{}", plain.head);
        ensure!([&plain, &compressed].iter().all(|reply| reply.head.contains("vary: Accept-Encoding")));
        let items = |body: &str| serde_json::from_str(body).map_or(body.into(), |list: Value| list["items"].clone());
        ensure!(items(&plain.body) == items(&compressed.body), "{path} differs");
    }
    let sent = curl.header("Accept-Encoding: gzip").command(&pods).output().await?.stdout.len();
    ensure!(sent > 0 && 9 * sent < curl.get(&pods).await?.body.len(), "{sent} bytes");
    for (codings, path) in [("gzip;q=0", &*pods), ("br", &pods), ("identity, gzip;q=0.5", &pods), ("gzip", "/healthz")]
    {
        let reply = offering(codings).get(path).await?;
        ensure!(reply.status == 200 && !reply.head.contains("content-encoding"), "{codings}: {}", reply.head);
    }
    let listed = server.kubectl().await?.run("--cluster site-a get pods -n shop -o name", &[]).await?;
    assert_eq!(listed.stdout.lines().count(), 1_100);
    Ok(())
}

#[tokio::test]
async fn a_cluster_reports_the_version_of_its_control_plane() -> Result<()> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    let node = |name: &str, role: &str, version: &str| {
        let mut node = object("v1/Node", name);
        node["metadata"]["labels"] = json!({format!("node-role.kubernetes.io/{role}"): ""});
        node["status"] = json!({"nodeInfo": {"kubeletVersion": version}});
        node
    };
    let nodes = [node("n1", "control-plane", "v1.33.4+k3s1"), node("n2", "worker", "v1.31.0")];
    let mut pod = object("v1/Pod", "kube-system/kube-apiserver-n1");
    pod["metadata"]["labels"] = json!({"component": "kube-apiserver"});
    pod["spec"] = json!({"containers": [{"image": "registry.example.com:5000/kube-apiserver:v1.34.2"}]});
    seed.put(PRIMARY, &[pod]).await?;
    for cluster in [PRIMARY, STANDBY] {
        seed.put(cluster, &nodes).await?;
    }
    seed.update(EDGE, |feed| feed.kubernetes_version = Some("v1.30.9-gke.100".to_owned())).await?;
    let server = Server::start(&seed.database, &[]).await?;
    for (cluster, minor, version) in
        [("primary", "34", "v1.34.2"), (STANDBY, "33", "v1.33.4"), (EDGE, "30", "v1.30.9-gke.100")]
    {
        let info = server.admin.json(&format!("{RESOURCES}/clusters/{cluster}/version")).await?;
        assert_eq!([&info["major"], &info["minor"], &info["gitVersion"]], ["1", minor, version]);
    }
    server.admin.refused(&format!("{RESOURCES}/clusters/absent/version"), 400, "could not find").await?;
    let all = server.kubectl().await?.run("--cluster clusterpedia version", &[]).await?;
    ensure!(all.stdout.contains("Server Version: v1.36.0+assumed"), "{all:?}");
    // kubectl 1.34 warns of a server that is two releases newer.
    ensure!(all.stderr.lines().all(|line| line.contains("between client (1.34) and server (1.36)")), "{all:?}");
    Ok(())
}

#[tokio::test]
async fn kubectl_prints_the_columns_of_secrets_and_volumes() -> Result<()> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    let (mut secret, mut volume) = (object("v1/Secret", "shop/login"), object("v1/PersistentVolume", "data"));
    (secret["type"], secret["data"]) = ("Opaque".into(), json!({"user": "YQ==", "password": "Yg=="}));
    volume["spec"] = json!({"capacity": {"storage": "5Gi"}, "accessModes": ["ReadWriteOnce"], "persistentVolumeReclaimPolicy": "Retain"});
    seed.put(PRIMARY, &[secret, volume]).await?;
    let server = Server::start(&seed.database, &[]).await?;
    let output = server.kubectl().await?.run("--cluster site-a get secrets,pv -n shop", &[]).await?;
    for text in ["NAME TYPE DATA AGE", "secret/login Opaque 2", "persistentvolume/data 5Gi RWO Retain Pending"] {
        ensure!(output.contains_text(text), "{output:?}");
    }
    Ok(())
}
