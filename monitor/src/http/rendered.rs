//! Caches rendered reports, so that the clients of one comparison share one copy.

use std::sync::{Arc, Weak};

use anyhow::{Context, Result};
use axum::body::Bytes;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

/// The cache key: result ID, whether it is JSON, the limit, and any other text that varies.
type Key = (u64, bool, Option<usize>, String);

/// The size in bytes above which a response counts as large.
const LARGE: usize = 64 << 10;

/// Maximum number of large responses in flight. Each may have dozens of megabytes.
const LARGE_MAX: usize = 4;

/// Holds the last report while a client is still reading it. Reports are rendered one at a time.
pub struct ReportCache {
    last: Mutex<Option<(Key, Weak<Document>)>>,
    large: Arc<Semaphore>,
}

struct Document {
    text: Vec<u8>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for ReportCache {
    fn default() -> Self {
        ReportCache { last: Mutex::default(), large: Arc::new(Semaphore::new(LARGE_MAX)) }
    }
}

impl ReportCache {
    /// Returns the cached report, or renders it. Fails if `render` does, or if too many large reports are in flight.
    pub async fn get<E: Into<anyhow::Error>>(
        &self,
        key: Key,
        render: impl FnOnce() -> Result<Vec<u8>, E>,
    ) -> Result<Bytes> {
        let mut last = self.last.lock().await;
        let kept = last.as_ref().filter(|(of, _)| *of == key).and_then(|(_, kept)| kept.upgrade());
        let document = match kept {
            Some(document) => document,
            None => {
                // Rendering can take 100 ms, and must not block other requests.
                let text = tokio::task::block_in_place(render).map_err(Into::into)?;
                let permit = (text.len() > LARGE).then(|| Arc::clone(&self.large).try_acquire_owned()).transpose();
                let _permit =
                    permit.context("other clients are still downloading large reports: try again, or add limit=100")?;
                Arc::new(Document { text, _permit })
            }
        };
        *last = Some((key, Arc::downgrade(&document)));
        Ok(Bytes::from_owner(Shared(document)))
    }
}

struct Shared(Arc<Document>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0.text
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn report_is_rendered_once_while_a_client_reads_it() {
        let rendered = ReportCache::default();
        let get = async |id, text: &str| {
            rendered.get((id, true, None, String::new()), || Ok::<_, !>(text.into())).await.unwrap()
        };
        let first = get(1, "first").await;
        assert_eq!(get(1, "again").await, "first");
        assert_eq!(get(2, "second").await, "second");
        drop(first);
        assert_eq!(get(1, "later").await, "later");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn concurrent_large_responses_are_limited() {
        let rendered = ReportCache::default();
        let get =
            async |id, length| rendered.get((id, true, None, String::new()), || Ok::<_, !>(vec![b'x'; length])).await;
        let mut reading = Vec::new();
        for id in 0..LARGE_MAX as u64 {
            reading.push(get(id, LARGE + 1).await.unwrap());
        }
        assert!(get(10, LARGE + 1).await.unwrap_err().to_string().contains("limit=100"));
        assert!(get(11, LARGE).await.is_ok());
        reading.pop();
        assert!(get(12, LARGE + 1).await.is_ok());
    }
}
