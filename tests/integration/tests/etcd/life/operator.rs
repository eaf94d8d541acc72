//! The installation of a pair: its configuration files, its services, and the place where commands run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result};
use etcd_sync_harness::daemon::{Daemon, Output, run_command_with};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::saved_keys::read_saved_entries;
use serde_json::Value;
use tempfile::TempDir;

use super::sites::{Layout, Name, PerSite, Sites, text};

#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub follows_roles: bool,
    /// Commands run in a pod, so they save values in etcd instead of files.
    pub in_pods: bool,
    pub layout: Layout,
}

impl Setup {
    /// Whether each cluster has its own installation, which names it as the standby. The chart works like this.
    pub fn is_installed_twice(self) -> bool {
        self.in_pods && !self.follows_roles
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    Synchronizer,
    Monitor,
}

struct Service {
    arguments: Vec<String>,
    daemon: Daemon,
}

pub struct Operator {
    pub setup: Setup,
    /// The installation whose console the operator uses, by the site that it names as the standby.
    pub console: Name,
    /// The flags that the advice has added to `status`, for a pair whose direction is reversed.
    pub reversed_flags: Vec<String>,
    endpoints: PerSite<String>,
    services: BTreeMap<(Name, Program), Service>,
    files: Vec<PathBuf>,
    counts: BTreeMap<String, usize>,
    folder: TempDir,
}

/// The result of a command.
#[derive(Debug)]
pub struct Reply {
    pub output: Output,
    /// The JSON document, or `null` if there is none.
    pub document: Value,
}

impl Service {
    fn has_follow_roles_flag(&self) -> bool {
        self.arguments.iter().any(|word| word == "--follow-roles")
    }
}

impl Operator {
    pub fn new(setup: Setup, sites: &Sites) -> Result<Operator> {
        let operator = Operator {
            setup,
            console: Name::B,
            reversed_flags: Vec::new(),
            endpoints: PerSite(Name::BOTH.map(|name| sites[name].endpoint())),
            services: BTreeMap::new(),
            files: Vec::new(),
            counts: BTreeMap::new(),
            folder: tempfile::tempdir()?,
        };
        for name in Name::BOTH {
            let lines = [
                format!("primary-endpoints: {:?}", sites[name.other()].endpoints()),
                format!("standby-endpoints: {:?}", sites[name].endpoints()),
                format!("follow-roles: {}", setup.follows_roles),
                "prefix: none".into(),
                "plain-prefix: [/app/live/, /app/bulk/]".into(),
                "reviewed: [revisions, filtered]".into(),
                "check-interval: 2s".into(),
            ];
            std::fs::write(operator.config(name), lines.join("\n"))?;
        }
        Ok(operator)
    }

    /// The configuration file that names `standby` as the standby.
    pub fn config(&self, standby: Name) -> String {
        self.folder.path().join(format!("{standby:?}.yaml")).display().to_string()
    }

    /// Appends the configuration of the operator's console to `words`.
    pub fn command(&self, words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).chain(["--config".to_owned(), self.config(self.console)]).collect()
    }

    /// The site that has this endpoint.
    pub fn site(&self, endpoint: &Value) -> Option<Name> {
        Name::BOTH.into_iter().find(|name| *endpoint == self.endpoints[*name])
    }

    /// The variable that names the host's state directory.
    fn state_variable(&self) -> Result<(&'static str, &str)> {
        Ok(("XDG_STATE_HOME", self.folder.path().to_str().context("the path is not UTF-8")?))
    }

    /// Runs a command that only reads.
    pub async fn ask(&mut self, arguments: &[String]) -> Result<Reply> {
        *self.counts.entry(arguments[0].clone()).or_default() += 1;
        let mut environment = vec![self.state_variable()?];
        // A switchover saves no values, and in a pod it would need an API server.
        let is_in_pod = self.setup.in_pods && arguments[0] != "switchover";
        environment.extend(is_in_pod.then_some(("KUBERNETES_SERVICE_HOST", "127.0.0.1")));
        let arguments = [arguments, &["--output=json".to_owned()]].concat();
        let output = run_command_with(&arguments, &environment, WAIT_TIMEOUT).await?;
        Ok(Reply { document: serde_json::from_str(&output.stdout).unwrap_or_default(), output })
    }

    /// Runs a command with `--yes`. On a host, the values that it saves go to a new file.
    pub async fn change(&mut self, arguments: &[String]) -> Result<Reply> {
        println!("       etcd-sync {}", self.shorten(&arguments.join(" ")));
        let mut arguments = [arguments, &["--yes".to_owned()]].concat();
        let saves_values = ["rejoin", "discard", "accept", "rewind"].contains(&arguments[0].as_str())
            || arguments.iter().any(|word| word == "--to");
        if saves_values && !self.setup.in_pods {
            let file = self.folder.path().join(format!("saved-{}.jsonl", self.files.len()));
            arguments.push(format!("--backup={}", file.display()));
            self.files.push(file);
        }
        self.ask(&arguments).await
    }

    /// The values in all files that commands have saved.
    pub fn saved_in_files(&self) -> BTreeSet<String> {
        self.files.iter().flat_map(|file| read_saved_entries(file)).map(|(_, value)| text(&value)).collect()
    }

    /// Starts a service of an installation, in place of the one that runs. Leaves that one alone if it should do the
    /// job by itself: it has the same arguments, or it follows the roles.
    pub async fn start(&mut self, installation: Name, program: Program, arguments: Vec<String>) -> Result<()> {
        if let Some(service) = self.services.get(&(installation, program))
            && service.daemon.exited()?.is_none()
            && (service.arguments == arguments || service.has_follow_roles_flag())
        {
            return Ok(());
        }
        self.stop(|site, running| (site, running) == (installation, program)).await?;
        println!("       start {program:?} {}", self.shorten(&arguments.join(" ")));
        let environment = [self.state_variable()?];
        let daemon = match program {
            Program::Synchronizer => Daemon::start(&arguments, &environment)?,
            Program::Monitor => Daemon::start_monitor("127.0.0.1", &arguments, &environment)?,
        };
        self.services.insert((installation, program), Service { arguments, daemon });
        Ok(())
    }

    /// Stops the services that `is_selected` accepts.
    pub async fn stop(&mut self, is_selected: impl Fn(Name, Program) -> bool) -> Result<()> {
        let selected: Vec<_> = self.services.extract_if(.., |&(site, program), _| is_selected(site, program)).collect();
        for (_, service) in selected {
            if service.daemon.exited()?.is_none() {
                service.daemon.terminate(WAIT_TIMEOUT).await?;
            }
        }
        Ok(())
    }

    pub async fn stop_services_with_follow_roles_flag(&mut self) -> Result<()> {
        let flagged = self.services.iter().filter(|(_, service)| service.has_follow_roles_flag());
        let flagged: Vec<(Name, Program)> = flagged.map(|(key, _)| *key).collect();
        self.stop(|site, program| flagged.contains(&(site, program))).await
    }

    /// Kills the services that run in the cluster of `site`.
    pub fn kill_pods(&mut self, site: Name) {
        if self.setup.is_installed_twice() {
            self.services.retain(|(installation, _), _| *installation != site);
        }
    }

    /// The process IDs of the synchronizers.
    pub fn synchronizers(&self) -> Vec<u32> {
        let services = self.services.iter().filter(|((_, program), _)| *program == Program::Synchronizer);
        services.map(|(_, service)| service.daemon.id()).collect()
    }

    pub fn monitors(&self) -> impl Iterator<Item = &Daemon> {
        self.services
            .iter()
            .filter(|((_, program), _)| *program == Program::Monitor)
            .map(|(_, service)| &service.daemon)
    }

    /// The number of calls of each command.
    pub fn counts(&self) -> &BTreeMap<String, usize> {
        &self.counts
    }

    /// The last lines of each service's log.
    pub fn logs(&self) -> String {
        let logs = self.services.iter().map(|(name, service)| format!("--- {name:?}\n{}\n", service.daemon.tail()));
        self.shorten(&logs.collect::<String>())
    }

    /// Replaces the endpoints with the names of their sites, and removes the folder from paths.
    pub fn shorten(&self, text: &str) -> String {
        let text = text.replace(&self.endpoints[Name::A], "A").replace(&self.endpoints[Name::B], "B");
        text.replace(&format!("{}/", self.folder.path().display()), "")
    }
}
