//! Whether the cluster that a standby follows is still the primary.

use common_text::style::{Palette, Tone};
use serde::{Serialize, Serializer};

/// The demotion state of the cluster that a standby follows. It does not affect the result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceRole {
    /// The source is not demoted, or it was demoted by a switchover to this standby.
    NotDemoted,
    /// A switchover to another standby demoted the source.
    Demoted,
    /// The role cannot be read, for this reason.
    Unknown(String),
}

impl SourceRole {
    /// The lines for a text report. Empty if there is nothing to warn about.
    pub fn text(&self, palette: Palette) -> String {
        match (self, self.message()) {
            (SourceRole::Demoted, Some(message)) => format!("DEMOTED SOURCE: {message}\n"),
            (_, Some(message)) => format!("{}: {message}\n", palette.paint(Tone::Warning, "WARN")),
            (_, None) => String::new(),
        }
    }

    /// The warning, if there is one.
    pub fn message(&self) -> Option<String> {
        match self {
            SourceRole::NotDemoted => None,
            SourceRole::Demoted => Some(
                "the source of this pair is no longer the primary, because it was demoted. Set --primary-endpoints \
                 to the new primary, unless you are switching to this cluster manually."
                    .to_owned(),
            ),
            SourceRole::Unknown(why) => {
                Some(format!("it is unknown whether the source is still the primary. Its role cannot be read: {why}"))
            }
        }
    }
}

impl Serialize for SourceRole {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Fields {
            state: &'static str,
            message: Option<String>,
        }
        let state = match self {
            SourceRole::NotDemoted => "not-demoted",
            SourceRole::Demoted => "demoted",
            SourceRole::Unknown(_) => "unknown",
        };
        Fields { state, message: self.message() }.serialize(serializer)
    }
}
