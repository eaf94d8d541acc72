//! Refusals: errors of a command that could continue, but must not.

use std::error::Error as StdError;

use anyhow::{Error, Result};

/// An error for a command that refuses to continue. It exits with code 1; other errors exit with 2.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Refused {
    reason: Box<dyn StdError + Send + Sync>,
    /// The state in which the refusal leaves the clusters, such as `nothing was deleted`.
    effect: Option<&'static str>,
}

impl Refused {
    /// Downcasts to the command's own refusal type.
    pub fn as_ref<T: StdError + 'static>(&self) -> Option<&T> {
        self.reason.downcast_ref()
    }

    /// The effect, followed by the reason.
    pub(super) fn text(&self) -> String {
        match self.effect {
            Some(effect) => format!("{effect}: {}", self.reason),
            None => self.reason.to_string(),
        }
    }
}

/// Wraps a refusal as an error: `decision.or_else(refuse)?`.
pub fn refuse<T>(reason: impl Into<Box<dyn StdError + Send + Sync>>) -> Result<T> {
    Err(Error::new(Refused { reason: reason.into(), effect: None }))
}

pub fn is_refusal(error: &Error) -> bool {
    error.is::<Refused>()
}

pub trait OnRefusal {
    /// States the effect of a refusal, such as `nothing was deleted`. Other results are not changed.
    fn on_refusal(self, effect: &'static str) -> Self;
}

impl OnRefusal for Error {
    fn on_refusal(mut self, effect: &'static str) -> Self {
        if let Some(refused) = self.downcast_mut::<Refused>() {
            refused.effect.get_or_insert(effect);
        }
        self
    }
}

impl<T> OnRefusal for Result<T> {
    fn on_refusal(self, effect: &'static str) -> Self {
        self.map_err(|error| error.on_refusal(effect))
    }
}
