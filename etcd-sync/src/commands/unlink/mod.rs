//! `etcd-sync unlink`: removes the record of a link that is not used any more.

pub mod flags;

use anyhow::{Context, Result};
use common_etcd::{Etcd, WriteError};
use common_runtime::clock::now_ms;
use etcd_sync_compat::roles::link_role_key;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::etcd::request::{Op, ReadRange, Txn};
use etcd_sync_core::link::gate::REMOVE_COMMAND;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_inspect::links::links;
use etcd_sync_pair::link::gate::Gates;
use etcd_sync_pair::link::holds::Holds;
use etcd_sync_pair::link::record::{Record, waiting_keys};
use etcd_sync_pair::link::role::migrate;
use etcd_sync_pair::link::saved::count_saved;
use etcd_sync_planner::unlink::{Plan, Refusal, remove};

use self::flags::UnlinkArgs;
use crate::executor::holds;
use crate::output::{Ending, Outcome, Report, refuse, show};

/// Entries read at once.
const ENTRIES_AT_ONCE: i64 = 120;

/// The number of failed batches after which the removal stops.
const FAILURES_MAX: usize = 5;

/// Shows the record, and removes it after a confirmation. Exits with code 1 if refused or not confirmed.
pub async fn run(config: Config, options: UnlinkArgs) -> Result<Ending> {
    let standby = config.standby.etcd()?;
    let link = options.name;
    let keys = StateKeys::new(&link);
    let range = KeyRange::prefix(&keys.root);
    let known = links(&standby).await.context("the links of this cluster cannot be read")?;
    let record = Record::read(&standby, &keys).await.context("the record of this link cannot be read")?;
    let (scope, _) = standby.get(&keys.scope).await?;
    let all = ReadRange { range: range.clone(), limit: 1, keys_only: true, revision: 0 };
    // This key stays: it keeps replicas of an earlier release from starting the link again.
    let marker = link_role_key(&keys);
    let count =
        standby.read(all).await?.count.unsigned_abs().saturating_sub(standby.get(&marker).await?.0.is_some().into());
    if count == 0 {
        let known: Vec<String> = known.iter().map(|link| link.text()).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        return refuse(Refusal::Unknown { link, known });
    }
    if let Some(leader) = record.candidates.first() {
        return refuse(Refusal::SynchronizerRunning { link, holder: leader.holder.clone() });
    }
    if let Some(run) = &record.open_run {
        return refuse(Refusal::OpenRun { link, run: printable(&run.value) });
    }
    let holds = Holds { etcd: &standby, keys: &keys, encryption: &config.encryption_or_none() };
    let own = known.iter().find(|found| found.name == link);
    let prefixes = own.and_then(|found| found.prefix_list()).unwrap_or_default();
    let gates = Gates::of_recorded(&standby, &keys, holds.encryption, prefixes);
    let plan = Plan {
        has_gate: gates.exist().await.context("the gate cannot be read")?,
        holds: holds::names(holds).await?,
        prefixes: own.and_then(|found| found.prefixes()),
        checkpoint: record.checkpoint().ok().flatten(),
        role: Role::of_key(record.role.as_ref()),
        others: known.iter().filter(|found| found.name != link).map(|found| found.name.clone()).collect(),
        keys: count,
        saved: count_saved(&standby, &keys).await?,
        waiting: waiting_keys(&standby, &keys).await?.len() as u64,
        now_ms: now_ms(),
        link,
    };
    show(&plan.text());
    if options.confirm.dry_run {
        return Ok(Ending::new(UnlinkReport { plan, is_removed: false }, Ok(Outcome::Success)));
    }
    let prompt = format!("Type {} to remove this record, anything else to cancel: ", plan.link);
    if let Err(refusal) = options.confirm.ask(&prompt, &plan.link)?.or_refuse() {
        return Ok(Ending::new(UnlinkReport { plan, is_removed: false }, Err(refusal)));
    }
    migrate(&standby).await?;
    let txn = remove(&keys, scope.as_ref(), record.checkpoint.as_ref(), plan.ends_role());
    let is_removed = commit(&standby, &keys, txn).await;
    if !is_removed.context("cannot tell whether the record was removed; run the command again")? {
        return refuse(Refusal::Changed { link: plan.link });
    }
    let removal = holds::retry_gate(|| Box::pin(gates.remove(&[]))).await;
    removal
        .with_context(|| format!("the gate was not removed; run `{REMOVE_COMMAND}`, and then this command again"))?;
    // The records name the holds, so release them first.
    holds.release(&[]).await.context("the holds were not released; run the command again")?;
    clear(&standby, range, &marker).await.context("part of the record was not removed; run the command again")?;
    Ok(Ending::new(UnlinkReport { plan, is_removed: true }, Ok(Outcome::Success)))
}

struct UnlinkReport {
    plan: Plan,
    is_removed: bool,
}

impl Report for UnlinkReport {
    fn text(&self) -> String {
        if self.is_removed { "Removed.\n" } else { "" }.to_owned()
    }

    fn json(&self) -> serde_json::Value {
        self.plan.json(self.is_removed)
    }
}

/// Commits the removal, and returns whether it succeeded. Reads the result if the reply is lost.
async fn commit(standby: &Etcd, keys: &StateKeys, txn: Txn) -> Result<bool> {
    let error = match standby.txn(txn).await {
        Ok(reply) => return Ok(reply.succeeded),
        Err(error @ WriteError::NotApplied(_)) => return Err(error.into()),
        Err(error @ WriteError::Unknown(_)) => error,
    };
    let ((scope, _), (checkpoint, _)) = tokio::try_join!(standby.get(&keys.scope), standby.get(&keys.checkpoint))?;
    if scope.is_none() && checkpoint.is_none() { Ok(true) } else { Err(error.into()) }
}

/// Deletes all keys in `range` except `kept`, in batches.
async fn clear(standby: &Etcd, range: KeyRange, kept: &[u8]) -> Result<()> {
    let mut failures = 0;
    loop {
        let request = ReadRange { range: range.clone(), limit: ENTRIES_AT_ONCE, keys_only: true, revision: 0 };
        let mut page = match standby.read(request).await {
            // The last read only confirms the removal, after which a repeated command would find no link.
            Err(error) if error.is_transient() && failures < FAILURES_MAX => {
                failures += 1;
                continue;
            }
            page => page?,
        };
        page.kvs.retain(|kv| kv.key != kept);
        if page.kvs.is_empty() {
            return Ok(());
        }
        let delete = |kv: &KeyValue| Op::Delete { key: kv.key.clone() };
        let txn = |some: &[KeyValue]| Txn { success: some.iter().map(delete).collect(), ..Txn::default() };
        match standby.txn_batch(&mut &page.kvs[..], txn).await.1 {
            Ok(_) => {}
            // The next read shows which keys are left.
            Err(WriteError::Unknown(error)) if error.is_transient() && failures < FAILURES_MAX => failures += 1,
            Err(error) => return Err(error.into()),
        }
    }
}
