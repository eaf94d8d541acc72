//! `etcd-sync drill`: rehearses a switch and changes nothing that serves users.

mod dns;
mod failover;
pub mod flags;
mod kinds;
mod pods;
mod report;
mod restart;
mod settings;
mod trial;

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result};
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_model::findings::Purpose;
use etcd_sync_model::journal::Command;

use self::dns::dns;
use self::failover::failover;
use self::flags::DrillConfig;
use self::kinds::kinds;
use self::pods::pods;
use self::report::{Drill, Part, PartName};
use self::restart::restart;
use self::trial::part;
use crate::checks::Readiness;
use crate::output::{CommandOutcome, CommandReport, Ending, palette};
use crate::switch::preflight::run_preflight;
use crate::switch::{Context as SwitchContext, steps};

/// Runs each part, then writes the report. The exit code is 1 if a trial failed.
pub async fn run(config: Config, options: DrillConfig) -> Result<Ending> {
    let procedure = &options.procedure;
    let context = SwitchContext::new(&config, procedure).await?;
    let at_ms = now_ms();
    let began = Instant::now();
    // The rest of the preflight is large, and is dropped here.
    let Readiness { findings, report, facts, .. } = run_preflight(&context, Purpose::Drill).await?;
    let mut parts = vec![part(PartName::Preflight, began, findings.iter().map(Into::into).collect())];
    parts.push(kinds(&context, report.as_ref()).await);
    parts.push(Box::pin(pods(&context, options.trial_timeout)).await);
    parts.extend(dns(&context, options.name.as_deref()).await?);
    parts.push(restart(&context).await);
    let mut failover = failover(&context).await?;
    failover.trials.extend(settings::outside_file(&options.overrides, options.in_pod));
    parts.push(failover);
    for part in parts.iter_mut().filter(|part| part.skipped.is_some()) {
        if let Some(reason) = why_not_applicable(&context, facts.is_plain, part.name) {
            *part = Part::not_applicable(part.name, reason);
        }
    }
    let steps = |command: Command| {
        let planned = steps::plan(&context, command, None).into_iter();
        planned.map(|planned| format!("{}: {}", planned.step.name(), planned.action)).collect()
    };
    let plan = steps(Command::Switchover);
    let failover_plan = steps(Command::Failover);
    let drill = Drill { link: config.link.clone(), by: procedure.by.clone(), at_ms, parts, plan, failover_plan };
    let result = write_files(&drill, &options).map(|()| CommandOutcome::success_if(drill.ready()));
    Ok(Ending::new(drill, result))
}

/// The reason why a switch of this pair has no such part. A missing flag is no reason if the pair needs the part.
fn why_not_applicable(context: &SwitchContext<'_>, is_plain: bool, part: PartName) -> Option<&'static str> {
    let switches_domain = context.dns.is_ok() || context.has_platform;
    match part {
        PartName::Kinds | PartName::DnsInside | PartName::Restart if is_plain => {
            Some("the pair has no Kubernetes data")
        }
        PartName::DnsSwitch | PartName::DnsVerify | PartName::DnsInside | PartName::DnsRemove if !switches_domain => {
            Some("--domain is not set")
        }
        PartName::DnsInside if context.lookup_pod().is_none() => Some("--lookup-pod is not set"),
        PartName::Restart if context.restart_labels().is_empty() => Some("--restart-labels is not set"),
        _ => None,
    }
}

impl CommandReport for Drill {
    fn text(&self) -> String {
        Drill::text(self, palette())
    }

    fn json(&self) -> serde_json::Value {
        Drill::json(self)
    }
}

fn write_files(drill: &Drill, options: &DrillConfig) -> Result<()> {
    if let Some(file) = &options.markdown {
        write(file, &drill.markdown())?;
    }
    if let Some(file) = &options.json {
        write(file, &format!("{:#}\n", drill.json()))?;
    }
    Ok(())
}

fn write(file: &Path, text: &str) -> Result<()> {
    std::fs::write(file, text).with_context(|| format!("cannot write the report {}", file.display()))
}
