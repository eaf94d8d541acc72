//! All steps share one control plane, which is the parent and every child.

mod bad_objects;
mod outbound;
mod rights;

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::fleet::{NAMESPACE, Site};
use etcd_sync_harness::kube::PlaneOptions;

use crate::distribution::support::Parent;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn distribution_tolerates_unparsable_objects_and_respects_rbac_and_https_proxy() -> Result<()> {
    let options = PlaneOptions { controllers: false, addresses: vec![outbound::HOST.into()], ..Default::default() };
    let site = Arc::new(Site::start("parent", options).await?);
    site.install_hub().await?;
    let hub = site.hub(&["--feature-gates=SocketConnection=true,Deployer=true,ShadowAPI=true"]).await?;
    let mut parent = Parent { hub, site: site.clone() };
    let pushing = ["--cluster-sync-mode=Push", "--feature-gates=AppPusher=true"];
    let (mut pulls, pushes) = tokio::try_join!(
        parent.child_in(&site, NAMESPACE, &[]),
        parent.child_in(&site, "clusternet-system-push", &pushing)
    )?;
    let (deployer, proxied, direct) = tokio::join!(
        rights::the_deployer_manages_and_reads_the_usual_kinds(&site),
        outbound::the_agent_uses_https_proxy(&parent),
        outbound::no_proxy_exempts_the_parent(&parent),
    );
    let results = [
        deployer.context("deployer"),
        proxied.context("HTTPS_PROXY"),
        direct.context("NO_PROXY"),
        bad_objects::distribution_continues(&mut parent, &mut pulls, &pushes).await.context("bad objects"),
        rights::a_child_gets_no_token_secret(&parent, &pushes).await.context("token Secret"),
        bad_objects::check_fails_while_distribution_is_stopped(&mut parent).await.context("check"),
    ];
    let failures = Vec::from_iter(results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")));
    ensure!(failures.is_empty(), "{}\n{}", failures.join("\n\n"), parent.hub.tail());
    Ok(())
}
