//! Decides whether a link is passive, and how it changes its mode.
//!
//! ```text
//! acting ──► changing ──set the holds, then a resync makes the objects wait──► passive
//! acting ◄──release the holds── changing ◄──a resync makes the objects live─── passive
//! ```

use crate::link::mode::StandbyMode;
use crate::link::state::{Checkpoint, Phase};
use crate::scope::Scope;

/// The mode that the next session writes. Each session takes at most one step towards the wanted mode.
pub fn next_mode(recorded: Option<&Checkpoint>, wants_passive: bool) -> StandbyMode {
    use StandbyMode::{Acting, Changing, Passive};
    match (recorded.map(|checkpoint| (checkpoint.mode, checkpoint.phase)), wants_passive) {
        (None | Some((Changing | Passive, _)), true) => Passive,
        (Some((Acting, _)), true) => Changing,
        (None | Some((Acting, _) | (Changing, Phase::Streaming)), false) => Acting,
        (Some((Changing | Passive, _)), false) => Changing,
    }
}

/// Whether the link shall be passive: by `--passive-standby`, or else by its checkpoint. A new link is passive.
pub fn wants_passive(scope: &Scope, recorded: Option<&Checkpoint>) -> bool {
    let is_recorded = recorded.is_none_or(|checkpoint| checkpoint.mode.is_passive());
    scope.kubernetes_prefixes().next().is_some() && scope.passive_setting().unwrap_or(is_recorded)
}

/// Whether the link is passive now, or will be from its first sync.
pub fn is_passive(scope: &Scope, recorded: Option<&Checkpoint>) -> bool {
    recorded.map_or_else(|| wants_passive(scope, None), |checkpoint| checkpoint.mode.is_passive())
}
