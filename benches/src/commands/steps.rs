//! The life of a pair as a list of steps: each measured job with its target and its need, and the events between them.

use etcd_sync_pair::Side::{self, Primary, Standby};

use super::raw::Operation::{Delete, Put, ReadKeys, ReadValues};
use super::raw::Work;
use super::shape::Group::{self, Few, FirstHelmVersions, Helm, Leases, OneOfEachKind, Pods, Scope, Surplus, Waiting};
use crate::costs::Growth::{self, Constant, Linear, NearRaw};

/// The exit codes of a command that has completed, and of one that may report warnings or differences.
pub const COMPLETE: &[i32] = &[0, 3];
pub const REPORTED: &[i32] = &[0, 1];

/// A job that needs only the state of the pair is compared with two small reads.
pub const STATE: &[Work] = &[(ReadKeys, Primary, Group::PrimarySystem), (ReadKeys, Standby, Group::StandbySystem)];
const KEYS: &[Work] = &[(ReadKeys, Primary, Scope), (ReadKeys, Standby, Scope)];
pub const VALUES: &[Work] = &[(ReadValues, Primary, Scope), (ReadValues, Standby, Scope)];
const SOURCE: &[Work] = &[(ReadValues, Primary, Scope), (ReadValues, Primary, Leases)];
/// Only a Pod's value shows whether it uses a volume that the standby takes over.
const END_PODS: &[Work] = &[(ReadValues, Primary, Pods), (Delete, Primary, Pods)];

pub enum Step {
    Measure(Job),
    Prepare(Action),
}

pub struct Job {
    pub name: String,
    pub action: Action,
    pub growth: Growth,
    /// The work of the raw client.
    pub need: Vec<Work>,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// Runs a command line, which must end with one of these codes. `{to}`, `{folder}` and `{standby}` are replaced.
    Command(&'static str, &'static [i32]),
    /// Like `Command`, and records the marks.
    Switch(&'static str),
    /// Stands for the part of the last switch between two marks.
    Phase(Mark, Mark),
    /// Starts the synchronizer, and waits until it streams.
    StartSynchronizer,
    /// Starts the monitor, and waits for its first comparison.
    StartMonitor,
    Get(&'static str),
    /// Starts a comparison as the dashboard does, and waits for its result.
    BeginCheck,
    /// Opens the dashboard's events, and waits for the verdict.
    OpenEvents,
    /// Stops the synchronizer and the monitor.
    Stop,
    Write(Work),
    /// Waits until the standby has caught up, and the synchronizer has stored its undo log.
    Settle,
    /// Makes the primary's present revision the value of `{to}`.
    SetRewindTarget,
    AwaitApprovalRequest,
    KillPrimary,
    RestartPrimary,
    /// Starts the catalog on SQLite, and waits until it has read both clusters.
    StartCatalog,
    /// Waits until the catalog has all changes of both clusters.
    AwaitCatalog,
    StopCatalog,
    /// Like `Command`, for the catalog's program.
    CatalogCommand(&'static str, &'static [i32]),
    /// Runs the catalog's `check`, which needs the flags of the pair.
    CheckCatalog,
    /// Gets a list from the catalog's API, which must not be empty.
    List(&'static str),
    /// Gets the catalog's API groups, and then the resources of each, as kubectl does.
    Discover,
}

/// A moment in a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mark {
    WritersStopped,
    Promoted,
    PodsReleased,
}

impl Step {
    pub fn job(&self) -> Option<&Job> {
        match self {
            Step::Measure(job) => Some(job),
            Step::Prepare(_) => None,
        }
    }
}

/// All steps in their order. Each depends on the state that the earlier ones leave.
pub fn all() -> Vec<Step> {
    [first_sync(), routes(), inspections(), mistakes(), failover(), rewound_failover(), switchover()]
        .into_iter()
        .flatten()
        .collect()
}

fn first_sync() -> Vec<Step> {
    vec![
        job("`plan` before the first sync", Action::Command("plan", REPORTED), Linear, &[SOURCE]),
        job("`run`: the first sync", Action::StartSynchronizer, Linear, &[SOURCE, &[(Put, Standby, Scope)]]),
        Step::Prepare(Action::Settle),
        job("The monitor's start", Action::StartMonitor, Linear, &[KEYS]),
    ]
}

fn routes() -> Vec<Step> {
    let get = |path, growth, need| job(&format!("`GET {path}`"), Action::Get(path), growth, &[need]);
    vec![
        get("/check?full=1", Linear, KEYS),
        get("/check?deep=1", Linear, VALUES),
        get("/check", Constant, STATE),
        get("/check?last=1", Constant, STATE),
        get("/", Constant, STATE),
        get("/assets/app.js", Constant, STATE),
        get("/metrics", Constant, STATE),
        get("/healthz", Constant, STATE),
        get("/readyz", Constant, STATE),
        get("/api/state", Constant, STATE),
        get("/api/differences", Constant, STATE),
        job("`GET /api/events`, up to the verdict", Action::OpenEvents, Constant, &[STATE]),
        job("`POST /api/check`, up to the result", Action::BeginCheck, Linear, &[KEYS]),
    ]
}

fn inspections() -> Vec<Step> {
    let inspect = |line, codes, growth, need| job(&format!("`{line}`"), Action::Command(line, codes), growth, &[need]);
    vec![
        inspect("status --fail", COMPLETE, Constant, STATE),
        inspect("check", COMPLETE, Linear, KEYS),
        inspect("check --deep", COMPLETE, Linear, VALUES),
        inspect("plan", REPORTED, Linear, VALUES),
        inspect("plan --explain=/registry/namespaces/few", COMPLETE, Constant, STATE),
        inspect("preflight", REPORTED, Linear, VALUES),
        inspect("drill", REPORTED, Linear, VALUES),
        inspect("revisions", REPORTED, Constant, STATE),
        Step::Prepare(Action::Write((Put, Standby, Surplus))),
        command("`prune` of a few keys", "prune --yes --backup={folder}/pruned", Linear, &[KEYS]),
        command("`restore` of them", "restore {folder}/pruned --yes", Constant, &[&[(Put, Standby, Surplus)]]),
        Step::Prepare(Action::Write((Delete, Standby, Surplus))),
    ]
}

/// Deletions on the primary. The last one empties a resource, so the brake pauses the pair.
fn mistakes() -> Vec<Step> {
    let few: &[Work] = &[(ReadValues, Standby, Few)];
    let restore = |name, line, growth, group| {
        // The synchronizer reads the restored values. Custom objects are checked against their CRDs.
        let mut need = vec![(ReadValues, Standby, group), (Put, Primary, group), (ReadValues, Primary, group)];
        need.extend((group == OneOfEachKind).then_some((ReadValues, Primary, Group::Definitions)));
        command(&format!("`rewind restore` of {name}"), line, growth, &[&need[..]])
    };
    let diff = Action::Command("rewind diff --to={to} --namespace=few", REPORTED);
    let twentieth = "rewind restore --yes --to={to} --credentials=restore --name=sh.helm.release.v1.web.v1";
    vec![
        Step::Prepare(Action::SetRewindTarget),
        Step::Prepare(Action::Write((Delete, Primary, Helm))),
        Step::Prepare(Action::Write((Delete, Primary, OneOfEachKind))),
        Step::Prepare(Action::Settle),
        Step::Prepare(Action::Write((Delete, Primary, Few))),
        Step::Prepare(Action::AwaitApprovalRequest),
        command("`accept` of a few deletions", "accept --yes", Constant, &[few]),
        Step::Prepare(Action::Settle),
        command("`rewind list`", "rewind list", Linear, &[&[(ReadKeys, Standby, Helm)]]),
        command("`rewind show` of a few objects", "rewind show --to={to} --namespace=few", Constant, &[few]),
        job("`rewind diff` of them", diff, Constant, &[few, &[(ReadValues, Primary, Few)]]),
        restore("them", "rewind restore --yes --to={to} --namespace=few", Constant, Few),
        restore("one object of each kind", "rewind restore --yes --to={to} --kind=Widget", Linear, OneOfEachKind),
        restore("a twentieth of the Helm Secrets", twentieth, Linear, FirstHelmVersions),
        restore("the others", "rewind restore --yes --to={to} --credentials=restore --kind=secrets", Linear, Helm),
    ]
}

fn failover() -> Vec<Step> {
    let activation = &move_waiting(Standby);
    let release = Action::Phase(Mark::Promoted, Mark::PodsReleased);
    vec![
        Step::Prepare(Action::Settle),
        Step::Prepare(Action::Get("/check")),
        job("No command: the synchronizer and the monitor alone", Action::Settle, Constant, &[STATE]),
        Step::Prepare(Action::KillPrimary),
        Step::Prepare(Action::Stop),
        Step::Prepare(Action::Write((Delete, Standby, Few))),
        command("`repair` of a few keys", "repair --yes", Constant, &[&[(Put, Standby, Few)]]),
        job("`preflight --for=failover`", Action::Command("preflight --for=failover", REPORTED), Linear, &[STATE]),
        job("`failover`", Action::Switch("failover --yes"), Linear, &[activation]),
        job("`failover`: from the promotion to the release of the pods", release, NearRaw, &[activation]),
        command("`activate` with nothing left to do", "activate", Constant, &[STATE]),
        Step::Prepare(Action::RestartPrimary),
        command("`journal`", "journal", Constant, &[STATE]),
        command("`undo`", "undo --yes", Linear, &[activation]),
    ]
}

fn rewound_failover() -> Vec<Step> {
    let activation = &move_waiting(Standby);
    let rewind = "failover --yes --to={to} --stop-writers-command=true";
    let discard = "discard --yes --cluster={standby} --stop-discarded-command=true";
    let mut steps = resume();
    steps.extend([
        Step::Prepare(Action::SetRewindTarget),
        Step::Prepare(Action::Write((Delete, Primary, OneOfEachKind))),
        Step::Prepare(Action::Settle),
        Step::Prepare(Action::KillPrimary),
        command("`failover --to`", rewind, Linear, &[activation, &[(Put, Standby, OneOfEachKind)]]),
        Step::Prepare(Action::Stop),
        Step::Prepare(Action::RestartPrimary),
        command("`discard`", discard, Linear, &[VALUES, activation]),
    ]);
    steps
}

fn switchover() -> Vec<Step> {
    let activation = &move_waiting(Standby);
    // The standby's revisions are not raised.
    let switch = Action::Switch("switchover --yes --accept=revisions --stop-writers-command=touch {folder}/stopped");
    let pause = Action::Phase(Mark::WritersStopped, Mark::Promoted);
    let release = Action::Phase(Mark::Promoted, Mark::PodsReleased);
    let mut steps = resume();
    steps.extend([
        job("`switchover`", switch, Linear, &[VALUES, END_PODS, activation]),
        job("`switchover`: the write pause", pause, Constant, &[STATE]),
        job("`switchover`: from the promotion to the release of the pods", release, NearRaw, &[activation]),
        Step::Prepare(Action::Stop),
        Step::Prepare(Action::Write((Put, Primary, Surplus))),
        command("`rejoin` with a few lost writes", "rejoin --yes", Linear, &[VALUES, &move_waiting(Primary)]),
        command("`unlink`", "unlink default --yes --follow-roles", Linear, &[&[(Delete, Primary, Waiting)]]),
    ]);
    steps
}

/// Protects the pair again after its standby was promoted.
fn resume() -> Vec<Step> {
    Vec::from([Action::StartSynchronizer, Action::StartMonitor, Action::Settle].map(Step::Prepare))
}

fn move_waiting(side: Side) -> [Work; 3] {
    [ReadValues, Put, Delete].map(|operation| (operation, side, Waiting))
}

fn command(name: &str, line: &'static str, growth: Growth, need: &[&[Work]]) -> Step {
    job(name, Action::Command(line, COMPLETE), growth, need)
}

pub fn job(name: &str, action: Action, growth: Growth, need: &[&[Work]]) -> Step {
    Step::Measure(Job { name: name.to_owned(), action, growth, need: need.concat() })
}
