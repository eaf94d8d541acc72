//! Warns about conditions that would stop a later failover, and that no other check reports.

use common_text::count;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::findings::comparison::{Compared, LastComparison};
use etcd_sync_model::findings::{Check, Checked, Finding, Observed, Purpose, Report, WarningId};
use etcd_sync_model::promotion::{Consent, Objection, Risks, UncheckedReason};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::damage::History;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::SwitchObservation;
use super::context::SwitchContext;
use super::wording::RETRY;
use crate::checks::options::SwitchOptions;
use crate::checks::sources::comparison::last_comparison;

const START_MONITOR: &str = "start `etcd-sync-monitor` with the same configuration, and keep it running. It must be \
                             able to write to the standby, and its --check-interval must be below 10 minutes";
const AWAIT_MONITOR: &str = "check that `etcd-sync-monitor` is running, and wait for its next comparison";

pub struct FailoverFact {
    /// The comparison that a failover would use: the monitor's, or the recorded one.
    pub last: LastComparison,
    /// Whether the standby still has the history that a failover must search for deletions by other clients.
    pub has_history: Observed<bool>,
    /// The URL of the proxy through which the primary is reached.
    pub proxy: Option<String>,
}

/// Reads the state that a later failover would rely on.
pub async fn read(context: &SwitchContext<'_>) -> Result<FailoverFact, ReadError> {
    let SwitchContext { options, pair, purpose, .. } = context;
    let etcds = context.etcds().await;
    let standby = etcds.standby.as_ref().map_err(|_| ReadError::Unreachable(Side::Standby))?;
    if options.is_emergency || matches!(purpose, Purpose::Switchover | Purpose::Drill) {
        return Err(ReadError::Skipped("not needed during a switch or a drill"));
    }
    let SwitchOptions { config, encryption, .. } = options;
    let history = History { standby: &pair.standby, keys: &pair.keys, scope: &config.scope, encryption };
    // A resync completes the history, but deletes the recorded comparison. If the comparison were read first, both
    // could seem usable although they never were at the same time.
    let read = async {
        let is_complete = history.is_complete().await?;
        let record = read_snapshot(&pair.standby, &pair.keys).await?;
        anyhow::Ok((is_complete, record.current_verdict()))
    };
    let (has_history, on_record) = match read_within(options.check_timeout(), read).await {
        Ok((is_complete, on_record)) => (Ok(is_complete), on_record),
        Err(error) => (Err(error), standby.record.current_verdict()),
    };
    let last = last_comparison(options, pair, etcds, on_record).await;
    let proxy = config.primary.proxy().map(|proxy| proxy.url.to_string());
    Ok(FailoverFact { last, has_history: has_history.into(), proxy })
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let fact = report.require(&seen.failover)?;
    report.add(comparison_warning(seen, &fact.last));
    let what = "whether a failover could read the standby's history";
    if let Ok(false) = report.require_known(&fact.has_history, WarningId::HistoryUnknown, what, RETRY) {
        report.warn(
            WarningId::HistoryCompacted.about(&[]),
            "a failover would need --accept-unchecked: the standby compacted history that was not checked for \
             deletions",
            "keep a synchronizer streaming. It checks the standby's keys again",
        );
    }
    if let Some(run) = report.require(&seen.standby)?.open_run() {
        let evidence = format!("run {run} is not finished, and no new failover can start until it is");
        let fix = "finish or cancel it. `etcd-sync status` shows the steps";
        report.warn(WarningId::UnfinishedRun.about(&[&run]), evidence, fix);
    }
    if let Some(proxy) = &fact.proxy {
        report.warn(
            WarningId::Proxy.about(&[&proxy]),
            format!(
                "a failover would need your confirmation: it cannot tell a failed primary from a failed proxy ({proxy})"
            ),
            "plan how to verify that the primary is down, then add failover:proxy to --reviewed. With --yes, the \
             failover needs --despite-live-primary",
        );
    }
    report.otherwise_pass("a recent result of the monitor shows that no key is missed");
    Ok(())
}

/// Warns if a failover started now would reject the last comparison.
fn comparison_warning(seen: &SwitchObservation, last: &LastComparison) -> Option<Finding> {
    let is_up = !seen.is_primary_down;
    let contact_ms = seen.contact_ms.max(is_up.then_some(seen.now_ms));
    let no_result = "no monitor has recorded whether keys are missed";
    let result = if let LastComparison::Available(result) = last { Some(result) } else { None };
    let objection = Risks::of_standby(Phase::Streaming, result, contact_ms, true).decide(Consent::default()).err()?;
    let (cause, fix) = match (objection, last) {
        (Objection::Unchecked(UncheckedReason::TooOld), _) => {
            ("the monitor's last result is too old".to_owned(), START_MONITOR)
        }
        (Objection::Unchecked(UncheckedReason::Unexamined(differences)), _) => (
            format!("the monitor's last comparison left {} unexamined", count(differences, "difference")),
            "give `etcd-sync-monitor` a longer --check-timeout, and wait for its next comparison",
        ),
        (objection @ (Objection::Missed(keys) | Objection::Mismatched(keys)), _) => {
            let keys =
                count(keys, if objection == Objection::Missed(keys) { "missed key" } else { "mismatched value" });
            let is_repaired =
                matches!(&seen.comparison.compared, Compared::Now(now) if now.missed + now.mismatched == 0);
            let fix = if is_repaired { AWAIT_MONITOR } else { "see the check `check`" };
            let warning = WarningId::MissingKeys.about(&[]);
            let evidence = format!("a failover would stop: the monitor's last result lists {keys}");
            return Some(Finding::warn(Check::Failover, warning, evidence, fix));
        }
        (_, LastComparison::Unavailable(why)) => {
            (format!("{no_result}, and --monitor gave no result ({why})"), START_MONITOR)
        }
        _ => (no_result.to_owned(), START_MONITOR),
    };
    let fix = if is_up { fix } else { "recover the primary if you can. Otherwise, accept the risk" };
    let warning = WarningId::NoUsableComparison.about(&[]);
    Some(Finding::warn(Check::Failover, warning, format!("a failover would need --accept-unchecked: {cause}"), fix))
}
