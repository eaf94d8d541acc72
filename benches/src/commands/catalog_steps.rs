//! The catalog of a pair as a list of steps. For a search, the raw client reads the objects from etcd.

use etcd_sync_pair::Side::{Primary, Standby};

use super::raw::Operation::{Delete, Put, ReadKeys, ReadValues};
use super::raw::Work;
use super::shape::Group::{Definitions, Few, Helm, Leases, OneOfEachKind, Pods, Scope, Shop, Surplus};
use super::steps::{Action, COMPLETE, REPORTED, STATE, Step, VALUES, job};
use crate::costs::Growth::{self, Constant, Linear};

const LOCAL: &[Work] = &[(ReadValues, Primary, Pods), (ReadValues, Primary, Leases)];
const NAMES: &[Work] = &[(ReadKeys, Primary, Scope), (ReadKeys, Primary, Pods), (ReadKeys, Standby, Scope)];
const PODS: &[Work] = &[(ReadValues, Primary, Pods)];
const SHOP: &[Work] = &[(ReadValues, Primary, Shop)];
const FEW: &[Work] = &[(ReadValues, Primary, Few)];
const NAMESPACE: &[Work] =
    &[(ReadValues, Primary, Few), (ReadValues, Primary, Shop), (ReadValues, Standby, Few), (ReadValues, Standby, Shop)];

/// All steps in their order. Each depends on the state that the earlier ones leave.
pub fn all() -> Vec<Step> {
    [reading_etcd(), commands(), requests(), losses()].into_iter().flatten().collect()
}

/// The first steps. The later jobs read only the database, so the slow link would not change their costs.
pub fn reading_etcd() -> Vec<Step> {
    vec![
        Step::Prepare(Action::Write((Put, Primary, Shop))),
        Step::Prepare(Action::StartSynchronizer),
        Step::Prepare(Action::Settle),
        job("`run`: the fill of both clusters", Action::StartCatalog, Linear, &[VALUES, LOCAL]),
        Step::Prepare(Action::AwaitCatalog),
        job("`check`", Action::CheckCatalog, Linear, &[VALUES, LOCAL]),
    ]
}

fn commands() -> Vec<Step> {
    vec![
        run("status", REPORTED, Constant, &[STATE]),
        run("search -n few", COMPLETE, Constant, &[NAMESPACE]),
        run("search -l app=shop", COMPLETE, Constant, &[SHOP]),
        run("search --owner=deployment/shop", COMPLETE, Constant, &[SHOP]),
        run("search --node=node-2", COMPLETE, Constant, &[SHOP]),
        run("search shop", COMPLETE, Linear, &[NAMES]),
        run("search --image=nginx", REPORTED, Linear, &[VALUES, LOCAL]),
        run("search --kind=pods", COMPLETE, Linear, &[PODS]),
        run("search --kind=pods --field-selector=status.phase!=Running", REPORTED, Linear, &[PODS]),
        run("history primary deployments few/shop", COMPLETE, Constant, &[SHOP]),
        run("diff primary standby -n few", REPORTED, Constant, &[NAMESPACE]),
        run("diff primary standby", REPORTED, Linear, &[VALUES]),
        run("impact primary -n few", REPORTED, Constant, &[NAMESPACE]),
        run("impact primary", REPORTED, Linear, &[VALUES, &[(ReadKeys, Primary, Pods)]]),
    ]
}

fn requests() -> Vec<Step> {
    let list = |name, path| job(&format!("API: {name}"), Action::List(path), Constant, &[SHOP]);
    vec![
        job("API: the discovery of all groups", Action::Discover, Linear, &[&[(ReadKeys, Primary, Definitions)]]),
        list("the pods of a namespace", "resources/api/v1/namespaces/few/pods"),
        list("the pods with a label", "resources/api/v1/pods?labelSelector=app%3Dshop"),
        list("ten pods, with the total", "resources/api/v1/pods?limit=10&withRemainingCount=true"),
        list("the workloads of a namespace", "collectionresources/workloads?namespaces=few"),
    ]
}

/// Deletions on the primary, and then changes that the standby does not get.
fn losses() -> Vec<Step> {
    vec![
        Step::Prepare(Action::Write((Delete, Primary, Helm))),
        Step::Prepare(Action::Write((Delete, Primary, OneOfEachKind))),
        Step::Prepare(Action::Settle),
        Step::Prepare(Action::Stop),
        Step::Prepare(Action::Write((Delete, Primary, Few))),
        Step::Prepare(Action::Write((Put, Primary, Surplus))),
        Step::Prepare(Action::AwaitCatalog),
        run("unreplicated primary", REPORTED, Constant, &[FEW, &[(ReadKeys, Primary, Surplus)]]),
        run("search -n few --removed", COMPLETE, Constant, &[FEW]),
        run("search --removed", COMPLETE, Linear, &[&[(ReadKeys, Primary, Helm), (ReadKeys, Primary, OneOfEachKind)]]),
        Step::Prepare(Action::StopCatalog),
        run("migrate", COMPLETE, Constant, &[STATE]),
        run("forget site-b --yes", COMPLETE, Linear, &[&[(Delete, Standby, Scope)]]),
    ]
}

fn run(line: &'static str, codes: &'static [i32], growth: Growth, need: &[&[Work]]) -> Step {
    job(&format!("`{line}`"), Action::CatalogCommand(line, codes), growth, need)
}
