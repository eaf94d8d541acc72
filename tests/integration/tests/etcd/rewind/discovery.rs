//! The wait for the garbage collector's discovery follows from the cluster alone.

use bytes::Bytes;
use common_kms::Encryption;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::default_scope;
use etcd_sync_pair::Side;
use etcd_sync_pair::write_back::time_to_discover;

use super::*;

const CRD: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
const API_SERVER: &str = "/registry/masterleases/192.0.2.1";

#[tokio::test(flavor = "multi_thread")]
async fn wait_for_a_new_crd_shrinks_with_each_renewal_of_an_api_server() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    let etcd = cluster.store(Side::Primary)?;
    let scope = default_scope()?;
    let seconds =
        async || anyhow::Ok(time_to_discover(&etcd, &scope, &Encryption::none(), &[Bytes::from(CRD)]).await?.as_secs());
    cluster.put(CRD, "first").await?;
    ensure!(seconds().await? == 0, "no API server runs");
    for expected in [40, 30, 20, 10, 0] {
        cluster.put_leased(API_SERVER, "").await?;
        ensure!(seconds().await? == expected, "{expected}");
    }
    cluster.put_leased("/registry/masterleases/192.0.2.0", "").await?;
    ensure!(seconds().await? == 0, "another API server has just started");
    cluster.put(CRD, "edited").await?;
    ensure!(seconds().await? == 0, "the kind is known");
    cluster.delete(CRD).await?;
    ensure!(seconds().await? == 0, "the CRD is absent");
    cluster.put(CRD, "restored").await?;
    ensure!(seconds().await? == 40, "the CRD is new");
    Ok(())
}
