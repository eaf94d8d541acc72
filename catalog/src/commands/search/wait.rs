//! Waits for the fills of a running catalog, with a progress bar on a terminal.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::Result;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::pair::{FILL_SILENCE_MS, is_filling};

use crate::output::note;
use crate::reader::{Reader, now_ms};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const BAR_WIDTH: u64 = 30;
const CLEAR_LINE: &str = "\r\x1b[K";

/// Returns when no selected feed is filling, or when the fills have stopped making progress.
pub async fn for_fills(reader: &mut Reader, is_selected: impl Fn(&Feed) -> bool) -> Result<()> {
    let Some(mut progress) = sum_progress(&reader.feeds, &is_selected) else { return Ok(()) };
    note("Waiting for the catalog to finish reading. To search the incomplete data now, use --no-wait.");
    let mut most_done = progress.0;
    let mut last_progress_at = Instant::now();
    while last_progress_at.elapsed().as_millis() <= FILL_SILENCE_MS as u128 {
        draw(&bar(progress));
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(newer) = sum_progress(&reader.store.feeds().await?, &is_selected) else { break };
        // Only a new maximum counts as progress, so a restarting fill times out. A smaller total means that a fill
        // finished.
        if newer.0 > most_done || newer.1 < progress.1 {
            most_done = newer.0;
            last_progress_at = Instant::now();
        }
        progress = newer;
    }
    draw("");
    reader.reload().await
}

/// The keys read and the keys to read; `None` without a running fill.
fn sum_progress(feeds: &[Feed], is_selected: impl Fn(&Feed) -> bool) -> Option<(u64, u64)> {
    let fills =
        feeds.iter().filter(|feed| is_selected(feed) && is_filling(feed, now_ms())).filter_map(|feed| feed.fill);
    fills.map(|fill| (fill.done, fill.total)).reduce(|sum, fill| (sum.0 + fill.0, sum.1 + fill.1))
}

fn bar((done, total): (u64, u64)) -> String {
    if total == 0 || total < done {
        return format!("{done} keys");
    }
    let filled = "#".repeat((BAR_WIDTH * done / total) as usize);
    format!("[{filled:width$}] {}%  {done} of {total} keys", 100 * done / total, width = BAR_WIDTH as usize)
}

fn draw(line: &str) {
    let mut stderr = std::io::stderr();
    if stderr.is_terminal() {
        // A closed terminal is no reason to stop.
        let _ = write!(stderr, "{CLEAR_LINE}{line}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_bar_is_shown_only_if_total_is_known() {
        assert_eq!(bar((1, 3)), "[##########                    ] 33%  1 of 3 keys");
        assert_eq!([bar((0, 0)), bar((5, 3))], ["0 keys", "5 keys"]);
    }
}
