//! The mode of a link: whether its standby is passive. The checkpoint records it, so that all programs agree.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StandbyMode {
    /// The standby's controllers act on the copies. All links of releases before 0.6.0 have this mode.
    #[default]
    Acting,
    /// The standby may have holds, but the objects that act outside the cluster are live.
    Changing,
    /// The standby's controllers are held, and the objects that act outside the cluster wait.
    Passive,
}

impl StandbyMode {
    pub fn is_acting(&self) -> bool {
        *self == StandbyMode::Acting
    }

    pub fn is_passive(&self) -> bool {
        *self == StandbyMode::Passive
    }
}
