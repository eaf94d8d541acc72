//! `etcd-sync undo`: reverses a promotion, so that the promoted cluster is the old primary's standby again.

mod dns;
pub mod flags;
mod history;
mod old_primary;
mod reclaim;
mod report;

use anyhow::{Context, Result};
use common_etcd::{Etcd, WriteError};
use common_text::{moment, wrap};
use etcd_sync_compat::{plans, records};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::{is_standby, other_role};
use etcd_sync_core::link::role::{Promotion, Role, revert_promotion};
use etcd_sync_inspect::links::others;
use etcd_sync_inspect::roles::{FIRST_TIMEOUT, observe};
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::record::Record;
use etcd_sync_pair::link::role::{migrate, role, stored_roles};
use etcd_sync_planner::procedure::ManualTask;
use etcd_sync_planner::undo::{ChangedKey, Refusal, text};
use etcd_sync_state::journal::State;

use self::dns::{DnsRestore, restore_dns};
use self::flags::UndoConfig;
use self::history::HistorySincePromotion;
use self::old_primary::{check_data, is_superseded, old_primary};
use self::report::{UndoReport, Undone};
use crate::executor::holds::hold_former_primary;
use crate::executor::procedure::journal::Journal;
use crate::executor::procedure::lock::RunLock;
use crate::executor::procedure::steps::clear_demoted;
use crate::executor::volumes;
use crate::output::{Ending, Outcome, refuse, show};

/// The maximum number of keys that are listed.
const SHOWN: usize = 20;

/// Lists the writes since the promotion, saves them after a confirmation, and restores the role. Exits with 3, because
/// manual tasks remain.
pub async fn run(config: Config, options: UndoConfig) -> Result<Ending> {
    if let Some(reclaim) = &options.reclaim {
        return Box::pin(reclaim::run(config, reclaim, options.confirm)).await;
    }
    let mut report = UndoReport::default();
    let result = Box::pin(undo(config, options, &mut report)).await;
    Ok(Ending::new(report, result))
}

async fn undo(
    config: Config,
    UndoConfig { confirm: options, dns, .. }: UndoConfig,
    report: &mut UndoReport,
) -> Result<Outcome> {
    let pair = Pair::new(&config)?;
    let encryption = config.encryption()?;
    let Pair { standby, keys, .. } = &pair;
    let record = read_record(&config, &pair).await?;
    let role = record.role.as_ref();
    let found = record.checkpoint.as_ref();
    let (Role::Primary, Some(role), Some(promotion), Some(found)) =
        (Role::of_key(role), role, &record.promotion, found)
    else {
        return refuse(Refusal::NotPromoted(
            other_role(role.map(|role| &role.value[..])).unwrap_or_else(|| "standby".into()),
        ));
    };
    let promoted_by = record.promotion()?.context("the record is missing")?;
    let checkpoint = record.checkpoint()?.context("the record is missing")?;
    if old_primary(&pair, &promoted_by.primary).await? == Role::Primary && is_superseded(&pair, &record).await? {
        return refuse(Refusal::Superseded);
    }
    let others = others(standby, keys).await.context("the links of this cluster cannot be read")?;
    if !others.is_empty() {
        let names: Vec<String> = others.into_iter().map(|link| link.name).collect();
        return refuse(Refusal::OtherLinks(names.join(", ")));
    }
    Box::pin(check_data(&config, options)).await?;
    let history = HistorySincePromotion {
        config: &config,
        pair: &pair,
        encryption: &encryption,
        promoted: Promotion::promoted_at(promotion),
    };
    let written = history.written().await?;

    let when = format!(
        "UNDO the promotion of {} (run {}): this cluster becomes the standby again.",
        moment(promoted_by.at_ms),
        promoted_by.run
    );
    show(&format!("{}\n{}\n", wrap(&when, "", ""), text(&written, SHOWN)));
    report.plan = Some((promoted_by.run.clone(), written.clone()));
    if options.dry_run {
        return Ok(Outcome::Success);
    }
    let prompt = "Type undo to continue, or press Enter to cancel: ";
    options.ask(prompt, "undo")?.or_refuse()?;
    let shown: Vec<&ChangedKey> = written.iter().filter(|one| !one.is_by_controller()).collect();
    let run_lock = RunLock::acquire(standby, keys, "etcd-sync undo").await?;
    let undo = async {
        // Keep an unfinished run from changing the roles later.
        if let Some(mut journal) = Journal::open(standby, keys, None).await? {
            journal.abandon().await?;
        }
        let written = history.written().await?;
        if !written.iter().filter(|one| !one.is_by_controller()).eq(shown.iter().copied()) {
            return refuse(Refusal::WrittenMeanwhile);
        }
        // The old primary may have changed during the prompt.
        if !options.yes {
            Box::pin(check_data(&config, options)).await?;
        }
        let migrated = if migrate(standby).await? { stored_roles(standby, 0).await? } else { Default::default() };
        let role = migrated.role().unwrap_or(role);
        let promotion = migrated.promotion().unwrap_or(promotion);
        let saved = history.save(&written).await?;
        // Read the old primary's role again, because it may have changed during the prompt.
        let old_role = old_primary(&pair, &promoted_by.primary).await?;
        if let Role::Demoted { token } = &old_role {
            clear_demoted(&pair, token).await?;
        }
        let mut txn = revert_promotion(keys, role, promotion, found, &checkpoint);
        let entry = keys.journal_entry(&promoted_by.run);
        let run = standby.get(&entry).await.context("the journal cannot be read")?.0;
        // An entry that this release cannot decode stays as it is.
        let mut run = run.and_then(|kv| records::run(&kv.value).ok());
        if let Some(run) = &mut run {
            run.state = State::Undone;
            txn.success.push(Op::Put { key: entry, value: plans::encode(run), lease: 0 });
        }
        change_role(standby, txn).await?;
        Ok((old_role, saved, run))
    };
    let undone = run_lock.while_locked(undo).await;
    run_lock.release().await;
    let (old_role, saved, run) = undone?;
    let mut tasks = Vec::new();
    let is_passive = checkpoint.mode.is_passive();
    if let Err(error) = hold_former_primary(&config, &pair, &encryption, is_standby(keys), is_passive).await {
        tasks.push(ManualTask::urgent(format!(
            "Start the synchronizer, and wait for \"Start Sync update\" in its log. Until then, this cluster still acts: \
             {error:#}."
        )));
    }

    if matches!(old_role, Role::Demoted { .. }) {
        tasks.push(ManualTask::urgent("Start the old primary's API servers if they were stopped."));
    }
    let stop_pods = volumes::new_standby_task(&config, &pair).await;
    let uncordon = volumes::cordons(&config, &pair.primary).await.uncordon_task("the old primary");
    tasks.extend(stop_pods.into_iter().chain(uncordon).map(ManualTask::into_urgent));
    match restore_dns(dns, run.as_ref()).await {
        DnsRestore::Restored(addresses) => {
            show(&format!("\nThe domain points at the old primary again: {addresses}.\n"))
        }
        DnsRestore::Manual(what) => tasks.push(ManualTask::urgent(what)),
    }
    tasks.push(ManualTask::later(
        "Restart the clients that connected to this cluster after the promotion. They may wait for revisions that \
         the old primary has not reached.",
    ));
    report.undone = Some(Undone { run: promoted_by.run, saved, tasks });
    Ok(Outcome::ActionRequired)
}

/// Reads the record of the promoted cluster. If that fails and the old primary is demoted, refuses, because a reclaim
/// is then the way back.
async fn read_record(config: &Config, Pair { standby, keys, .. }: &Pair) -> Result<Record> {
    let error = match Record::read(standby, keys).await {
        Ok(record) => return Ok(record),
        Err(error) => error,
    };
    match observe(config, FIRST_TIMEOUT).await?.roles.stranded {
        Some(_) => refuse(Refusal::NewPrimaryUnavailable(error.to_string())),
        None => Err(error).context("this cluster's record cannot be read"),
    }
}

/// Sends the transaction that makes this cluster the standby. If its outcome is unknown, the role shows it.
async fn change_role(standby: &Etcd, txn: Txn) -> Result<()> {
    let unknown = "the role change may not have been applied (check `etcd-sync status`)";
    match standby.txn(txn).await {
        Ok(reply) if reply.succeeded => Ok(()),
        Ok(_) => refuse(Refusal::Changed),
        Err(WriteError::Unknown(_)) if role(standby).await.context(unknown)? == Role::Standby => Ok(()),
        Err(error) => Err(error).context(unknown),
    }
}
