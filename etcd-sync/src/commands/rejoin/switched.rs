//! Completes a manual switch, after which the new primary still has the standby role.

use anyhow::{Context, Result};
use common_runtime::interrupt;
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::context::Rejoin;
use super::flags::RejoinArgs;
use super::plan::{ManualSwitch, RejoinRefusal};
use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::output::{self, Confirmation, PARTLY_DONE, Unconfirmed, refuse, show_paragraph};
use crate::switch::role::{BecomePrimary, PromotionRequest};
use crate::switch::start::{self, StartRequest};

const NEEDS_BOTH: &str = "a rejoin needs both clusters, and one cannot be read";

impl Rejoin<'_> {
    /// Reads the records that show whether, and how, users were switched.
    pub async fn read_records(&self) -> Result<Sides<ClusterSnapshot>> {
        let Pair { primary, standby, keys } = &self.pair;
        let (primary, standby) =
            tokio::try_join!(read_snapshot(primary, keys), read_snapshot(standby, keys)).context(NEEDS_BOTH)?;
        Ok(Sides { primary, standby })
    }

    /// Says why there is nothing to rejoin, if a working standby follows a cluster that it has never replaced.
    pub async fn never_switched(&self, records: &Sides<ClusterSnapshot>) -> Result<Option<String>> {
        // After a switch by hand, the operator's own configuration names the standby as the primary.
        let is_as_configured = self.config.direction == Direction::Configured && !self.config.follow_roles;
        let labels = self.config.labels();
        if !is_as_configured && Side::BOTH.into_iter().all(|side| records.get(side).role() == Role::None) {
            return Ok(Some("there is nothing to rejoin, because replication has not started".into()));
        }
        let is_working_standby = |side: &Side| {
            let record = records.get(*side);
            let has_other_role = match records.get(side.other()).role() {
                Role::None => true,
                // A standby whose source was promoted has rejoined, or is still doing so.
                Role::Primary => *side == Side::Primary,
                _ => false,
            };
            let may_be_switched = is_as_configured && *side == Side::Primary;
            record.role() == Role::Standby && !record.candidates.is_empty() && has_other_role && !may_be_switched
        };
        let Some(side) = Side::BOTH.into_iter().find(is_working_standby) else { return Ok(None) };
        // With a mistyped endpoint, the standby follows a third cluster.
        let other = self.pair.etcd(side.other()).identity().await.context(NEEDS_BOTH)?.cluster_id;
        let follows_other = records.get(side).checkpoint.known().is_some_and(|checkpoint| checkpoint.primary == other);
        Ok(follows_other.then(|| {
            format!(
                "there is nothing to rejoin, because {} is the standby of {} and was not promoted. If users were \
                 switched to it by hand, stop its synchronizer and run this command again",
                labels.get(side),
                labels.get(side.other())
            )
        }))
    }

    /// Promotes the cluster that users were switched to by hand, if there is one.
    pub(super) async fn complete_manual_switch(&self, new_primary: ClusterSnapshot) -> Result<()> {
        let RejoinArgs { already_switched, confirm, .. } = self.options;
        let Some(switched) = self.detect_manual_switch(new_primary).await? else { return Ok(()) };
        let prompt = paragraph(&format!("WARNING: {switched}."))
            + "Type switched if users work on that cluster now, or press Enter to cancel: ";
        if confirm.dry_run {
            return refuse(RejoinRefusal::NotSwitched { switched, why: "A dry run does not promote it".to_owned() });
        }
        match output::confirm(&prompt, "switched", *already_switched)? {
            Confirmation::Yes => {}
            Confirmation::No(why) => {
                let why = match why {
                    Unconfirmed::OtherAnswer { .. } => why.to_string(),
                    _ => "There is no terminal to confirm this on. Pass --already-switched with --yes".to_owned(),
                };
                return refuse(RejoinRefusal::NotSwitched { switched, why });
            }
        }
        interrupt::set_note(PARTLY_DONE);
        let done = self.promote_switched().await?;
        show_paragraph(&done);
        Ok(())
    }

    /// Detects a new primary that is still this cluster's standby. Refuses if a synchronizer is running there.
    async fn detect_manual_switch(&self, record: ClusterSnapshot) -> Result<Option<ManualSwitch>> {
        if record.role() != Role::Standby {
            return Ok(None);
        }
        let Some(checkpoint) = record.checkpoint.get().context("the new primary's record cannot be used")? else {
            return Ok(None);
        };
        let old_cluster_id = self.pair.standby.identity().await.context("the old primary cannot be read")?.cluster_id;
        if checkpoint.primary != old_cluster_id {
            return Ok(None);
        }
        if let Some(leader) = record.candidates.into_iter().next() {
            return refuse(RejoinRefusal::StillSynchronized {
                site: Site::primary(self.config),
                holder: leader.holder,
            });
        }
        let revision = checkpoint.revision.reversed();
        let at_ms = checkpoint.at_ms;
        Ok(Some(ManualSwitch { endpoints: self.config.primary.label(), revision, at_ms }))
    }

    /// Promotes the new primary, and activates its waiting objects. Refuses if a synchronizer has started there.
    pub async fn promote_switched(&self) -> Result<String> {
        let pair = self.pair.reversed();
        let precondition = async |record: &ClusterSnapshot, _: &Checkpoint| match record.candidates.first() {
            Some(leader) => refuse(RejoinRefusal::StillSynchronized {
                site: Site::primary(self.config),
                holder: leader.holder.clone(),
            }),
            None => Ok(()),
        };
        let operation = BecomePrimary::new(self.config, &pair, &self.encryption);
        let request = PromotionRequest::new(PromotionKind::Failover, Promotion::BY_HAND);
        let promoted = operation.promote_or_fail(request, precondition).await?;
        let api_server = start::usable(self.config.api_servers.primary_cluster().await);
        let (activated, started) =
            Box::pin(operation.activate_and_start(StartRequest::brief(api_server.as_ref()))).await?;
        let blocked = started.filter(|started| started.pods_blocked);
        let advice = blocked.map(|started| format!("; {}. Run `etcd-sync activate` there", started.message()));
        Ok(format!("{}: {promoted}; {activated}{}", self.config.primary.label(), advice.unwrap_or_default()))
    }
}
