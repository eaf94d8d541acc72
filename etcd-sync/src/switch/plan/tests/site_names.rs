//! Every manual task that applies to a cluster names it.

use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_model::journal::{Command, Pod, PodOwner, Run, SkipReason, Step, VolumePods};

use super::{finish_until, run};
use crate::switch::plan::manual_tasks;

const OLD: &str = "site-a";
const NEW: &str = "site-b";

/// Words of the tasks for the old primary. All other tasks are for the new one.
const FOR_OLD_PRIMARY: [&str; 8] = [
    "Stop these pods",
    "They are locks",
    "If users stayed",
    "cut its access",
    "Keep clients from writing",
    "stop its API servers",
    "Then run `etcd-sync rejoin`",
    "will never return",
];

/// A complete run between named sites. Each bit of `variant` adds one circumstance.
fn named_run(command: Command, variant: u8) -> Run {
    let has = |bit: u8| variant & (1 << bit) != 0;
    let mut run = Run { primary_name: Some(OLD.into()), standby_name: Some(NEW.into()), ..run(command) };
    run.without_kubernetes = has(0);
    run.without_platform = has(0) || has(1);
    run.accepted.stale_clients = has(2);
    if has(3) {
        let pod = Pod {
            namespace: "shop".into(),
            name: "db".into(),
            node: "n1".into(),
            owner: PodOwner::Workload,
            started: true,
        };
        run.volume_pods = VolumePods { pods: vec![pod], ..VolumePods::default() };
        run.unstopped_pods = run.volume_pods.clone();
    }
    if has(4) {
        run.leased_keys = LeasedKeys { count: 1, first: vec!["/lock".into()] };
    }
    for planned in &mut run.plan {
        match planned.step {
            Step::DnsSwitch if has(5) => planned.action = SkipReason::NoDomain.into(),
            Step::RestartServices if has(6) => planned.action = SkipReason::NothingToRestart.into(),
            _ => {}
        }
    }
    finish_until(&mut run, None);
    run
}

#[test]
fn every_task_names_the_site_that_it_applies_to() {
    for command in [Command::Switchover, Command::Failover] {
        for variant in 0..128 {
            let tasks = manual_tasks(&named_run(command, variant));
            assert!(!tasks.is_empty());
            for text in tasks.iter().map(|task| &task.description).filter(|text| !text.contains("browser")) {
                let first_site = text.find("site-").map(|at| &text[at..at + OLD.len()]);
                let is_for_old = FOR_OLD_PRIMARY.iter().any(|words| text.contains(words));
                assert_eq!(first_site, Some(if is_for_old { OLD } else { NEW }), "{text}");
                assert!(!text.contains("old primary") && !text.contains("this cluster"), "{text}");
            }
        }
    }
}
