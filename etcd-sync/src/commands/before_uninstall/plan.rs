//! Decides what happens to waiting objects, holds and the pod block before the synchronizer is uninstalled.

use common_text::count;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::findings::{self, Finding};
use etcd_sync_model::promotion::{Alive, Consent, Risks, SERVES_NOTHING};
use etcd_sync_model::status::GuardStatus;

use crate::output::guards::holds::listed;
use crate::switch::plan::decide::check_findings;

/// The link's state, as recorded in the standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingState {
    pub link: String,
    /// The number of waiting objects.
    pub objects: u64,
    pub guards: GuardStatus,
    /// The pod block keeps a workload from running.
    pub blocks_pods: bool,
    pub role: Role,
    /// `None` if nothing was ever synchronized.
    pub phase: Option<Phase>,
    /// A failover is rewinding the standby, which must not take over until that is finished.
    pub is_rewinding: bool,
}

/// The action to take before the uninstallation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Nothing(SkipReason),
    Activate,
    /// Promote the cluster first, if its primary is gone.
    Promote,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipReason {
    #[error("there are no waiting objects")]
    NothingWaits,
    /// This cluster cannot take over, because it has only a part of the data.
    #[error(
        "the first sync never finished, so this cluster cannot take over, and its objects and controllers keep waiting"
    )]
    FirstSync,
    #[error("this cluster is neither a standby nor a primary, so its objects and controllers keep waiting")]
    OtherRole,
}

/// The reason why the synchronizer must not be uninstalled now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UninstallRefusal {
    #[error(
        "{pending} for the promotion of this standby, but {alive}. Nothing was changed. Choose one:\n  \
         - To make this cluster the primary, run `etcd-sync switchover`{}, then uninstall again.\n  \
         - To remove this pair, stop the synchronizer (`kubectl scale deployment etcd-sync --replicas=0`), delete the \
         waiting objects (`etcd-sync unlink {link}`), then uninstall again. The guards stay.\n  \
         - To install again later, {SKIP_HOOK_HINT}.",
        failover_hint(alive)
    )]
    Alive { link: String, pending: String, alive: Alive },
    #[error(
        "{pending} for the promotion of this standby. A promotion would also end the pair {other}, which is still receiving \
         from its primary. Nothing was changed. Stop this pair's synchronizer and delete the waiting objects \
         (`etcd-sync unlink {link}`), or {SKIP_HOOK_HINT}"
    )]
    OtherLink { link: String, pending: String, other: String },
    #[error(
        "{pending} for the promotion of this standby, but run {run} is not finished. Finish it, or abandon it with \
         `etcd-sync journal --abandon`, then uninstall again"
    )]
    OpenRun { pending: String, run: String },
    #[error(
        "{pending} for the promotion of this standby, which is not safe: {why}. Nothing \
         was changed. Run `etcd-sync failover`, which repairs what it can and shows the loss, then uninstall again. \
         Alternatively, {SKIP_HOOK_HINT}"
    )]
    Unfit { pending: String, why: String },
    #[error(
        "this cluster is promoted, but no application starts until its webhooks have their backends. Fix the cause and \
         uninstall again, or first run `etcd-sync activate --start-without-webhooks`"
    )]
    WebhooksDown,
    #[error(
        "some objects could not be activated: {done}. Fix the cause, then uninstall again. Alternatively, {SKIP_HOOK_HINT}"
    )]
    NotActivated { done: String },
}

/// The instruction for uninstalling despite a refusal.
pub const SKIP_HOOK_HINT: &str = "keep the waiting objects, the holds and the pod block: run `helm uninstall --no-hooks`, or set the chart value uninstall.activate=false";

/// The Helm release whose hook is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelmRelease {
    pub name: String,
    pub namespace: String,
    /// The revision whose objects are deployed. The newest revision may be an upgrade that was refused.
    pub deployed_revision: Option<String>,
}

impl HelmRelease {
    /// The way out of Helm's state `uninstalling`, in which a failed hook leaves the release.
    pub fn rollback_advice(&self) -> String {
        let HelmRelease { name, namespace, deployed_revision } = self;
        match deployed_revision {
            Some(revision) => format!(
                "Helm may refuse upgrades now. To keep the release with the values that it runs with:\n  \
                 helm -n {namespace} rollback {name} {revision} --no-hooks\n\
                 If that fails, take the newest revision that `helm history` shows as deployed or uninstalling.\n"
            ),
            None => format!(
                "Helm may refuse upgrades now. If `helm -n {namespace} history {name}` shows a deployed revision, keep it:\n  \
                 helm -n {namespace} rollback {name} REVISION --no-hooks\n\
                 Otherwise remove the failed installation, which changes no data, and install again:\n  \
                 helm -n {namespace} uninstall {name} --no-hooks\n"
            ),
        }
    }
}

/// Suggests a failover if the primary answers but may serve no users.
fn failover_hint(alive: &Alive) -> String {
    if alive.serves() {
        String::new()
    } else {
        format!(
            " (or, if the primary serves no users, `etcd-sync failover --despite-live-primary \
                 \"{SERVES_NOTHING}\"`)"
        )
    }
}

impl WaitingState {
    /// Chooses the action from the standby's state alone.
    pub fn task(&self) -> Task {
        match (&self.role, self.phase) {
            // Uninstalling is the platform's own failover, so even a gate alone needs a promotion.
            (Role::Standby, Some(Phase::Resync | Phase::Streaming)) if !self.guards.is_empty() => Task::Promote,
            (Role::Primary, _) if !self.guards.is_empty() => Task::Activate,
            _ if !self.has_pending() => Task::Nothing(SkipReason::NothingWaits),
            (Role::Primary, _) => Task::Activate,
            (Role::Standby, None | Some(Phase::FirstSync)) => Task::Nothing(SkipReason::FirstSync),
            (Role::Standby, Some(Phase::Resync | Phase::Streaming)) => Task::Promote,
            (Role::None | Role::Demoted { .. } | Role::Other(_), _) => Task::Nothing(SkipReason::OtherRole),
        }
    }

    /// Whether objects wait, controllers are held, or workloads lack their pods.
    pub fn has_pending(&self) -> bool {
        self.objects > 0 || !self.guards.holds.is_empty() || self.blocks_pods
    }

    /// Describes the objects and controllers that wait for the promotion.
    fn pending(&self) -> String {
        let WaitingState { objects, guards: GuardStatus { holds, .. }, blocks_pods, .. } = self;
        let mut parts = Vec::new();
        if *objects > 0 {
            parts.push(format!("{} (such as volumes and Jobs)", count(*objects, "object")));
        }
        if !holds.is_empty() {
            parts.push(format!("{} ({})", count(holds.len() as u64, "controller"), listed(holds)));
        }
        if *blocks_pods {
            parts.push("the pods of copied workloads".to_owned());
        }
        if parts.is_empty() {
            return "the guards wait".to_owned();
        }
        let verb = if objects + holds.len() as u64 == 1 && !blocks_pods { "waits" } else { "wait" };
        format!("{} {verb}", parts.join(" and "))
    }

    /// Takes the failover's decision. Nobody can accept a risk during an uninstallation.
    pub fn decide(&self, risks: &Risks, preflight: &[Finding]) -> Result<(), UninstallRefusal> {
        let pending = self.pending();
        let objection = risks.decide(Consent::default()).err();
        if let Some(alive) = risks.alive.clone() {
            return Err(UninstallRefusal::Alive { link: self.link.clone(), pending, alive });
        }
        let failures = findings::refusal(preflight).filter(|_| check_findings(preflight, &[]).is_err());
        let why = failures.or(objection.map(|objection| objection.to_string()));
        why.map_or(Ok(()), |why| Err(UninstallRefusal::Unfit { pending, why }))
    }

    /// Refuses the promotion during an unfinished run, or while another link still receives from its primary.
    pub fn ensure_alone(&self, open_run: Option<String>, other: Option<String>) -> Result<(), UninstallRefusal> {
        let pending = self.pending();
        match (open_run, other) {
            (Some(run), _) => Err(UninstallRefusal::OpenRun { pending, run }),
            (None, Some(other)) => Err(UninstallRefusal::OtherLink { link: self.link.clone(), pending, other }),
            (None, None) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(objects: u64, role: Role, phase: Option<Phase>) -> WaitingState {
        WaitingState {
            link: "prod".into(),
            objects,
            guards: GuardStatus::default(),
            blocks_pods: false,
            role,
            phase,
            is_rewinding: false,
        }
    }

    #[test]
    fn uninstall_promotes_only_a_synced_standby_with_deferred_objects() {
        let demoted = || Role::Demoted { token: "r1".into() };
        for (objects, role, phase, task) in [
            (0, Role::Standby, Some(Phase::Streaming), Task::Nothing(SkipReason::NothingWaits)),
            (0, Role::None, None, Task::Nothing(SkipReason::NothingWaits)),
            (0, Role::Primary, Some(Phase::Streaming), Task::Nothing(SkipReason::NothingWaits)),
            (2, Role::Primary, Some(Phase::Streaming), Task::Activate),
            (2, Role::Primary, None, Task::Activate),
            (2, Role::Standby, Some(Phase::Streaming), Task::Promote),
            (2, Role::Standby, Some(Phase::Resync), Task::Promote),
            (2, Role::Standby, Some(Phase::FirstSync), Task::Nothing(SkipReason::FirstSync)),
            (2, demoted(), Some(Phase::Streaming), Task::Nothing(SkipReason::OtherRole)),
        ] {
            assert_eq!(waiting(objects, role.clone(), phase).task(), task, "{objects} {role:?} {phase:?}");
        }
    }

    #[test]
    fn holds_alone_need_a_promotion() {
        let guards = GuardStatus { holds: vec!["shop/operator".into()], ..GuardStatus::default() };
        let held = |phase| WaitingState { guards: guards.clone(), ..waiting(0, Role::Standby, phase) };
        assert_eq!(held(Some(Phase::Streaming)).task(), Task::Promote);
        let text =
            held(Some(Phase::Streaming)).decide(&Risks::of_primary(Some(Alive::Etcd)), &[]).unwrap_err().to_string();
        assert!(text.starts_with("1 controller (shop/operator) waits"), "{text}");
        assert_eq!(held(None).task(), Task::Nothing(SkipReason::FirstSync));
    }

    #[test]
    fn refusal_for_a_live_primary_lists_three_options() {
        let waiting = waiting(2, Role::Standby, Some(Phase::Streaming));
        assert_eq!(waiting.decide(&Risks::of_primary(None), &[]), Ok(()));
        for alive in [Alive::Etcd, Alive::Receiving, Alive::Unknown("x".into()), Alive::Responding("x".into())] {
            let serves = alive.serves();
            let text = waiting.decide(&Risks::of_primary(Some(alive)), &[]).unwrap_err().to_string();
            for option in ["`etcd-sync switchover`", "`etcd-sync unlink prod`", "uninstall.activate=false"] {
                assert!(text.contains(option), "{option}: {text}");
            }
            assert!(text.starts_with("2 objects (such as volumes and Jobs) wait for"), "{text}");
            assert_eq!(text.contains("--despite-live-primary"), !serves, "{text}");
        }
    }

    #[test]
    fn promotion_is_refused_with_a_possible_loss_an_unfinished_run_or_another_active_link() {
        let one = waiting(1, Role::Standby, Some(Phase::Streaming));
        assert_eq!(one.ensure_alone(None, None), Ok(()));
        let failed = [Finding::fail(findings::Check::Encryption, "secrets are withheld", "add the key")];
        for (refused, expected) in [
            (one.decide(&Risks::of_primary(None), &failed), "secrets are withheld. Add the key"),
            (one.decide(&Risks { mismatched: 2, ..Risks::of_primary(None) }, &[]), "values that differ: 2"),
            (one.ensure_alone(Some("r1".into()), Some("other".into())), "run r1 is not finished"),
            (one.ensure_alone(None, Some("other".into())), "end the pair other"),
            (one.decide(&Risks { phase: Phase::Resync, ..Risks::of_primary(None) }, &[]), "Run `etcd-sync failover`"),
            (one.decide(&Risks { missed: 3, ..Risks::of_primary(None) }, &[]), "keys missed: 3"),
            (
                one.decide(&Risks::of_standby(Phase::Streaming, None, None, true), &[]),
                "not known whether keys are missed",
            ),
        ] {
            let text = refused.unwrap_err().to_string();
            assert!(text.starts_with("1 object (such as volumes and Jobs) waits") && text.contains(expected), "{text}");
        }
    }
}
