//! `etcd-sync preflight`: runs the checks before a switch, and writes nothing.

pub mod flags;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_facts::situation::Observer;
use etcd_sync_planner::preflight::{Level, text, worst};
use etcd_sync_planner::situation::{Report as Advice, advise};
use etcd_sync_preflight::{NameServers, Readiness, SwitchOptions, before_switch};
use serde_json::{Value, json};

use self::flags::PreflightConfig;
use crate::executor::dns::Dns;
use crate::output::{Ending, Outcome, Report, palette, refuse};

/// Reports the findings. The exit code is 1 for warnings and 2 for failures.
pub async fn run(config: Config, options: PreflightConfig) -> Result<Ending> {
    let dns = Dns::new(&options.dns)?;
    let encryption = config.encryption()?;
    let context = SwitchOptions {
        config: &config,
        standby: None,
        encryption: &encryption,
        readiness: &options.readiness,
        dns: dns.as_ref().map(|dns| dns as &dyn NameServers),
        is_emergency: false,
    };
    let (advice, readiness) =
        tokio::try_join!(advice_unless_promoted(&config), before_switch(&context, options.purpose))?;
    let outcome = match worst(&readiness.findings) {
        Level::Pass => Outcome::Success,
        Level::Warn => Outcome::Differences,
        Level::Fail => Outcome::Failed,
    };
    Ok(Ending::new(PreflightReport { readiness, advice }, Ok(outcome)))
}

struct PreflightReport {
    readiness: Readiness,
    advice: Advice,
}

impl Report for PreflightReport {
    fn text(&self) -> String {
        let findings = text(&self.readiness.findings, palette());
        match self.advice.situation.is_replicating() {
            true => findings,
            false => format!("{findings}\n{}", self.advice.text()),
        }
    }

    fn json(&self) -> Value {
        let mut document = self.readiness.json();
        document["situation"] = json!(self.advice);
        document
    }
}

/// Observes the pair. Refuses if the configured standby is the primary, because there is no switch to check then.
async fn advice_unless_promoted(config: &Config) -> Result<Advice> {
    let mut observer = Observer::for_command(config)?;
    let state = observer.state().await;
    let advice = observer.render(&advise(&state));
    match state.is_reversed() {
        true => refuse(format!("the cluster at --standby-endpoints is the primary now. {}", advice.summary())),
        false => Ok(advice),
    }
}
