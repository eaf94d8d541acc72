//! Passes a user's confirmation of an older state on to the deployers, which cannot read Subscriptions.

use serde_json::json;

use super::action::{Action, Change};
use super::input::{Input, Installed};
use super::progress;
use crate::distribution::names::CONFIRM_OLDER_ANNOTATION;

/// The writes that copy the Subscription's annotation to its Descriptions and HelmReleases, or remove it from them.
pub fn copy(input: &Input, installed: &Installed) -> Vec<Action> {
    let Some(subscription) = &input.subscription else { return Vec::new() };
    let value = subscription.metadata.annotations.get(CONFIRM_OLDER_ANNOTATION);
    let patch = || Change::Patch(json!({"metadata": {"annotations": {CONFIRM_OLDER_ANNOTATION: value}}}));
    progress::observations(installed)
        .filter(|(_, metadata, _)| metadata.annotations.get(CONFIRM_OLDER_ANNOTATION) != value)
        .map(|(kind, metadata, _)| Action::new(kind, metadata, patch()))
        .collect()
}
