//! `plan` and `preflight` name the Service networks that the standby lacks.

use anyhow::{Result, ensure};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::link::Link;
use serde_json::json;

/// Stores a ServiceCIDR in protobuf, as an API server does.
async fn put_cidr(cluster: &Cluster, name: &str, networks: &[&str]) -> Result<()> {
    let field = |tag: u8, bytes: &[u8]| [&[(tag << 3) | 2, bytes.len() as u8][..], bytes].concat();
    let spec = Vec::from_iter(networks.iter().flat_map(|network| field(1, network.as_bytes())));
    let object = [field(1, &field(1, name.as_bytes())), field(2, &spec)].concat();
    let kind = [field(1, b"networking.k8s.io/v1"), field(2, b"ServiceCIDR")].concat();
    let value = [b"k8s\0".to_vec(), field(1, &kind), field(2, &object)].concat();
    cluster.put(format!("/registry/servicecidrs/{name}"), value).await.map(drop)
}

async fn put_service(cluster: &Cluster, path: &str, addresses: &[&str]) -> Result<()> {
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"uid": path}, "spec": {"clusterIPs": addresses}});
    cluster.put(format!("/registry/services/specs/{path}"), service.to_string()).await.map(drop)
}

#[tokio::test]
async fn added_service_cidr_is_a_warning_while_a_copied_service_needs_it() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let Link { primary, standby, .. } = &link;
    put_cidr(primary, "kubernetes", &["10.96.0.0/12"]).await?;
    put_cidr(primary, "extra", &["10.200.0.0/24", "fd00:200::/112"]).await?;
    put_cidr(primary, "system", &["10.201.0.0/24"]).await?;
    put_service(primary, "shop/old", &["10.100.0.7"]).await?;
    put_service(primary, "shop/headless", &["None"]).await?;
    put_service(primary, "shop/web", &["10.200.0.7", "fd00:200::7"]).await?;
    put_service(primary, "kube-system/dns", &["10.201.0.7"]).await?;
    let expect = async |networks: &str| {
        for command in ["plan", "preflight"] {
            let output = link.run(command, &[]).await?;
            let warning = format!(
                "warn networks the standby lacks {networks} of the primary's ServiceCIDR extra, so its API server \
                 reports 1 copied Service as out of range"
            );
            ensure!(output.contains_text(&warning), "{output:?}");
            ensure!(!output.contains_text("ServiceCIDR system"), "{output:?}");
        }
        Ok(())
    };
    // This standby is too old to have ServiceCIDRs.
    expect("10.200.0.0/24, fd00:200::/112").await?;

    put_cidr(standby, "kubernetes", &["10.96.0.0/16"]).await?;
    put_cidr(standby, "wider", &["10.200.0.0/16"]).await?;
    expect("fd00:200::/112").await?;

    put_cidr(standby, "other-name", &["fd00:200::/112"]).await?;
    let plan = link.run("plan", &["--verbose"]).await?;
    ensure!(!plan.contains_text("warn networks") && !plan.contains_text("ServiceCIDR extra"), "{plan:?}");
    for lack in ["10.96.0.0/12 of the primary's ServiceCIDR kubernetes", "10.201.0.0/24 of the primary's ServiceCIDR"] {
        ensure!(plan.contains_text(&format!("pass networks the standby lacks {lack}")), "{plan:?}");
    }

    standby.put("/registry/servicecidrs/wider", "k8s:enc:aescbc:v1:unknown:value").await?;
    let plan = link.run("plan", &["--verbose"]).await?;
    ensure!(
        plan.contains_text("warn networks the networks check could not run: a ServiceCIDR cannot be decoded"),
        "{plan:?}"
    );
    Ok(())
}
