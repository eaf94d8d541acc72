//! Computes the writes for one Subscription: its Bases, Descriptions and HelmReleases, and the statuses that flow back.
//!
//! Apart from delays and toleration times, a plan depends only on stored objects, so the hub can stop after any write and plan again.

mod action;
mod brake;
mod chart_versions;
mod claims;
mod confirmation;
mod division;
mod feeds;
mod input;
mod install;
mod intent;
mod labels;
mod layers;
mod placement;
mod plan;
mod problem;
mod progress;
mod record;
mod releases;
mod render;
mod report;
mod rollout;
mod schedule;
mod serving;
mod settle;
mod spec_edit;
mod state;
mod status;
mod timers;
mod uninstall;
mod version;
mod workload;

pub use action::{Action, Change, Content, Event, Kind};
pub use chart_versions::is_same_apart_from_pin;
pub use input::{
    AllSubscriptions, Cluster, DelayedRemoval, Description, History, Input, Installed, Metadata, Origin, Release,
    Settings, Source, Stored, Subscription, Timers,
};
pub use plan::{MissingInput, Plan, plan};
pub use report::Report;
