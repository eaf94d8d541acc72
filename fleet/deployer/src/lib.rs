//! Deploys generic Descriptions and HelmReleases to children. The agent runs this for its own cluster, and the hub for
//! those to which it pushes.
//!
//! In the parent, a deployer writes only statuses and events. All progress is stored there or in the child, so another
//! process can continue after any step.

mod autoscalers;
mod charts;
mod child;
mod controller;
mod deployer;
mod error;
mod generic;
mod heir;
mod helm;
mod ledger;
mod observer;
mod parent;
mod relay;
mod release;
mod removal;
mod requests;
mod resources;
mod slots;
mod standby;
mod storage;

pub use charts::look_up_charts;
pub use child::Access;
pub use deployer::{Children, Deployer, Target, Targets};
pub use error::Error;
pub use helm::{Helm, HelmArgs};
pub use relay::{Dial, dial_directly};
pub use slots::KeyedSemaphore;
