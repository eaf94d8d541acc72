//! `etcd-sync revisions`: shows whether clients can resume their watches after a switch, and how to raise the standby's
//! revision.

pub mod flags;
mod plan;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use common_etcd::{Etcd, MemberEntry};
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::direction::Purpose;
use etcd_sync_pair::cluster::distribution;
use etcd_sync_pair::direction::directed;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::is_plain_pair;
use etcd_sync_pair::record::links::links;
use etcd_sync_pair::record::snapshot::read_snapshot;

use self::flags::RevisionsArgs;
use self::plan::{
    Layout, Member, RevisionsRefusal, RevisionsReport, SCRIPT_NAME, Script, ScriptOutput, announce_restore_txn, steps,
};
use crate::checks::revisions::Revisions;
use crate::flags::output::FileOrStdout;
use crate::output::site::Site;
use crate::output::{CommandOutcome, Ending, print, private_file, refuse};

/// Reports both clusters' revisions. Exits with code 1 if the standby's is too low.
pub async fn run(config: Config, options: RevisionsArgs) -> Result<Ending> {
    // After a rejoin, the operator still uses the configuration from before the switch.
    let config = Box::pin(directed(config, Purpose::NextStandby)).await?;
    let pair = Pair::new(&config)?;
    let primary = pair.primary.identity().await.context("the primary's revision cannot be read")?;
    let record = read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    let revisions = Revisions { primary: PrimaryRevision(primary.revision), standby: record.revision };
    let site = Site::standby(&config);
    if revisions.watches_can_resume() {
        let report = RevisionsReport { site, revisions, steps: Vec::new(), is_announced: false, script: None };
        return Ok(Ending::new(report, Ok(CommandOutcome::Success)));
    }
    if !matches!(record.role(), Role::None | Role::Standby) {
        return refuse(RevisionsRefusal::NotAStandby);
    }
    let marker = record.revision_bump_marker.known();
    let is_announced =
        options.prepare || marker.is_some_and(|mark| mark.is_valid_at(now_ms()) && mark.bump == revisions.bump());
    let members = pair.standby.members().await.context("the members of the standby's etcd cannot be read")?;
    let members: Vec<Member> = members.into_iter().map(member).collect();
    let layout = layout(&config, &pair.standby, options.layout).await?;
    let steps = steps(layout, &members, revisions.standby.get(), revisions.bump(), is_announced).or_else(refuse)?;

    let mut report = RevisionsReport { site, revisions, steps, is_announced, script: None };
    if options.prepare {
        let cluster_id = pair.standby.identity().await.context("the standby's cluster ID cannot be read")?.cluster_id;
        let role_revision =
            record.role_entry.as_ref().filter(|role| role.key == pair.keys.role).map(|role| role.mod_revision);
        announce_restore_to_links(&pair.standby, &revisions).await?;
        let script = Script { layout, members: &members, revisions, cluster_id, role_revision };
        report.script = Some(write_script(&script.text(), &options)?);
    }
    Ok(Ending::new(report, Ok(CommandOutcome::success_if(options.prepare))))
}

/// Writes the script. It is no error if the default directory cannot be written, because a pod has none.
fn write_script(text: &str, options: &RevisionsArgs) -> Result<ScriptOutput> {
    let write = |path: &Path| {
        private_file::replace(path, text.as_bytes()).map(|()| ScriptOutput::File(path.display().to_string()))
    };
    match (&options.script, &options.state_folder) {
        (Some(FileOrStdout::Stdout), _) => {
            print(text);
            Ok(ScriptOutput::Stdout)
        }
        (Some(FileOrStdout::File(path)), _) => {
            let is_special = path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file());
            ensure!(!is_special, "--script must name a regular file, or be - for stdout");
            write(path).with_context(|| format!("cannot write {}. Choose another --script", path.display()))
        }
        (None, Some(folder)) => {
            let written = std::fs::create_dir_all(folder).and_then(|()| write(&folder.join(SCRIPT_NAME)));
            Ok(written.unwrap_or(ScriptOutput::Unwritten))
        }
        (None, None) => Ok(ScriptOutput::Unwritten),
    }
}

/// Announces the restore to every link, because each one detects a restored standby separately.
async fn announce_restore_to_links(standby: &Etcd, revisions: &Revisions) -> Result<()> {
    let links = links(standby).await.context("the pairs of the standby cannot be read")?;
    if links.is_empty() {
        // Without a link, no synchronizer needs the announcement.
        return Ok(());
    }
    let keys: Vec<StateKeys> = links.iter().map(|link| StateKeys::new(&link.name)).collect();
    let marked = standby.txn(announce_restore_txn(&keys, &revisions.mark(now_ms()))).await;
    if marked.context("it is not known whether the restore was announced; run this command again")?.succeeded {
        Ok(())
    } else {
        refuse(RevisionsRefusal::NotAStandby)
    }
}

fn member(MemberEntry { id, name, peer_urls, is_learner }: MemberEntry) -> Member {
    Member { id, name, peer_urls, votes: !is_learner }
}

async fn layout(config: &Config, standby: &Etcd, given: Option<Layout>) -> Result<Layout> {
    Ok(match given {
        Some(layout) => layout,
        None if is_plain_pair(standby, &config.scope).await? => Layout::Systemd,
        None => distribution::recognize(standby, &config.scope).await?.into(),
    })
}
