//! Compares the duration of a failover between a standby with a long history and one with a short history.

use std::time::Instant;

use anyhow::Result;
use bytes::Bytes;
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::median;
use etcd_sync_benches::table::thousands;
use futures_util::stream::{self, StreamExt};

use crate::fixtures::{Pair, VALUE_BYTES};
use crate::report::Section;
use crate::report::Target::AtMost;
use crate::run::collect_garbage;
use crate::switch::run_to_completion;
use crate::{Args, WAIT, peers, production_options};

const KEYS: usize = 1_000;

/// The revisions of the long history, and the size of each. Together they are about a gigabyte.
const REVISIONS: usize = 60_000;
const REVISION_BYTES: usize = 16 * 1024;

/// The revisions of the short history.
const SHORT_REVISIONS: usize = 10;

pub async fn measure(args: &Args) -> Result<Section> {
    let revisions = args.keys_or(REVISIONS);
    let mut long = Vec::new();
    let mut short = Vec::new();
    for _ in 0..args.rounds {
        long.push(failover(args, revisions).await?);
        short.push(failover(args, SHORT_REVISIONS).await?);
    }
    let megabytes = thousands((revisions * REVISION_BYTES) as f64 / 1e6);
    let mut section = Section::new(format!("Failover of a standby with {megabytes} MB of history"));
    let note = format!("{} revisions; rounds: {long:.2?}; baseline: {short:.2?}", thousands(revisions as f64));
    let [long, short] = [long, short].map(|times| median(times.into_iter()).unwrap_or_default());
    section
        .add("Failover with `--silent-for=1s`", long, "s", note)
        .with_baseline(format!("{SHORT_REVISIONS} revisions"), short)
        .target(AtMost(1.5));
    Ok(section)
}

/// Writes the history on a new pair, kills the primary at once, and returns the seconds that the failover takes.
async fn failover(args: &Args, revisions: usize) -> Result<f64> {
    let pair = Pair::start(production_options(), data::with_namespaces(KEYS, VALUE_BYTES, Layout::DEFAULT)).await?;
    let link = &pair.link;
    let daemon = pair.synchronize(args).await?;
    link.record_check_result(&[]).await?;
    // The standby's own writes do not move the checkpoint, unlike replicated ones.
    let event = (Bytes::from("/registry/events/busy/event"), Bytes::from(vec![b'x'; REVISION_BYTES]));
    let events = stream::iter(std::iter::repeat_n(event, revisions)).map(Ok);
    peers::write(&link.standby.client(), events, 1, peers::IN_FLIGHT).await?;
    collect_garbage(&link.standby).await?;
    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let started_at = Instant::now();
    run_to_completion(link, "failover", &["--silent-for=1s", &journal]).await?;
    let seconds = started_at.elapsed().as_secs_f64();
    daemon.terminate(WAIT).await?;
    Ok(seconds)
}
