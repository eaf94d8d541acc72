//! Reports as they are sent. A crowd of callers shares one comparison, and so one copy of its report.

use std::sync::{Arc, Weak};

use axum::body::Bytes;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

/// What makes two answers the same: the result, JSON or not, the limit, and how to see more.
type Key = (u64, bool, Option<usize>, String);

/// An answer of more bytes is a large one.
const LARGE: usize = 64 << 10;

/// Large answers that may be read at once; one may be dozens of megabytes.
const LARGE_MAX: usize = 4;

/// The last report sent, for as long as somebody is still reading it. One is rendered at a time.
pub struct Rendered {
    last: Mutex<Option<(Key, Weak<Document>)>>,
    large: Arc<Semaphore>,
}

struct Document {
    text: Vec<u8>,
    _place: Option<OwnedSemaphorePermit>,
}

impl Default for Rendered {
    fn default() -> Self {
        Rendered { last: Mutex::default(), large: Arc::new(Semaphore::new(LARGE_MAX)) }
    }
}

impl Rendered {
    /// The report from `render`, or the same one as a moment ago.
    ///
    /// # Errors
    /// Those of `render`; too many others are still reading a large one.
    pub async fn get<E: ToString>(
        &self,
        key: Key,
        render: impl FnOnce() -> Result<Vec<u8>, E>,
    ) -> Result<Bytes, String> {
        let mut last = self.last.lock().await;
        let kept = last.as_ref().filter(|(of, _)| *of == key).and_then(|(_, kept)| kept.upgrade());
        let document = match kept {
            Some(document) => document,
            None => {
                // It may take a tenth of a second: the other requests go on meanwhile.
                let text = tokio::task::block_in_place(render).map_err(|error| error.to_string())?;
                let place = (text.len() > LARGE).then(|| Arc::clone(&self.large).try_acquire_owned()).transpose();
                let _place = place
                    .map_err(|_| "other clients are still downloading large reports: try again, or add limit=100")?;
                Arc::new(Document { text, _place })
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
    use std::convert::Infallible;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_same_answer_is_made_once_while_somebody_reads_it() {
        let rendered = Rendered::default();
        let get = async |id, text: &str| {
            rendered.get((id, true, None, String::new()), || Ok::<_, Infallible>(text.into())).await.unwrap()
        };
        let first = get(1, "first").await;
        assert_eq!(get(1, "again").await, "first");
        assert_eq!(get(2, "second").await, "second");
        drop(first);
        assert_eq!(get(1, "later").await, "later");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn slow_readers_hold_only_a_few_large_answers() {
        let rendered = Rendered::default();
        let get = async |id, length| {
            rendered.get((id, true, None, String::new()), || Ok::<_, Infallible>(vec![b'x'; length])).await
        };
        let mut reading = Vec::new();
        for id in 0..LARGE_MAX as u64 {
            reading.push(get(id, LARGE + 1).await.unwrap());
        }
        assert!(get(10, LARGE + 1).await.unwrap_err().contains("limit=100"));
        assert!(get(11, LARGE).await.is_ok());
        reading.pop();
        assert!(get(12, LARGE + 1).await.is_ok());
    }
}
