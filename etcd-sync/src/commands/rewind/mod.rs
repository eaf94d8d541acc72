//! `etcd-sync rewind`: lists the primary's recent changes, and restores earlier objects on it.

mod facts;
pub mod flags;
mod restore;
mod write;

use anyhow::Result;
use common_runtime::clock::now_ms;
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_planner::rewind::list::Listing;
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::record::Record;
use etcd_sync_store::link::undo_log::LoadedLog;
use etcd_sync_undo_log::Reach;
use serde_json::{Value, json};

use self::flags::{ListArgs, RewindArgs};
use crate::executor::undo_log;
use crate::output::{Ending, Outcome, Report, refuse};

pub async fn run(config: Config, args: RewindArgs) -> Result<Ending> {
    match args {
        RewindArgs::List(options) => Ok(Ending::new(list(&config, &options).await?, Ok(Outcome::Success))),
        RewindArgs::Restore(options) => restore::run(&config, &options).await,
    }
}

async fn list(config: &Config, options: &ListArgs) -> Result<ListReport> {
    let LoadedLog { log, head, record, .. } = undo_log::load(config, &Pair::new(config)?).await?;
    let since = options.since.as_ref().map(|since| undo_log::target(since, &log)).transpose()?;
    let listing =
        Listing::new(&log, &config.scope, &(&options.selection).into(), since, options.limit).or_else(refuse)?;
    let reach = Reach::new(&head.head, None, now_ms());
    Ok(ListReport { link: config.link.clone(), listing, reach, latest: log.latest, record })
}

struct ListReport {
    link: String,
    listing: Listing,
    reach: Reach,
    /// The primary's last revision that the standby has applied.
    latest: Revision,
    record: Record,
}

impl Report for ListReport {
    fn text(&self) -> String {
        let ListReport { link, listing, reach, latest, record } = self;
        let mut text = wrap(&format!("Link {link} has applied revision {latest}. Its undo log goes {reach}."), "", "");
        let mut notes = Vec::from_iter(reach.warning());
        if record.condition.is_some() {
            notes.push("Replication is paused, so the primary's newer changes are not listed".to_owned());
        }
        for kind in record.paused_kinds.0.keys() {
            notes.push(format!("Changes of {kind} are not listed, because that kind is paused"));
        }
        for note in notes {
            text += &wrap(&format!("{note}."), "NOTE: ", "      ");
        }
        format!("{text}\n{}", listing.text())
    }

    fn json(&self) -> Value {
        let Record { condition, paused_kinds, .. } = &self.record;
        let mut document = json!(self.listing);
        document["rewind"] = json!(Reach { paused_kinds: paused_kinds.resources(), ..self.reach.clone() });
        document["latestRevision"] = json!(self.latest);
        document["paused"] = json!(condition);
        document["pausedKinds"] = json!(paused_kinds);
        document
    }
}
