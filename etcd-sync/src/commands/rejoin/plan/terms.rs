//! The wording of the steps that `rejoin` and `discard` share.

/// The names of a command and of its two clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisplayNames {
    pub command: &'static str,
    /// The cluster that becomes the standby.
    pub target: &'static str,
    /// The cluster that is copied.
    pub source: &'static str,
}

impl DisplayNames {
    pub const REJOIN: DisplayNames = DisplayNames { command: "rejoin", target: "old primary", source: "new primary" };

    pub const DISCARD: DisplayNames =
        DisplayNames { command: "discard", target: "discarded cluster", source: "primary" };
}

impl Default for DisplayNames {
    fn default() -> Self {
        DisplayNames::REJOIN
    }
}
