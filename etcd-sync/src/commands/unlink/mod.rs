//! `etcd-sync unlink`: removes the record of a link that is not used any more. Its guards stay, because its copies do.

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
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::migrate::roles::link_role_key;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_pair::guards::Guards;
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
        let (hold_records, _) = standby.count(&KeyRange::prefix(&keys.holds_prefix)).await?;
        let unknown = Link { name: link.clone(), scope: None, checkpoint: record.checkpoint.clone() };
        let guards = Guards::of_link(standby, own.unwrap_or(&unknown), &self.encryption).read().await;
        let contents = Contents {
            keys: (all_keys - hold_records).unsigned_abs().saturating_sub(has_marker.into()),
            saved: count_saved(standby, keys).await?,
            waiting: waiting_keys(standby, keys).await?.len() as u64,
        };
        Ok(Facts {
            site: self.site.clone(),
            known: known.iter().map(|found| (found.name.clone(), found.text())).collect(),
            scope: own.and_then(|found| found.scope.clone()),
            prefixes,
            contents,
            guards: guards.context("the guards cannot be read")?,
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
        // The records of the holds stay, so that a later pair of this name releases them at its promotion.
        for range in KeyRange::prefix(&keys.root).without(&[KeyRange::prefix(&keys.holds_prefix)]) {
            let cleared = clear(standby, range, &self.marker()).await;
            cleared.context("part of the record was not removed; run the command again")?;
        }
        report.is_removed = true;
        Ok(CommandOutcome::Success)
    }
}

impl Unlink {
    /// A key that stays. It keeps replicas of an earlier release from starting the link again.
    fn marker(&self) -> Bytes {
        link_role_key(&self.keys)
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
