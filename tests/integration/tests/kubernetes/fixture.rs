//! Fixture for the failover commands: two control planes with a node each, and a DNS server with dynamic updates.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use etcd_sync_core::link::state::{Checkpoint, StateKeys};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, Output, run_command_with};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, namespace};
use etcd_sync_harness::kube::{ControlPlane, KubePair, Kwok, PairOptions};
use etcd_sync_harness::link::reversed_flags;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools;
use etcd_sync_pair::Side;
use tempfile::TempDir;

pub const ZONE: &str = "example.test";
/// The platform's domain name.
pub const DOMAIN: &str = "global.example.test";
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

/// One of the two sites. Its name stays the same when its role changes.
#[derive(Clone, Copy)]
pub struct Site<'a> {
    pub name: &'static str,
    pub address: Ipv4Addr,
    pub plane: &'a ControlPlane,
    pub etcd: &'a Cluster,
}

impl Site<'_> {
    /// The checkpoint of the default pair. Fails if this site has none.
    pub async fn checkpoint(&self) -> Result<Checkpoint> {
        let stored = self.etcd.get(&StateKeys::new("default").checkpoint).await?.context("no checkpoint")?;
        Ok(Checkpoint::decode(&stored.value)?)
    }
}

/// Both sites and their shared environment.
pub struct Sites<'a> {
    pub a: Site<'a>,
    pub b: Site<'a>,
    pub bind: &'a Bind,
    pub key: PathBuf,
    pub folder: &'a Path,
    /// Whether commands are given the domain name.
    pub domain: bool,
    /// The API servers' `--etcd-prefix`.
    pub prefix: &'a str,
    /// More settings for the synchronizer and all commands, as `--NAME=VALUE`.
    pub settings: &'a [&'a str],
    /// Commands are given the sites the other way round, and follow the roles. This needs [`Sites::write_admin_token`].
    pub is_reversed: bool,
}

pub struct Fixture {
    pub pair: KubePair,
    pub bind: Bind,
    pub folder: TempDir,
    /// The primary's node and the standby's node.
    pub nodes: [Kwok; 2],
}

impl Sites<'_> {
    /// The flags for a link from `primary` to `standby`, and for switching the domain to `standby`.
    pub fn flags(&self, primary: Site<'_>, standby: Site<'_>) -> Vec<String> {
        let mut flags = self.configured_flags(primary, standby);
        if !self.is_reversed {
            return flags;
        }
        flags.retain(|flag| !flag.starts_with("--standby-kubeconfig"));
        let mut flags = reversed_flags(&flags);
        flags.extend([
            format!("--standby-kubeconfig={}", primary.plane.kubeconfig_file().display()),
            format!("--primary-api-server={}", standby.plane.address()),
            format!("--primary-api-token-file={}", self.folder.join("admin-token").display()),
            format!("--primary-api-cacert={}", standby.plane.authority_file().display()),
        ]);
        flags
    }

    /// Writes the token with which reversed commands reach the standby's API server.
    pub async fn write_admin_token(&self, standby: Site<'_>) -> Result<()> {
        let binding = ["--clusterrole=cluster-admin", "--serviceaccount=kube-system:default"];
        standby.plane.kubectl(&["create", "clusterrolebinding", "reversed", binding[0], binding[1]]).await?;
        let token = standby.plane.api().token("kube-system", "default").await?;
        Ok(std::fs::write(self.folder.join("admin-token"), token)?)
    }

    fn configured_flags(&self, primary: Site<'_>, standby: Site<'_>) -> Vec<String> {
        let mut flags = primary.etcd.flags(Side::Primary);
        flags.extend(standby.etcd.flags(Side::Standby));
        let (address, kubeconfig) = (standby.address, standby.plane.kubeconfig_file());
        flags.extend([
            format!("--standby-kubeconfig={}", kubeconfig.display()),
            format!("--journal-folder={}", self.folder.display()),
            self.prefix_flag(),
        ]);
        flags.extend(self.settings.iter().map(|&setting| setting.to_owned()));
        if !self.domain {
            return flags;
        }
        flags.extend([
            format!("--domain={DOMAIN}"),
            format!("--dns-address={address}"),
            format!("--dns-from={}", primary.address),
            "--dns-ttl=1".to_owned(),
            format!("--dns-server={}", self.bind.address()),
            format!("--dns-zone={ZONE}"),
            format!("--dns-tsig-key-file={}", self.key.display()),
            format!("--dns-resolver={}", self.bind.address()),
        ]);
        flags
    }

    pub async fn command(&self, name: &str, primary: Site<'_>, standby: Site<'_>, more: &[&str]) -> Result<Output> {
        let args: Vec<String> = [name].iter().chain(more).map(|&arg| arg.to_owned()).collect();
        let env = self.environment(primary, standby);
        let env: Vec<(&str, &str)> = env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        run_command_with(&args, &env, COMMAND_TIMEOUT).await
    }

    /// Starts a command that is going to be killed.
    pub fn start(&self, name: &str, primary: Site<'_>, standby: Site<'_>, more: &[&str]) -> Result<Process> {
        let mut command = Command::new(tools::etcd_sync()?);
        command.env_clear().envs(self.environment(primary, standby)).arg(name).args(more);
        // The command runs shell commands, which need `PATH`.
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("ETCD_SYNC_SILENT_FOR", "1s");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Process::spawn(format!("etcd-sync {name}"), command)
    }

    /// Passes the user name, and settings that not every command accepts as flags.
    fn environment(&self, primary: Site<'_>, standby: Site<'_>) -> Vec<(String, String)> {
        let flags = self.flags(primary, standby);
        let flags = flags.iter().filter_map(|flag| flag.trim_start_matches("--").split_once('='));
        let variable = |flag: &str| format!("ETCD_SYNC_{}", flag.to_uppercase().replace('-', "_"));
        let user = [("USER", "ada"), ("HOSTNAME", "bastion")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        flags.map(|(flag, value)| (variable(flag), value.to_owned())).chain(user).collect()
    }

    /// Starts a synchronizer and waits until it has caught up.
    pub async fn sync(&self, primary: Site<'_>, standby: Site<'_>) -> Result<Daemon> {
        let daemon = self.daemon(primary, standby)?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        Ok(daemon)
    }

    pub fn daemon(&self, primary: Site<'_>, standby: Site<'_>) -> Result<Daemon> {
        Daemon::start(&self.service_flags(primary, standby), &[])
    }

    /// Runs a monitor until it has stored its result, without which the pair is not protected.
    pub async fn record_check_result(&self, primary: Site<'_>, standby: Site<'_>) -> Result<()> {
        let monitor = Daemon::start_monitor("127.0.0.1", &self.service_flags(primary, standby), &[])?;
        await_until("a result is on record", WAIT_TIMEOUT, || async {
            Ok(standby.etcd.get("/etcd-sync/default/verdict").await?.is_none().then(|| monitor.tail()))
        })
        .await
    }

    fn service_flags(&self, primary: Site<'_>, standby: Site<'_>) -> Vec<String> {
        let mut flags = primary.etcd.flags(Side::Primary);
        flags.extend(standby.etcd.flags(Side::Standby));
        flags.push(self.prefix_flag());
        flags.extend(self.settings.iter().map(|&setting| setting.to_owned()));
        flags
    }

    /// Substitutes the manual's names into a transcript. `a` is the primary.
    pub fn with_example_names(&self, text: &str) -> String {
        let mut replaced = text.to_owned();
        for (site, network) in [(self.a, "10.0.0"), (self.b, "10.1.0")] {
            replaced = replaced
                .replace(&site.etcd.endpoint(0), &format!("https://{network}.1:2379"))
                .replace(&site.etcd.endpoint(0).replace("http://", ""), &format!("{network}.1:2379"))
                .replace(&site.plane.address(), &format!("{network}.1:6443"));
        }
        replaced
            .replace(&self.b.address.to_string(), "10.1.0.10")
            .replace(&self.a.address.to_string(), "10.0.0.10")
            .replace(&self.bind.address(), "10.0.0.53:53")
            .replace(ZONE, "example.com")
            .replace(&self.folder.display().to_string(), "~/.local/state/etcd-sync")
    }

    fn prefix_flag(&self) -> String {
        format!("--prefix={}/", self.prefix)
    }
}

impl Fixture {
    pub async fn start() -> Result<Fixture> {
        Fixture::start_with(PairOptions::new()).await
    }

    /// Starts a pair with these options, a DNS server, and a node in each cluster.
    pub async fn start_with(options: PairOptions) -> Result<Fixture> {
        let folder = tempfile::tempdir()?;
        let key = Key::new("failover-key")?;
        let records = "global 1 IN A 10.0.0.1\n".to_owned();
        let zone = Zone::Primary { name: ZONE.into(), records, update: Some(key.name.clone()) };
        let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
        key.write(&folder.path().join("key"))?;
        let pair = KubePair::start(options).await?;
        pair.primary.api().create(&namespace(APPS)).await?;
        let nodes = [node(&pair.primary, &bind).await?, node(&pair.standby, &bind).await?];
        Ok(Fixture { pair, bind, folder, nodes })
    }

    pub fn sites(&self) -> Sites<'_> {
        let KubePair { primary, standby, link, .. } = &self.pair;
        let site = |name, last, plane, etcd| Site { name, address: Ipv4Addr::new(10, 0, 0, last), plane, etcd };
        Sites {
            a: site("a", 1, primary, &link.primary),
            b: site("b", 2, standby, &link.standby),
            bind: &self.bind,
            key: self.folder.path().join("key"),
            folder: self.folder.path(),
            domain: true,
            prefix: &primary.options().etcd_prefix,
            settings: &[],
            is_reversed: false,
        }
    }
}

/// Runs a step, and prints its name first, so that the output shows where an invariant was violated.
pub async fn step<T>(name: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    println!("{name}");
    let started = Instant::now();
    let result = work.await.with_context(|| name.to_owned())?;
    println!("  took {} s", started.elapsed().as_secs());
    Ok(result)
}

async fn node(plane: &ControlPlane, bind: &Bind) -> Result<Kwok> {
    plane.api().create(&namespace("cpaas-system")).await?;
    Kwok::management(plane, bind).await
}
