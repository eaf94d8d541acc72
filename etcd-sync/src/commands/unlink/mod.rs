//! `etcd-sync unlink`: removes the record of a link that is not used any more. Its guards stay, because its copies do.

pub mod flags;
mod plan;

use anyhow::{Context, Result};
use common_etcd::{Etcd, WriteError};
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Op, ReadRange, Txn};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::migrate::roles::link_role_key;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_pair::cluster::lanes::write_lanes;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::record::links::{Link, links};
use etcd_sync_pair::record::role_change::{Committed, commit, migrated};
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::count_saved;

use self::flags::UnlinkArgs;
use self::plan::{Contents, StoredLink, UnlinkPlan, UnlinkRefusal};
use crate::commands::change::{Operation, perform};
use crate::output::site::Site;
use crate::output::{Answers, CommandOutcome, Decision, Ending, Next, Question, refuse};

/// The entries that are listed at once, and that one transaction deletes.
const ENTRIES_AT_ONCE: i64 = 10_000;
const TRANSACTION_ENTRIES: usize = 128;

/// The number of failed rounds after which the removal stops.
const FAILURES_MAX: usize = 5;

/// Shows the record, and removes it after a confirmation. Exits with code 1 if refused or not confirmed.
pub async fn run(config: Config, options: UnlinkArgs) -> Result<Ending> {
    let link = &options.name;
    let command = Unlink { config: &config, standby: config.standby.etcd()?, keys: StateKeys::new(link), link };
    Ok(perform(&command, options.confirm).await)
}

struct Unlink<'a> {
    config: &'a Config,
    standby: Etcd,
    keys: StateKeys,
    link: &'a String,
}

impl Operation for Unlink<'_> {
    type Facts = StoredLink;
    type Plan = UnlinkPlan;

    async fn read(&self) -> Result<StoredLink> {
        let Unlink { config, ref standby, ref keys, link } = *self;
        let count =
            async |prefix: &[u8]| standby.count(&KeyRange::prefix(prefix)).await.map(|(keys, _)| keys.unsigned_abs());
        let marker = link_role_key(keys);
        let (known, record, (marker, _), all_keys, hold_records, waiting, saved) = tokio::try_join!(
            links(standby),
            read_snapshot(standby, keys),
            standby.get(&marker),
            count(&keys.root),
            count(&keys.holds_prefix),
            count(&keys.waiting_prefix),
            count_saved(standby, keys),
        )
        .context("the record of this pair cannot be read")?;
        let own = known.iter().find(|found| found.name == *link);
        let unknown = Link { name: link.clone(), scope: None, checkpoint: record.checkpoint.clone() };
        let encryption = config.encryption_or_none();
        let guards = Guards::of_link(standby, own.unwrap_or(&unknown), &encryption).read().await;
        let contents =
            Contents { keys: all_keys.saturating_sub(hold_records + u64::from(marker.is_some())), saved, waiting };
        let plan = UnlinkPlan {
            site: Site::standby(config),
            link: link.clone(),
            prefixes: own.and_then(Link::prefix_list).map(|prefixes| prefixes.join(", ")),
            checkpoint: record.checkpoint.known(),
            role: record.role(),
            others: known.iter().map(|found| found.name.clone()).filter(|name| name != link).collect(),
            contents,
            guards: guards.context("the guards cannot be read")?,
            now_ms: now_ms(),
            is_removed: false,
        };
        let scope = own.and_then(|found| found.scope.clone());
        Ok(StoredLink { record, known: known.iter().map(Link::text).collect(), scope, plan })
    }

    fn decide(&self, stored: &StoredLink, _: &Answers) -> Result<Decision<UnlinkPlan>> {
        stored.check_is_unused().or_else(refuse)?;
        let prompt = format!("Type {} to remove this record, anything else to cancel: ", self.link);
        let loss = "It loses the record of the pair, and keeps the synchronized keys.";
        let question = Question { prompt, expected: self.link.clone() }.changing(&self.config.standby.label(), loss);
        Ok(Decision {
            plan: stored.plan.clone(),
            text: vec![stored.plan.plan_text()],
            next: Ok(Next::Confirm(question)),
        })
    }

    async fn execute(&self, facts: StoredLink, plan: &mut UnlinkPlan) -> Result<CommandOutcome> {
        let Unlink { ref standby, ref keys, link, .. } = *self;
        let change = RoleChange::unlink(keys, facts.scope.as_ref(), plan.ends_role());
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
            // This key keeps replicas of an earlier release from starting the link again.
            let cleared = clear(standby, range, &link_role_key(keys)).await;
            cleared.context("part of the record was not removed; run the command again")?;
        }
        plan.is_removed = true;
        Ok(CommandOutcome::Success)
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
        let attempts = write_lanes(standby, page.kvs.chunks(TRANSACTION_ENTRIES).collect(), txn).await;
        match attempts.into_iter().find_map(|(_, outcome)| outcome?.err()) {
            None => {}
            // The next read shows which keys are left.
            Some(WriteError::Unknown(error)) if error.is_transient() && failures < FAILURES_MAX => failures += 1,
            Some(error) => return Err(error.into()),
        }
    }
}
