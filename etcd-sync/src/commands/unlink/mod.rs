//! `etcd-sync unlink`: removes the record of a link that is not used any more.

pub mod flags;
mod plan;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::{Etcd, WriteError};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Op, ReadRange, Txn};
use etcd_sync_core::link::gate::REMOVE_COMMAND;
use etcd_sync_core::link::pod_block::LIFT_COMMAND;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_pair::compat::roles::link_role_key;
use etcd_sync_pair::guards::gate::Gates;
use etcd_sync_pair::guards::holds::Holds;
use etcd_sync_pair::guards::pods::{PodBlock, Pods};
use etcd_sync_pair::record::ledgers::waiting_keys;
use etcd_sync_pair::record::links::{Link, links};
use etcd_sync_pair::record::role_change::{Committed, commit, migrated};
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::count_saved;

use self::flags::UnlinkArgs;
use self::plan::{Contents, Facts, UnlinkPlan, UnlinkRefusal};
use crate::commands::change::{self, Change};
use crate::output::site::Site;
use crate::output::{CommandOutcome, CommandReport, Ending, Question, refuse, to_json};
use crate::switch::role::with_retries;

/// Entries read at once.
const ENTRIES_AT_ONCE: i64 = 120;

/// The number of failed batches after which the removal stops.
const FAILURES_MAX: usize = 5;

/// Shows the record, and removes it after a confirmation. Exits with code 1 if refused or not confirmed.
pub async fn run(config: Config, options: UnlinkArgs) -> Result<Ending> {
    let command = Unlink {
        label: config.standby.label(),
        site: Site::standby(&config),
        standby: config.standby.etcd()?,
        keys: StateKeys::new(&options.name),
        encryption: config.encryption_or_none(),
        link: options.name,
    };
    Ok(change::run(&command, options.confirm).await)
}

struct Unlink {
    /// The standby, as messages call it.
    label: String,
    site: Site,
    standby: Etcd,
    keys: StateKeys,
    encryption: Encryption,
    link: String,
}

impl Change for Unlink {
    type Facts = Facts;
    type Plan = UnlinkReport;

    async fn read(&self) -> Result<Facts> {
        let Unlink { standby, keys, link, .. } = self;
        let known = links(standby).await.context("the pairs of this cluster cannot be read")?;
        let record = read_snapshot(standby, keys).await.context("the record of this pair cannot be read")?;
        let own = known.iter().find(|found| found.name == *link);
        let prefixes = own.and_then(Link::prefix_list);
        let (all_keys, _) = standby.count(&KeyRange::prefix(&keys.root)).await?;
        let has_marker = standby.get(&self.marker()).await?.0.is_some();
        let block = PodBlock::of_recorded(standby, prefixes.as_deref().unwrap_or_default());
        let contents = Contents {
            has_pod_block: block.exists().await.context("the pod block cannot be read")?,
            has_gate: self.gates(prefixes.clone()).exist().await.context("the gate cannot be read")?,
            holds: self.holds().names().await.context("the holds cannot be read")?,
            keys: all_keys.unsigned_abs().saturating_sub(has_marker.into()),
            saved: count_saved(standby, keys).await?,
            waiting: waiting_keys(standby, keys).await?.len() as u64,
        };
        Ok(Facts {
            site: self.site.clone(),
            known: known.iter().map(|found| (found.name.clone(), found.text())).collect(),
            scope: own.and_then(|found| found.scope.clone()),
            prefixes,
            contents,
            now_ms: now_ms(),
            record,
        })
    }

    fn decide(&self, facts: &Facts) -> Result<UnlinkReport> {
        Ok(UnlinkReport { plan: UnlinkPlan::new(&self.link, facts).or_else(refuse)?, is_removed: false })
    }

    fn plan_text(&self, report: &UnlinkReport) -> String {
        report.plan.text()
    }

    async fn question(&self, _: &mut Self::Facts, _: &mut UnlinkReport) -> Result<Option<Question>> {
        let prompt = format!("Type {} to remove this record, anything else to cancel: ", self.link);
        let question = Question { prompt, expected: self.link.clone() };
        Ok(Some(question.changing(&self.label, "It loses the record of the pair, and keeps the synchronized keys.")))
    }

    async fn execute(&self, facts: Facts, report: &mut UnlinkReport) -> Result<CommandOutcome> {
        let Unlink { standby, keys, link, .. } = self;
        let change = RoleChange::unlink(keys, facts.scope.as_ref(), report.plan.ends_role());
        let committed = match migrated(standby, keys, &facts.record).await? {
            Some(decided) => commit(standby, &decided, &change).await,
            None => Ok(Committed::Outdated),
        };
        if committed.context("cannot tell whether the record was removed; run the command again")?
            == Committed::Outdated
        {
            return refuse(UnlinkRefusal::Changed { link: link.clone() });
        }
        let on_site = self.site.after("on");
        let prefixes = facts.prefixes.unwrap_or_default();
        let block = PodBlock::of_recorded(standby, &prefixes);
        with_retries(|| Box::pin(block.lift(&[]))).await.with_context(|| {
            format!(
                "the guards were not removed; run `{LIFT_COMMAND}` and `{REMOVE_COMMAND}`{on_site}, and then \
                 this command again"
            )
        })?;
        let gates = self.gates(Some(prefixes.clone()));
        let removal = with_retries(|| Box::pin(gates.remove(&[]))).await;
        removal.with_context(|| {
            format!("the gate was not removed; run `{REMOVE_COMMAND}`{on_site}, and then this command again")
        })?;
        // The records name the holds, so release them first.
        self.holds().release(&[]).await.context("the holds were not released; run the command again")?;
        let cleared = clear(standby, KeyRange::prefix(&keys.root), &self.marker()).await;
        cleared.context("part of the record was not removed; run the command again")?;
        report.is_removed = true;
        // The flags of this command may describe another link.
        if facts.contents.has_pod_block
            && let Ok(scope) = &Scope::new(&ScopeConfig { prefixes, ..ScopeConfig::default() })
        {
            Pods { etcd: standby, scope, encryption: &self.encryption }.wake_workloads(&[]).await;
        }
        Ok(CommandOutcome::Success)
    }
}

impl Unlink {
    /// The one key that stays. It keeps replicas of an earlier release from starting the link again.
    fn marker(&self) -> Bytes {
        link_role_key(&self.keys)
    }

    fn holds(&self) -> Holds<'_> {
        Holds { etcd: &self.standby, keys: &self.keys, encryption: &self.encryption }
    }

    fn gates(&self, prefixes: Option<Vec<String>>) -> Gates<'_> {
        Gates::of_recorded(&self.standby, &self.keys, &self.encryption, &prefixes.unwrap_or_default())
    }
}

struct UnlinkReport {
    plan: UnlinkPlan,
    is_removed: bool,
}

impl CommandReport for UnlinkReport {
    fn text(&self) -> String {
        if self.is_removed { "Removed.\n" } else { "" }.to_owned()
    }

    fn json(&self) -> serde_json::Value {
        to_json(self.plan.json(self.is_removed))
    }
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
