//! Planning of Descriptions and HelmReleases from a Subscription.

mod chart_copies;
mod deployers;
mod division;
mod invariants;
mod labels;
mod limits;
mod moves;
mod objects;
mod observers;
mod overrides;
mod placement;
mod planes;
mod random;
mod removal;
mod rollout;
mod simulation;
mod values;
