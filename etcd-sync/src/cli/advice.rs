//! Finds the advised next step after a refusal or an error.

use etcd_sync_model::situation::{AdviceReport, Obstacle, advise};
use etcd_sync_pair::situation::Observer;

use crate::commands::discard::plan::NameRefusal;
use crate::commands::rejoin::plan::RejoinRefusal;
use crate::commands::undo::plan::UndoRefusal;
use crate::output::{Refused, Unconfirmed};
use crate::switch::rejoin::plan::PairRefusal;

/// Classifies a refusal, to select the advice that follows it.
pub fn obstacle(refused: &Refused) -> Obstacle {
    (refused.as_ref().map(NameRefusal::obstacle))
        .or(refused.as_ref().map(PairRefusal::obstacle))
        .or(refused.as_ref().map(RejoinRefusal::obstacle))
        .or(refused.as_ref().map(UndoRefusal::obstacle))
        .or(refused.as_ref::<Unconfirmed>().map(|_| Obstacle::Unconfirmed))
        .unwrap_or(Obstacle::Unspecified)
}

/// Observes the pair after `command` has refused. Returns advice if the state of the pair is the reason.
pub async fn for_refusal(mut observer: Observer, command: &str, obstacle: Obstacle) -> Option<AdviceReport> {
    if obstacle == Obstacle::Unconfirmed {
        return None;
    }
    let advice = advise(&observer.state().await.with_obstacle(obstacle));
    advice.explains_refusal_of(command, obstacle).then(|| observer.render(&advice))
}

/// Observes the pair after a command that only reads has failed. Returns advice unless the pair is replicating.
pub async fn for_error(mut observer: Observer) -> Option<AdviceReport> {
    let advice = observer.report().await;
    (!advice.situation.is_replicating()).then_some(advice)
}
