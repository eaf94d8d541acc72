//! Finds the version that an object had at a time or revision.

use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::query::{At, Start, format_time};
use etcd_sync_catalog_core::row::StoredRow;
use http::StatusCode;

use crate::database::Reader;
use crate::list::Source;

const VERSIONS_PER_PAGE: u32 = 100;

/// Searches the versions of one object. A point before the retained history is refused with 410.
pub async fn version_at(reader: &Reader, feed: &Feed, versions: &Source, at: At) -> Result<Option<StoredRow>> {
    let timeline = feed.position.timeline;
    let mut start = Start::First;
    let found = loop {
        let page = versions.page(reader, &start, VERSIONS_PER_PAGE).await?;
        let found = page.rows.into_iter().find(|version| at.selects(version, timeline));
        match page.next {
            Some(cursor) if found.is_none() => start = Start::After(cursor),
            _ => break found,
        }
    };
    // The horizon is read last, so that a version that was trimmed during the search is not reported as absent.
    let horizon = reader.run(|store| store.horizon(&feed.cluster)).await?;
    if horizon.excludes(at, timeline) {
        // The time is rounded up, so that a request for it succeeds.
        let time = format_time(horizon.time_ms + 999);
        let revision = horizon.position.revision;
        let message = format!("the history does not reach that far back; the oldest available time is {time}");
        let revision =
            if horizon.position.timeline == timeline { format!(" (revision {revision})") } else { String::new() };
        return Err(Status::new(StatusCode::GONE, message + &revision));
    }
    Ok(found)
}
