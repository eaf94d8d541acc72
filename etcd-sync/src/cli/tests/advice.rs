//! Checks that every command line in the advice parses.

#[path = "../../../crates/model/src/situation/tests/states.rs"]
mod states;

use etcd_sync_core::link::side::Sides;
use etcd_sync_model::journal::Command;
use etcd_sync_model::situation::{
    Action, Advice, ClusterRole, ClusterState, DirectWrites, Installation, LastCheck, OpenRun, PairState, Pause,
    Promoted, Source, advise,
};

use super::*;

#[test]
fn every_advised_command_line_parses() {
    let installation = Installation {
        endpoints: Sides { primary: "https://p:2379".into(), standby: "https://s:2379".into() },
        names: Default::default(),
        link: "default".into(),
        arguments: ENDPOINTS.map(str::to_owned).to_vec(),
        ..Installation::default()
    };
    let all = states::all_advice();
    let steps = all.iter().flat_map(Advice::steps).filter(|step| step.action != Action::StartMonitor);
    let lines: std::collections::BTreeSet<Vec<String>> =
        steps.filter_map(|step| installation.arguments(*step)).collect();
    assert!(lines.len() > 20, "{lines:?}");
    for line in lines {
        let environment = Environment::default();
        let parsed = SOURCES.parse::<Cli>(&line, &environment).and_then(|cli| Invocation::new(cli, &environment));
        assert!(parsed.is_ok(), "{line:?}: {:?}", parsed.err());
    }
}
