//! Checks each outside action: the provider's calls to the cloud, and the controllers' writes to production.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_harness::kube::{AuditEvent, ControlPlane};

use super::cloud::Cloud;
use crate::fixture::Site;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A change that a site has made outside itself.
#[derive(Clone, Debug)]
pub struct Action {
    pub site: String,
    pub description: String,
    pub creates_or_destroys: bool,
}

/// The actions that are allowed at some time.
#[derive(Clone, Copy, Debug)]
pub struct Phase {
    primary: Option<&'static str>,
    is_switching: bool,
}

impl Phase {
    pub fn steady(primary: Site<'_>) -> Phase {
        Phase { primary: Some(primary.name), is_switching: false }
    }

    pub fn switching(primary: Option<Site<'_>>) -> Phase {
        Phase { primary: primary.map(|site| site.name), is_switching: true }
    }

    fn check(self, action: &Action) -> Result<()> {
        let Action { site, description, creates_or_destroys } = action;
        ensure!(self.primary == Some(site), "site {site} acted, but is not the primary: {description}");
        ensure!(!(self.is_switching && *creates_or_destroys), "site {site} acted during a switch: {description}");
        Ok(())
    }
}

pub struct Invariant<'a> {
    production: &'a ControlPlane,
    cloud: &'a Cloud,
    phase: Cell<Phase>,
    /// Number of checked events in production's audit log.
    checked_events: Cell<usize>,
}

impl<'a> Invariant<'a> {
    pub fn new(production: &'a ControlPlane, cloud: &'a Cloud, primary: Site<'_>) -> Invariant<'a> {
        Invariant { production, cloud, phase: Cell::new(Phase::steady(primary)), checked_events: Cell::new(0) }
    }

    /// Checks the remaining actions of the current phase, and starts the next one.
    pub fn enter(&self, phase: Phase) -> Result<()> {
        self.check()?;
        self.phase.set(phase);
        Ok(())
    }

    /// Runs until the first violation.
    pub async fn watch(&self) -> Result<()> {
        loop {
            self.check()?;
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Prints and checks the actions since the last call.
    pub fn check(&self) -> Result<()> {
        let events = self.production.audit()?;
        let new_events = &events[self.checked_events.replace(events.len())..];
        for action in new_events.iter().filter_map(action_of).chain(self.cloud.take_actions()) {
            println!("  site {}: {}", action.site, action.description);
            self.phase.get().check(&action)?;
        }
        Ok(())
    }
}

/// Returns the action of a controller's write. The copied kubeconfig gives both sites the same user. But client-go
/// starts its user agent with the program's name, which the kubelet sets to `PROGRAM@SITE`.
fn action_of(event: &AuditEvent) -> Option<Action> {
    // The test's own client sends no user agent.
    let is_controller = event.user == "admin" && !event.agent.is_empty();
    if !is_controller || event.is_dry_run {
        return None;
    }
    let program = event.agent.split('/').next().unwrap_or_default();
    let (program, site) = program.split_once('@').unwrap_or((program, "unknown"));
    Some(Action {
        site: site.to_owned(),
        description: format!("{program}: {} {} {} ({})", event.verb, event.resource, event.name, event.status),
        // A server-side apply is a patch, also if it creates the object.
        creates_or_destroys: event.status == 201 || event.verb.starts_with("delete"),
    })
}
