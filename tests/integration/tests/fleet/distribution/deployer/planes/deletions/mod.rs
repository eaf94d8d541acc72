//! Deletions in a child with its controller manager. The cases run at once, each in its own namespace.

mod case;
mod charts;
mod kept;
mod observed;
mod order;
mod retired;

use anyhow::{Result, ensure};
use case::Case;
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::fixture::Fixture;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn deployer_keeps_objects_in_use_and_deletes_in_dependency_order() -> Result<()> {
    let fixture = Fixture::start().await?;
    fixture.parent.site.plane.start_controllers()?;
    case::publish_charts(&fixture).await?;
    let case = |namespace| Case { fixture: &fixture, namespace };
    let cases = [
        ("a Subscription with an operator", order::subscription(case("day0")).boxed_local()),
        (
            "containers of a chart's objects",
            kept::namespace_and_crd_with_chart_objects_are_kept(case("wanted")).boxed_local(),
        ),
        ("objects that the child runs", kept::objects_in_use_are_kept(case("running")).boxed_local()),
        ("adoption and the policy", kept::adoption(case("adopted")).boxed_local()),
        ("Helm's own deletions", kept::helm_deletions_skip_needed_objects(case("helm")).boxed_local()),
        ("failed attempts", kept::rollback_keeps_adopted_objects(case("undone")).boxed_local()),
        ("an existing namespace", charts::existing_namespace(case("secure")).boxed_local()),
        ("a disabled subchart", charts::existing_crds(case("crds")).boxed_local()),
        ("a refused deletion", charts::refused_deletion(case("refused")).boxed_local()),
        ("a kind that is no longer served", order::unserved_kind(case("unserved")).boxed_local()),
        ("a renamed claim", retired::claim(case("claim"), Case::description).boxed_local()),
        ("a chart's renamed claim", retired::claim(case("chart-claim"), Case::release).boxed_local()),
        ("a renamed workload", retired::workload(case("renamed"), Case::description).boxed_local()),
        ("a chart's renamed workload", retired::workload(case("chart-renamed"), Case::release).boxed_local()),
        ("a replaced chart", retired::chart(case("replaced")).boxed_local()),
        ("a failed installation", retired::failed_installation(case("unfinished")).boxed_local()),
        ("a token and an unused claim", observed::token_and_unused_claim(case("token")).boxed_local()),
        ("Jobs with a TTL", observed::expired_jobs(case("expired")).boxed_local()),
    ];
    let mut results = join_all(cases.map(async |(name, case)| (name, case.await))).await;
    // These cases run alone, because a failing release of another case would block the deletion of the Namespace and
    // the CRD.
    results.push(("Subscriptions deleted together", order::subscriptions_deleted_together(case("together")).await));
    results.push(("a CRD in the templates", order::crd_in_templates(case("operator")).await));
    results.push(("a missing CRD", observed::missing_crd_is_temporary(case("early")).await));
    results.push((
        "a pinned range, and a hanging chart",
        observed::pinned_release_beside_hanging_one(case("hanging")).await,
    ));
    let failures = results.into_iter().filter_map(|(name, result)| Some(format!("CASE {name}: {:#}", result.err()?)));
    let failures = Vec::from_iter(failures);
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}
