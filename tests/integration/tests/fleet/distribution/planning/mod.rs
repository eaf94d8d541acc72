//! The way from a Subscription to its Descriptions and HelmReleases.

mod limits;
mod objects;
mod overrides;
mod planes;
mod removal;
mod simulation;
