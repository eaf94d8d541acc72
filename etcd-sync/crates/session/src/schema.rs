//! The kinds that the primary's CRDs define, and the kinds that are paused because of a version skew
//! ([`etcd_sync_core::link::paused`]).

use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::paused::{Pause, Skew};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::content::{self, Kinds};

use super::context::Context;
use super::output::{Output, ReadFor};
use super::{Note, ReadFailure};

/// CRDs per read. A CRD can be large.
pub(super) const CRDS_PER_READ: i64 = 20;

/// Known and paused kinds.
#[derive(Debug)]
pub(super) struct Schema {
    pub(super) kinds: Kinds,
    /// True once all CRDs of the primary were read.
    pub(super) kinds_known: bool,
    pub(super) skew: Skew,
}

impl Schema {
    /// Reads the primary's CRDs, unless an earlier session did.
    pub(super) fn read_kinds(&mut self, ctx: &Context, out: &mut Output) {
        if !self.kinds_known {
            self.read_next_kinds(ctx, out, ctx.scope.ranges_below(content::CRDS));
        }
    }

    /// Handles a page of CRDs. If the read failed, the keys of owners are guessed, as for kinds without a CRD.
    pub(super) fn on_kinds(
        &mut self,
        ctx: &Context,
        out: &mut Output,
        mut ranges: Vec<KeyRange>,
        result: Result<Page, ReadFailure>,
    ) {
        if result == Err(ReadFailure::TimedOut) {
            return self.read_next_kinds(ctx, out, ranges);
        }
        let range = ranges.pop();
        if let (Some(range), Ok(page)) = (range, result) {
            page.kvs.iter().for_each(|kv| self.learn_kind(ctx, kv));
            ranges.extend(page.rest(range));
        }
        self.read_next_kinds(ctx, out, ranges);
    }

    fn read_next_kinds(&mut self, ctx: &Context, out: &mut Output, ranges: Vec<KeyRange>) {
        match ranges.last().cloned() {
            Some(range) => {
                let request = ReadRange { range, limit: CRDS_PER_READ, keys_only: false, revision: 0 };
                out.read(ctx, Side::Primary, request, ReadFor::Kinds(ranges));
            }
            None => self.kinds_known = true,
        }
    }

    /// Records the kind that `kv` defines, if it is a CRD.
    pub(super) fn learn_kind(&mut self, ctx: &Context, kv: &KeyValue) {
        let is_crd = content::crd_name(&ctx.scope, &kv.key).is_some();
        if let (true, Ok(plain)) = (is_crd, ctx.config.keyring.decrypt(&kv.key, &kv.value)) {
            self.kinds.learn(&plain);
        }
    }

    /// Pauses a resource for the rest of the session.
    pub(super) fn pause_kind(&mut self, out: &mut Output, resource: &str, pause: Pause) {
        let reason_text = pause.line(resource);
        let pause = match self.skew.paused.0.get(resource) {
            Some(before @ Pause::Unreadable { .. }) => before.clone(),
            Some(before) => pause.merged_with(before),
            None => pause,
        };
        if self.skew.paused.0.insert(resource.to_owned(), pause).is_none() {
            out.note(Note::KindPaused { reason: reason_text });
        }
    }
}
