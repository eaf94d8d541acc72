//! `etcd-sync rewind`: lists the primary's recent changes, and restores earlier objects on it.

mod facts;
pub mod flags;
mod restore;
mod write;

use anyhow::Result;
use common_runtime::clock::now_ms;
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_planner::rewind::list::Listing;
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::undo_log::LoadedLog;
use etcd_sync_undo_log::Reach;
use serde_json::json;

use self::flags::{ListArgs, RewindArgs};
use crate::executor::undo_log;
use crate::flags::output::TableOutput;
use crate::output::{Outcome, or_refused, print, print_json, refuse, refused_as};

pub async fn run(config: Config, args: RewindArgs) -> Result<Outcome> {
    match args {
        RewindArgs::List(options) => match list(&config, &options).await {
            Ok(()) => Ok(Outcome::Success),
            Err(error) => or_refused(error, |refusal| refused_as(options.output, &refusal.to_string())),
        },
        RewindArgs::Restore(options) => restore::run(&config, &options).await,
    }
}

async fn list(config: &Config, options: &ListArgs) -> Result<()> {
    let LoadedLog { log, head, record, .. } = undo_log::load(config, &Pair::new(config)?).await?;
    let since = options.since.as_ref().map(|since| undo_log::target(since, &log)).transpose()?;
    let listing =
        Listing::new(&log, &config.scope, &(&options.selection).into(), since, options.limit).or_else(refuse)?;
    let reach = Reach::new(&head.head, None, now_ms());
    if options.output == TableOutput::Json {
        let mut document = json!(listing);
        let reach = Reach { paused_kinds: record.paused_kinds.resources(), ..reach };
        (document["rewind"], document["latestRevision"]) = (json!(reach), json!(log.latest));
        (document["paused"], document["pausedKinds"]) = (json!(record.condition), json!(record.paused_kinds));
        print_json(&document);
        return Ok(());
    }
    let paused =
        record.condition.map(|_| "Replication is paused, so the primary's newer changes are not listed".to_owned());
    let kinds = record
        .paused_kinds
        .0
        .keys()
        .map(|kind| format!("Changes of {kind} are not listed, because that kind is paused"));
    print(&wrap(
        &format!("Link {} has applied revision {}. Its undo log goes {reach}.", config.link, log.latest),
        "",
        "",
    ));
    for note in reach.warning().into_iter().chain(paused).chain(kinds) {
        print(&wrap(&format!("{note}."), "NOTE: ", "      "));
    }
    print(&format!("\n{}", listing.text()));
    Ok(())
}
