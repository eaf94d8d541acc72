mod effects;
mod states;

use common_text::WIDTH;
use etcd_sync_core::link::state::Phase;

use self::effects::{apply, promoted, standby};
use self::states::{all_advice, all_states};
use super::*;

/// The maximum number of times that advice must be followed to reach a healthy pair.
const ROUNDS_MAX: usize = 10;

fn installation() -> Installation {
    Installation {
        endpoints: Sides { primary: "https://a:2379".into(), standby: "https://b:2379".into() },
        link: "default".into(),
        arguments: vec!["--config".into(), "/etc/my file.yaml".into()],
        ..Installation::default()
    }
}

fn pair(primary: Option<ClusterState>, standby: Option<ClusterState>) -> PairState {
    PairState { clusters: Sides { primary, standby }, is_one_cluster: false }
}

fn commands(state: &PairState) -> Vec<String> {
    let installation = Installation { arguments: Vec::new(), ..installation() };
    advise(state).steps().filter_map(|step| Some(installation.shell_words(*step)?.join(" "))).collect()
}

#[test]
fn following_any_advice_from_any_state_ends_in_healthy_replication() {
    let is_healthy = |advice: &Advice| matches!(advice.situation, Situation::Replicating | Situation::Reversed);
    for start in all_states() {
        let first = advise(&start);
        assert!(is_healthy(&first) || !first.choices.is_empty(), "a dead end: {start:#?}");
        for choice in &first.choices {
            let mut state = start;
            let mut steps = choice.steps.clone();
            let is_reached = (0..ROUNDS_MAX).any(|_| {
                steps.iter().for_each(|step| apply(&mut state, *step));
                let mut next = advise(&state);
                steps = next.choices.first_mut().map(|choice| std::mem::take(&mut choice.steps)).unwrap_or_default();
                is_healthy(&next)
            });
            assert!(is_reached, "{choice:?} leads from {start:#?} to {state:#?}");
        }
    }
}

#[test]
fn all_advice_is_readable_and_says_whose_data_it_discards() {
    let installation = installation();
    let runbook = include_str!("../../../../../../docs/reference/recovery.md");
    for advice in all_advice() {
        let name = advice.situation.name();
        assert!(runbook.contains(&format!("`{name}`")), "the manual does not list {name}");
        let text = AdviceReport::new(&advice, &installation).text();
        assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
        assert!(advice.choices.iter().all(|choice| choice.premise.is_some() == (advice.choices.len() > 1)), "{text}");
        for step in advice.steps() {
            let instruction = installation.instruction(*step);
            let warns_of_loss = instruction.contains("DISCARDED") || instruction.contains("are lost");
            assert_eq!(warns_of_loss, step.discards().is_some(), "{instruction}");
            assert!(
                step.discards().is_none_or(|side| instruction.contains(installation.endpoints.get(side))),
                "{text}"
            );
        }
    }
}

#[test]
fn split_brain_advice_does_not_pick_a_primary_by_recent_writes() {
    let busy = Some(DirectWrites { changes: 500, is_complete: false });
    for (old, new) in [(busy, Some(DirectWrites::NONE)), (Some(DirectWrites::NONE), busy), (None, None)] {
        let old = ClusterState { direct_writes: old, ..ClusterState::default() };
        let state = pair(Some(old), Some(ClusterState { direct_writes: new, ..promoted(1, false) }));
        assert_eq!(commands(&state), ["etcd-sync rejoin", "etcd-sync discard --cluster https://b:2379"]);
        let discarded: Vec<Side> = advise(&state).steps().filter_map(|step| step.discards()).collect();
        assert_eq!(discarded, [Side::Primary, Side::Standby]);
    }
}

#[test]
fn undo_is_advised_only_while_the_promotion_is_reversible() {
    let state = pair(Some(ClusterState::default()), Some(promoted(1, true)));
    assert_eq!(commands(&state)[1], "etcd-sync undo");
    assert!(advise(&state.with_obstacle(Obstacle::NoUndo)).explains_refusal_of("undo", Obstacle::NoUndo));
    assert!(!advise(&state).explains_refusal_of("rejoin", Obstacle::Unspecified));
}

#[test]
fn discard_is_not_advised_after_it_has_found_a_rebuilt_primary() {
    let old = Some(ClusterState::default());
    let new = Some(promoted(1, false));
    for state in [pair(old, new), pair(new, old)] {
        let commands = commands(&state.with_obstacle(Obstacle::OldPrimaryReplaced));
        assert_eq!(commands[0], "etcd-sync rejoin --accept-other-cluster");
        assert!(commands.iter().all(|command| !command.contains("discard")), "{commands:?}");
    }
}

#[test]
fn advice_treats_the_most_recently_promoted_cluster_as_the_new_primary() {
    let state = pair(Some(promoted(2, false)), Some(promoted(1, false)));
    assert_eq!(advise(&state).situation, Situation::TwoPrimaries(Side::Primary));
    assert_eq!(commands(&state)[1], "etcd-sync discard --cluster https://a:2379 --follow-roles");
}

#[test]
fn advice_after_a_rejoin_is_to_start_a_synchronizer_not_to_rejoin_again() {
    let rejoined = ClusterState { has_just_rejoined: true, direct_writes: Some(DirectWrites::NONE), ..standby() };
    assert_eq!(commands(&pair(Some(rejoined), Some(promoted(1, false)))), ["etcd-sync run --follow-roles"]);
}

#[test]
fn advice_for_a_paused_reversed_link_names_the_command_that_shows_the_cause() {
    let paused = Some(ClusterState { has_synchronizer: true, pause: Some(Pause::Other), ..standby() });
    let primary = Some(promoted(1, false));
    assert_eq!(commands(&pair(paused, primary)), ["etcd-sync status --follow-roles"]);
    assert!(commands(&pair(primary, paused)).is_empty());
}

#[test]
fn advice_is_to_swap_endpoints_if_configured_primary_follows_a_third_cluster() {
    let checkpoint = Some((Source::Other, Phase::Streaming));
    for turned in
        [standby(), promoted(1, false)].map(|cluster| ClusterState { is_swapped: true, checkpoint, ..cluster })
    {
        let advice = advise(&pair(Some(ClusterState::default()), Some(turned)));
        let actions: Vec<Action> = advice.steps().map(|step| step.action).collect();
        assert!(actions.contains(&Action::Manual(Task::SwapEndpoints)), "{actions:?}");
        assert!(!actions.contains(&Action::StartSynchronizer), "{actions:?}");
    }
}

#[test]
fn failover_is_never_advised_before_the_first_sync_completes() {
    let copying = ClusterState { checkpoint: Some((Source::Peer, Phase::FirstSync)), ..standby() };
    assert!(commands(&pair(None, Some(copying))).is_empty());
}

#[test]
fn advice_in_a_pod_names_the_console_of_the_other_cluster_when_needed() {
    let installation = Installation { in_pod: true, arguments: Vec::new(), ..installation() };
    let step = Action::Discard.on(Side::Primary);
    assert!(installation.instruction(step).ends_with("Use the console pod in the cluster of https://a:2379."));
    assert_eq!(installation.shell_words(step).unwrap(), ["etcd-sync", "discard", "--cluster https://a:2379"]);
}

#[test]
fn the_report_shows_both_choices_with_commands_that_can_be_pasted() {
    let old = ClusterState {
        direct_writes: Some(DirectWrites { changes: 7, is_complete: false }),
        ..ClusterState::default()
    };
    let new =
        ClusterState { direct_writes: Some(DirectWrites { changes: 1, is_complete: true }), ..promoted(1, false) };
    let expected = "\
STATE: two-primaries
  https://b:2379 was promoted and has no standby. The old primary,
  https://a:2379, is up. Either could be serving users.
  Writes since replication ended: at least 7 changes on https://a:2379, 1 change
  on https://b:2379. This does not prove where users work.
NEXT:
  If users work on https://b:2379:
    1. Keep the API servers or other clients of https://a:2379 from writing to
       it.
    2. Make https://a:2379 the standby. Data that only https://a:2379 has is
       saved, then DISCARDED.
         etcd-sync rejoin --config '/etc/my file.yaml'
  If users work on https://a:2379:
    1. Keep the API servers or other clients of https://b:2379 from writing to
       it.
    2. Make https://b:2379 the standby again. Data that only https://b:2379 has
       is saved, then DISCARDED.
         etcd-sync discard --cluster https://b:2379 \\
           --config '/etc/my file.yaml'
";
    assert_eq!(AdviceReport::new(&advise(&pair(Some(old), Some(new))), &installation()).text(), expected);
}

#[test]
fn first_command_of_any_advice_is_on_the_last_screen() {
    // `status` ends with the choices, and may repeat its verdict in one more line.
    const LINES: usize = 23;
    let installation = installation();
    for advice in all_advice() {
        let text = AdviceReport::new(&advice, &installation).next_text();
        let from_first_command = text.lines().skip_while(|line| !line.starts_with("         etcd-sync"));
        assert!(from_first_command.count() <= LINES, "{text}");
    }
}
