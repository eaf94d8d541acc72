//! `etcd-sync dns verify` and `etcd-sync dns switch`.

pub mod flags;

use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result};
use common_text::style::Tone;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_dns::plan::{
    Answer as DnsAnswer, ChangeJson, Propagation, Records, ReportJson, ServerKind, Target, list,
};
use etcd_sync_dns::{Dns, Switched};
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::role::role;
use serde::Serialize;
use serde_json::Value;
use tracing::{info, warn};

use self::flags::{DnsAction, DnsCommandConfig};
use crate::flags::confirm::ConfirmArgs;
use crate::output::text::paragraph;
use crate::output::{
    CommandOutcome, CommandReport, Ending, OnRefusal, Question, SetOnFailure, palette, show, show_paragraph, to_json,
};

/// The time limit for reading the standby's role.
const ROLE_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn run(config: Config, command: DnsCommandConfig) -> Result<Ending> {
    let dns = Dns::new(&command.dns)?.context("--domain is missing")?;
    if is_standby(&config).await {
        show_paragraph(&format!(
            "{}: this cluster is a STANDBY. If {} is its address, users would work on a copy.",
            palette().paint(Tone::Warning, "WARNING"),
            list(&dns.target().addresses)
        ));
    }
    match command.action {
        DnsAction::Verify => {
            let answers = wait(&dns).await;
            let outcome = outcome(&dns, &answers);
            Ok(Ending::new(VerifyReport { dns, answers }, Ok(outcome)))
        }
        DnsAction::Switch(confirm) => {
            let mut report = SwitchReport { dns, before: None, switched: None, answers: None };
            let result = switch(&mut report, confirm).await;
            Ok(Ending::new(report, result))
        }
    }
}

struct VerifyReport {
    dns: Dns,
    answers: Vec<DnsAnswer>,
}

impl CommandReport for VerifyReport {
    fn text(&self) -> String {
        self.dns.report(&self.answers).text(palette())
    }

    fn json(&self) -> Value {
        to_json(self.dns.report(&self.answers).json())
    }
}

struct SwitchReport {
    dns: Dns,
    before: Option<Records>,
    switched: Option<Switched>,
    /// The answers of the name servers after the switch.
    answers: Option<Vec<DnsAnswer>>,
}

impl CommandReport for SwitchReport {
    fn text(&self) -> String {
        self.answers.as_ref().map(|answers| self.dns.report(answers).text(palette())).unwrap_or_default()
    }

    fn json(&self) -> Value {
        let verified = self.answers.as_ref().map(|answers| self.dns.report(answers));
        to_json(SwitchJson {
            change: self.dns.describe(self.before.as_ref()).json(),
            refused: SetOnFailure,
            error: SetOnFailure,
            switched: self.switched.as_ref(),
            verified: verified.as_ref().map(|report| report.json()),
        })
    }
}

/// Whether the target cluster is still a standby. Only logs a warning if its etcd does not answer, because a DNS
/// switch must work without it.
async fn is_standby(config: &Config) -> bool {
    if config.standby.endpoints().is_empty() {
        return false;
    }
    match read_within(ROLE_TIMEOUT, async { role(&config.standby.etcd()?).await }).await {
        Ok(role) => role == Role::Standby,
        Err(error) => {
            warn!(error = format!("{error:#}"), "cannot check whether this cluster is still a standby");
            false
        }
    }
}

async fn switch(report: &mut SwitchReport, confirm: ConfirmArgs) -> Result<CommandOutcome> {
    let before = report.dns.current_records().await;
    if let Ok(Some(before)) = &before {
        report.dns.keep_ttl_unless_set(before);
    }
    let dns = &report.dns;
    // Show the change even if the records cannot be read, so that it can be applied by hand.
    show(&format!("{}\n", dns.describe(before.as_ref().ok().and_then(Option::as_ref)).text()));
    report.before = before?;
    if confirm.dry_run {
        return Ok(CommandOutcome::Success);
    }
    let target = dns.target();
    let has_addresses = report.before.as_ref().is_some_and(|before| before.addresses == target.addresses);
    let is_set = report.before.as_ref().is_some_and(|before| target.is_set(before));
    let switched = if is_set || (has_addresses && !dns.is_ttl_set()) {
        Switched::AlreadyAtTarget
    } else {
        if !dns.is_manual() {
            let prompt = format!("Type the name ({}) to change it, anything else to cancel: ", target.name);
            confirm.require(&Question { prompt, expected: target.name.clone() }).on_refusal("nothing was changed")?;
        }
        dns.replace(report.before.clone()).await?
    };
    let switched = report.switched.insert(switched);
    // The manual instructions were already shown.
    if !matches!(switched, Switched::Manual(_)) {
        show(&format!("{}\n", paragraph(switched.text(target).trim_end())));
    }
    let changes_only_ttl = has_addresses && dns.is_ttl_set();
    if changes_only_ttl && !is_set {
        info!("waiting until the zone's servers have the new TTL");
        dns.await_zone(dns.verify_timeout(), |records| target.is_set(records)).await;
    }
    let answers = report.answers.insert(wait(dns).await);
    let has_other_ttl = warn_about_other_ttls(target, answers);
    Ok(if changes_only_ttl && has_other_ttl { CommandOutcome::Differences } else { outcome(dns, answers) })
}

/// Names each server of the zone that has the target's addresses with another TTL. Returns whether there is one.
fn warn_about_other_ttls(target: &Target, answers: &[DnsAnswer]) -> bool {
    let mut has_warned = false;
    for answer in answers.iter().filter(|answer| answer.kind == ServerKind::Authoritative) {
        if let Some(records) = answer.records()
            && records.addresses == target.addresses
            && records.ttl_s() != target.ttl_s
        {
            warn!(
                "{} returns a TTL of {} s, not {} s (--dns-ttl). Change it at your DNS provider",
                answer.server,
                records.ttl_s(),
                target.ttl_s
            );
            has_warned = true;
        }
    }
    has_warned
}

/// Waits until all servers return the target, and logs each change of their answers.
async fn wait(dns: &Dns) -> Vec<DnsAnswer> {
    let last = Mutex::new(None);
    let progress = |answers: &[DnsAnswer]| {
        let propagation = dns.target().propagation(answers);
        let statuses: Vec<_> = answers.iter().map(|answer| dns.target().classify(answer)).collect();
        let mut last = last.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if propagation != Propagation::Complete && last.as_ref() != Some(&statuses) {
            info!("{}", dns.report(answers).summary_with_servers());
        }
        *last = Some(statuses);
    };
    match dns.verify(&progress).await {
        Ok(answers) => answers,
        Err(stale) => {
            eprintln!("etcd-sync: {stale}");
            stale.answers
        }
    }
}

fn outcome(dns: &Dns, answers: &[DnsAnswer]) -> CommandOutcome {
    CommandOutcome::success_if(dns.target().propagation(answers) == Propagation::Complete)
}

/// The JSON document of a DNS switch.
#[derive(Serialize)]
struct SwitchJson<'a> {
    change: ChangeJson<'a>,
    refused: SetOnFailure,
    error: SetOnFailure,
    switched: Option<&'a Switched>,
    verified: Option<ReportJson<'a>>,
}
