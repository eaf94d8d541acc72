//! The range streams of one session.

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::pager::StreamId;
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_session::RequestId;

use crate::model::Model;

#[derive(Default)]
pub struct Streams {
    requests: Vec<(RequestId, StreamId)>,
    pinned: Vec<(StreamId, Revision)>,
}

impl Streams {
    pub fn on_request(&mut self, id: RequestId, stream: Option<StreamId>) {
        self.requests.extend(stream.map(|stream| (id, stream)));
    }

    /// The next chunk, if the request belongs to a stream. A stream keeps its revision until that is compacted.
    pub fn chunk(&mut self, id: RequestId, request: &ReadRange, model: &Model) -> Option<Page> {
        let (_, stream) = self.requests.extract_if(.., |(request, _)| *request == id).next()?;
        let pinned = self.pinned.extract_if(.., |(open, _)| *open == stream).next().map(|(_, revision)| revision);
        let revision = pinned.filter(|revision| *revision >= model.compacted).unwrap_or(model.revision);
        self.pinned.push((stream, revision));
        let page = model.read(&ReadRange { revision, limit: 1 + request.limit / 5, ..request.clone() })?;
        Some(Page { revision, count: Page::UNCOUNTED, ..page })
    }
}
