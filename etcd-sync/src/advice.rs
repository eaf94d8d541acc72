//! Finds the advised next step after a refusal or an error.

use etcd_sync_inspect::situation::Observer;
use etcd_sync_state::situation::{Obstacle, Report, advise};

/// Observes the pair after `command` has refused. Returns advice if the state of the pair is the reason.
pub async fn for_refusal(mut observer: Observer, command: &str, obstacle: Obstacle) -> Option<Report> {
    if obstacle == Obstacle::Unconfirmed {
        return None;
    }
    let advice = advise(&observer.state().await.with_obstacle(obstacle));
    advice.explains_refusal_of(command, obstacle).then(|| observer.render(&advice))
}

/// Observes the pair after a command that only reads has failed. Returns advice unless the pair is replicating.
pub async fn for_error(mut observer: Observer) -> Option<Report> {
    let advice = observer.report().await;
    (!advice.situation.is_replicating()).then_some(advice)
}
