//! `etcd-sync preflight`: runs the checks before a switch, and changes no data.

pub mod flags;

use std::time::Duration;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_dns::Dns;
use etcd_sync_model::findings::{Level, worst};
use etcd_sync_model::promotion::Alive;
use etcd_sync_model::situation::{AdviceReport, Situation, advise};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::situation::Observer;
use serde_json::Value;

use self::flags::PreflightConfig;
use crate::checks::liveness::position::await_final_position;
use crate::checks::liveness::probe_primary;
use crate::checks::outage::Outage;
use crate::checks::{Readiness, SwitchOptions, before_switch};
use crate::output::findings::{open_rows, rows, summary};
use crate::output::text::{paragraph, with_visible_verdict};
use crate::output::{CommandOutcome, CommandReport, Ending, palette, refuse, to_json};

/// Reports the findings. The exit code is 1 for warnings and 2 for failures.
pub async fn run(config: Config, options: PreflightConfig) -> Result<Ending> {
    let dns = Dns::new(&options.dns)?;
    let encryption = config.encryption()?;
    let context = SwitchOptions::new(&config, &encryption, &options.readiness);
    let context = SwitchOptions { dns: dns.as_ref(), demotes_primary: true, ..context };
    let ((advice, primary), mut readiness) =
        tokio::try_join!(Box::pin(observe(&config)), before_switch(&context, options.purpose))?;
    let outcome = match worst(&readiness.findings) {
        Level::Pass => CommandOutcome::Success,
        Level::Warn => CommandOutcome::Differences,
        Level::Fail => CommandOutcome::Failed,
    };
    let outage = readiness.outage.take().zip(primary);
    Ok(Ending::new(PreflightReport { readiness, advice, outage, is_verbose: options.is_verbose }, Ok(outcome)))
}

struct PreflightReport {
    readiness: Readiness,
    advice: AdviceReport,
    outage: Option<(Outage, SilentPrimary)>,
    is_verbose: bool,
}

/// A primary that cannot be read.
struct SilentPrimary {
    /// The evidence that it is still up.
    alive: Option<Alive>,
}

impl CommandReport for PreflightReport {
    fn text(&self) -> String {
        let PreflightReport { readiness: Readiness { findings, facts, .. }, advice, .. } = self;
        let (mut text, verdict) = match &self.outage {
            Some((outage, SilentPrimary { alive })) => {
                let verdict = outage.verdict(alive.as_ref(), palette());
                (verdict.clone() + &outage.reasons(palette()), verdict)
            }
            None => {
                let rows = if self.is_verbose { rows(findings, palette()) } else { open_rows(findings, palette()) };
                let verdict = summary(findings, palette());
                (format!("{}{rows}\n{verdict}", sites_text(&facts.sites)), verdict)
            }
        };
        if !advice.situation.is_replicating() {
            text += &format!("\n{}", advice.text());
        }
        with_visible_verdict(text, &verdict)
    }

    fn json(&self) -> Value {
        let mut document = self.readiness.json();
        document["situation"] = to_json(&self.advice);
        if let Some((outage, primary)) = &self.outage {
            document["failover"] = outage.json(primary.alive.as_ref());
        }
        document
    }
}

/// Says which sites the findings mean, because they speak of the primary and the standby.
fn sites_text(sites: &SiteNames) -> String {
    match sites {
        Sides { primary: Some(primary), standby: Some(standby) } => {
            paragraph(&format!("The primary is {primary}, and the standby is {standby}."))
        }
        _ => String::new(),
    }
}

/// Returns the advice. If the primary does not answer, also makes a failover's checks that it is down.
async fn observe(config: &Config) -> Result<(AdviceReport, Option<SilentPrimary>)> {
    let advice = advice_unless_promoted(config).await?;
    if !matches!(advice.situation, Situation::PrimaryDown(_)) {
        return Ok((advice, None));
    }
    let pair = Pair::new(config)?;
    let primary = match tokio::try_join!(probe_primary(config, &pair), await_final_position(&pair, Duration::default)) {
        Ok((liveness, position)) => {
            let alive = liveness.max(position.is_observed.then_some(Alive::Observed));
            Some(SilentPrimary { alive: alive.max(position.receiving.then_some(Alive::Receiving)) })
        }
        // No failover can be predicted. The full report shows what is wrong with the standby.
        Err(_) => None,
    };
    Ok((advice, primary))
}

/// Observes the pair. Refuses if the configured standby is the primary, because there is no switch to check then.
async fn advice_unless_promoted(config: &Config) -> Result<AdviceReport> {
    let mut observer = Observer::for_command(config)?;
    let state = observer.state().await;
    let advice = observer.render(&advise(&state));
    if state.is_reversed() {
        refuse(format!("the cluster at --standby-endpoints is the primary now. {}", advice.summary()))
    } else {
        Ok(advice)
    }
}
