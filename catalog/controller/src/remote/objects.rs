//! Lists and watches the objects of one resource.

use std::time::Duration;

use common_runtime::retry::jitter;
use etcd_sync_catalog_core::pace::IdleLatency;
use kube::api::{ListParams, WatchParams};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::{Instant, sleep, sleep_until};

use super::error::Error;
use super::response::Pieces;
use super::split::{Layout, Piece};
use super::{JSON, REQUEST_TIMEOUT, Remote};

/// The mean time after which the server ends a watch request. A connection that is silent for much longer is dead.
const WATCH_DURATION: Duration = Duration::from_secs(120);
const WATCH_GRACE: Duration = Duration::from_secs(15);
/// The shortest time between the requests of one watch.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The size limit of a resource version or a continue token.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// The delay of a page's header that counts as noise.
const LATENCY_TOLERANCE: Duration = Duration::from_millis(50);
/// The pause after the status 429, which is the one that API servers usually ask for.
const OVERLOAD_PAUSE: Duration = Duration::from_secs(1);
/// The number of times that a refused page is requested again. Failing would start the list again, which costs the server more.
const OVERLOAD_RETRIES: u32 = 5;

/// A consistent list, read in pages.
pub struct List<'a> {
    remote: &'a Remote,
    path: &'a str,
    params: ListParams,
    page: Option<Pieces<'a>>,
    /// Each list has its own estimate, because only the pages of one resource are comparable.
    idle: IdleLatency,
    is_done: bool,
    version: String,
}

/// A watch that resumes when the server ends it. After an error, only a new list is reliable, because the cluster may have been
/// restored in the meantime.
pub struct Watch<'a> {
    remote: &'a Remote,
    path: &'a str,
    version: String,
    stream: Option<Pieces<'a>>,
    next_request: Instant,
}

/// A change, with the JSON of its object.
pub enum Event {
    Put(Vec<u8>),
    Delete(Vec<u8>),
}

#[derive(Deserialize)]
struct ListEnvelope {
    metadata: Metadata,
    /// The field is required, so that another kind of document is not taken for an empty list.
    #[serde(rename = "items")]
    _items: IgnoredAny,
}

#[derive(Deserialize)]
struct WatchEnvelope {
    r#type: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Header {
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    resource_version: String,
    r#continue: Option<String>,
}

#[derive(Deserialize)]
struct Status {
    code: u16,
}

impl<'a> List<'a> {
    pub fn new(remote: &'a Remote, path: &'a str, page_size: u32) -> List<'a> {
        let params = ListParams::default().limit(page_size);
        let idle = IdleLatency::new(LATENCY_TOLERANCE);
        List { remote, path, params, page: None, idle, is_done: false, version: String::new() }
    }

    /// The JSON of the next object; `None` after the last one.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        while !self.is_done {
            let page = match &mut self.page {
                Some(page) => page,
                None => {
                    let page = self.open_page().await?;
                    self.page.insert(page)
                }
            };
            let metadata = match page.next(0).await?.ok_or_else(Error::malformed)? {
                Piece::Object(object) => return Ok(Some(object)),
                Piece::Envelope(envelope) => parse::<ListEnvelope>(&envelope)?.metadata,
            };
            // Reading to the end lets the next request reuse the connection.
            if page.next(0).await?.is_some() {
                return Err(Error::malformed());
            }
            self.page = None;
            self.version = token(metadata.resource_version)?;
            self.params.continue_token = metadata.r#continue.filter(|text| !text.is_empty()).map(token).transpose()?;
            self.is_done = self.params.continue_token.is_none();
        }
        Ok(None)
    }

    /// Requests the next page, and adapts the cluster's pace to the response.
    async fn open_page(&mut self) -> Result<Pieces<'a>, Error> {
        let request = kube::core::Request::new(self.path).list(&self.params).map_err(|_| Error::malformed())?;
        let remote = self.remote;
        let target = request.uri().to_string();
        let mut retries = 0;
        loop {
            remote.throttle_request().await;
            let started_at = Instant::now();
            match remote.open_now(&target, JSON, REQUEST_TIMEOUT).await {
                Ok(response) => {
                    let mut pace = remote.quota.pace();
                    let is_slow = self.idle.is_slow(started_at.elapsed());
                    // A first page cannot be compared with any other, so it only ends a back-off after an overload.
                    if self.params.continue_token.is_some() || pace.speed() < 1.0 {
                        pace.record_response(is_slow);
                    }
                    return Ok(response.at_speed(pace.speed()).split(Layout::List));
                }
                Err(Error::Status(429)) if retries < OVERLOAD_RETRIES => remote.quota.pace().record_overload(),
                Err(error) => return Err(error),
            }
            retries += 1;
            sleep(jitter(OVERLOAD_PAUSE * retries)).await;
        }
    }

    /// The resource version of a finished list, if it is a number.
    pub fn revision(&self) -> Option<i64> {
        self.version.parse().ok()
    }

    /// Continues a finished list with the changes after it.
    pub fn watch(self) -> Watch<'a> {
        Watch {
            remote: self.remote,
            path: self.path,
            version: self.version,
            stream: None,
            next_request: Instant::now(),
        }
    }
}

impl Watch<'_> {
    /// Waits for the next change. The status 410 means that the server no longer has the changes since the last one.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => {
                    sleep_until(self.next_request).await;
                    self.next_request = Instant::now() + WATCH_INTERVAL;
                    let duration = jitter(WATCH_DURATION);
                    let params = WatchParams::default().timeout(duration.as_secs() as u32);
                    let request = kube::core::Request::new(self.path).watch(&params, &self.version);
                    let target = request.map_err(|_| Error::malformed())?.uri().to_string();
                    self.stream
                        .insert(self.remote.open(&target, JSON, duration + WATCH_GRACE).await?.split(Layout::Watch))
                }
            };
            let object = match stream.next(0).await? {
                Some(Piece::Object(object)) => object,
                Some(Piece::Envelope(_)) => return Err(Error::malformed()),
                None => {
                    self.stream = None;
                    continue;
                }
            };
            let Some(Piece::Envelope(envelope)) = stream.next(object.len()).await? else {
                return Err(Error::malformed());
            };
            let kind = parse::<WatchEnvelope>(&envelope)?.r#type;
            if kind == "ERROR" {
                return Err(Error::Status(parse::<Status>(&object)?.code));
            }
            // An object without readable metadata still becomes a flagged row. It does not advance the resource
            // version, so a resumed watch may repeat its event.
            let version = parse::<Header>(&object).unwrap_or_default().metadata.resource_version;
            if !version.is_empty() {
                self.version = token(version)?;
            }
            match kind.as_str() {
                "ADDED" | "MODIFIED" => return Ok(Event::Put(object)),
                "DELETED" => return Ok(Event::Delete(object)),
                "BOOKMARK" => {}
                _ => return Err(Error::malformed()),
            }
        }
    }
}

fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(json).map_err(|_| Error::malformed())
}

fn token(text: String) -> Result<String, Error> {
    if text.len() <= TOKEN_BYTES_MAX { Ok(text) } else { Err(Error::malformed()) }
}
