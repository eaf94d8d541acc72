//! `etcd-sync revisions`: shows whether clients can resume their watches after a switch, and how to raise the standby's
//! revision.

pub mod flags;

use anyhow::{Context, Result};
use common_etcd::{Etcd, MemberEntry};
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_facts::links::links;
use etcd_sync_facts::roles::directed;
use etcd_sync_planner::direction::Purpose;
use etcd_sync_planner::revisions::{Layout, Member, Refusal, Revisions, Step, announce_restore_txn, steps};
use etcd_sync_preflight::is_plain_pair;
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::record::Record;

use self::flags::{EtcdLayout, RevisionsArgs};
use crate::output::{Ending, Outcome, Report, refuse};

/// Reports both clusters' revisions. Exits with code 1 if the standby's is too low.
pub async fn run(config: Config, options: RevisionsArgs) -> Result<Ending> {
    // After a rejoin, the operator still uses the configuration from before the switch.
    let config = Box::pin(directed(config, Purpose::NextStandby)).await?;
    let pair = Pair::new(&config)?;
    let primary = pair.primary.identity().await.context("the primary's revision cannot be read")?;
    let record = Record::read(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    let revisions = Revisions { primary: primary.revision, standby: record.revision };
    let (mut marked, mut to_do) = (false, vec![]);
    let role = Role::of_key(record.role.as_ref());
    if !revisions.watches_can_resume() && !matches!(role, Role::None | Role::Standby) {
        return refuse(Refusal::NotAStandby);
    }
    if !revisions.watches_can_resume() {
        let announced = record
            .revision_bump_marker()
            .ok()
            .flatten()
            .filter(|mark| mark.is_valid_at(now_ms()) && mark.bump == revisions.bump());
        marked = announced.is_some();
        if options.prepare {
            announce_restore_to_links(&pair.standby, &revisions).await?;
            marked = true;
        }
        let members = pair.standby.members().await.context("the members of the standby's etcd cannot be read")?;
        let members: Vec<Member> = members.into_iter().map(member).collect();
        to_do = steps(
            layout(&config, &pair.standby, options.layout).await?,
            &members,
            revisions.standby,
            revisions.bump(),
            marked,
        )
        .or_else(refuse)?;
    }
    let outcome = Outcome::success_if(revisions.watches_can_resume() || options.prepare);
    Ok(Ending::new(RevisionsReport { revisions, steps: to_do, is_announced: marked }, Ok(outcome)))
}

struct RevisionsReport {
    revisions: Revisions,
    /// The steps that raise the standby's revision.
    steps: Vec<Step>,
    is_announced: bool,
}

impl Report for RevisionsReport {
    fn text(&self) -> String {
        self.revisions.text(&self.steps, self.is_announced)
    }

    fn json(&self) -> serde_json::Value {
        self.revisions.json(&self.steps, self.is_announced)
    }
}

/// Announces the restore to every link, because each one detects a restored standby separately.
async fn announce_restore_to_links(standby: &Etcd, revisions: &Revisions) -> Result<()> {
    let links = links(standby).await.context("the links of the standby cannot be read")?;
    if links.is_empty() {
        // Without a link, no synchronizer needs the announcement.
        return Ok(());
    }
    let keys: Vec<StateKeys> = links.iter().map(|link| StateKeys::new(&link.name)).collect();
    let marked = standby.txn(announce_restore_txn(&keys, &revisions.mark(now_ms()))).await;
    match marked.context("it is not known whether the restore was announced; run this command again")?.succeeded {
        true => Ok(()),
        false => refuse(Refusal::NotAStandby),
    }
}

fn member(MemberEntry { name, peer_urls, is_learner }: MemberEntry) -> Member {
    Member { name, peer_urls, votes: !is_learner }
}

async fn layout(config: &Config, standby: &Etcd, given: Option<EtcdLayout>) -> Result<Layout> {
    Ok(match given {
        Some(EtcdLayout::Systemd) => Layout::Systemd,
        None if is_plain_pair(standby, &config.scope).await? => Layout::Systemd,
        Some(EtcdLayout::Kubeadm) | None => Layout::Kubeadm,
        Some(EtcdLayout::K3s) => Layout::K3s,
    })
}
