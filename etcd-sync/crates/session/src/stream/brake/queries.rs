//! The brake's reads of the standby, and the handling of their results.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, prefix_end, successor};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::foreign;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;

use super::Brake;
use super::rules::first_unapplied_revision;
use crate::brake::{Contents, Query, QueryPurpose, crd_objects_directory, directory_of};
use crate::context::Context;
use crate::losses::LossPolicy;
use crate::output::{Output, ReadFor};
use crate::shared::Shared;
use crate::{Ended, ReadFailure};

/// Maximum number of reads in flight.
const QUERIES_MAX: usize = 8;

const PAGE_KEYS: i64 = 1_000;

/// A Namespace or CRD that is being deleted.
#[derive(Debug)]
pub(super) struct Container {
    pub(super) key: Bytes,
    /// Identifies the contents: the Namespace's key, or the directory of the CRD's objects.
    pub(super) contents_id: Bytes,
    revision: PrimaryRevision,
    is_mark: bool,
    progress: Progress,
}

#[derive(Debug)]
enum Progress {
    New,
    /// Waiting for the standby's copy of the container, or for the list of resources.
    Preparing,
    /// The number of outstanding reads, and the contents so far.
    Counting(usize, Contents),
}

impl Container {
    pub(super) fn new(key: &Bytes, contents_id: Bytes, revision: PrimaryRevision, is_mark: bool) -> Self {
        Container { key: Bytes::copy_from_slice(key), contents_id, revision, is_mark, progress: Progress::New }
    }
}

impl Brake {
    /// Starts counting the contents of the first queued container.
    pub(super) fn count_next_container(&mut self, scope: &Scope, waiting: &Waiting) {
        let Some(container) = self.containers.front_mut().filter(|one| matches!(one.progress, Progress::New)) else {
            return;
        };
        container.progress = Progress::Preparing;
        // Include the waiting objects, because their resource may have no live key on the standby.
        for range in scope.ranges() {
            waiting.within(range).for_each(|(key, _)| self.counted.record_resource(scope, key));
        }
        if container.is_mark {
            let request = ReadRange::single(container.key.clone(), false, 0);
            self.queries.push_back(Query { purpose: QueryPurpose::Container, request });
        } else {
            self.read_contents(scope);
        }
    }

    /// Queues reads for the contents of the first container. Lists the resources first if they are unknown.
    fn read_contents(&mut self, scope: &Scope) {
        let Some(container) = self.containers.front_mut() else { return };
        let ranges: Vec<KeyRange> = if crd_objects_directory(scope, &container.key).is_some() {
            vec![KeyRange::prefix(&container.contents_id)]
        } else {
            if !self.counted.resources_known {
                // A Namespace implies at least one Kubernetes prefix.
                if let Some(prefix) = scope.kubernetes_prefixes().next() {
                    self.read_resources(KeyRange::prefix(prefix.as_bytes()), 1);
                }
                return;
            }
            let name =
                directory_of(scope, &container.key).map_or(&b""[..], |directory| &container.key[directory.len()..]);
            let contents_prefix = |directory: &Bytes| [directory, name, b"/"].concat();
            // Filtered resources, such as pods, do not count.
            let is_synchronized = |folder: &Vec<u8>| scope.in_scope(&[folder, &b"any"[..]].concat());
            let folders = self.counted.resources.iter().map(contents_prefix).filter(is_synchronized);
            folders.map(|folder| KeyRange::prefix(&folder)).collect()
        };
        let contents = Contents { container: container.contents_id.clone(), ..Contents::default() };
        container.progress = Progress::Counting(ranges.len(), contents);
        self.queries.extend(ranges.into_iter().map(|range| keys(QueryPurpose::Contents, range)));
    }

    fn read_resources(&mut self, range: KeyRange, limit: i64) {
        let request = ReadRange { range, limit, keys_only: true, revision: 0 };
        self.queries.push_back(Query { purpose: QueryPurpose::Resources, request });
    }

    pub(super) fn read_remaining(&mut self, directory: Bytes) {
        self.searched.insert(directory.clone());
        let range = KeyRange::prefix(&directory);
        self.queries.push_back(keys(QueryPurpose::Rest(directory), range));
    }

    pub(super) fn read_size(&mut self, scope: &Scope) {
        if self.size.pending_reads > 0 {
            return;
        }
        self.size.keys = 0;
        for range in scope.ranges() {
            self.size.pending_reads += 1;
            let request = ReadRange { range: range.clone(), limit: 1, keys_only: true, revision: 0 };
            self.queries.push_back(Query { purpose: QueryPurpose::Size, request });
        }
    }

    pub(super) fn send_queries(&mut self, ctx: &Context, out: &mut Output) {
        while self.in_flight < QUERIES_MAX
            && let Some(query) = self.queries.pop_front()
        {
            self.in_flight += 1;
            out.read(ctx, Side::Standby, query.request.clone(), ReadFor::Brake(query));
        }
    }

    pub(crate) fn on_read(
        &mut self,
        shared: &mut Shared,
        query: Query,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        self.in_flight -= 1;
        let Query { purpose, request } = query;
        let policy = &shared.loss_policy();
        match (result, purpose) {
            (Ok(page), QueryPurpose::Container) => self.on_container(&shared.ctx, page.kvs.first()),
            (Ok(page), QueryPurpose::Resources) => self.on_resources(&shared.ctx.scope, &request.range, &page),
            (Ok(page), QueryPurpose::Contents) => self.on_contents(policy, request.range, &page)?,
            (Ok(page), QueryPurpose::Rest(directory)) => self.on_remaining(policy, directory, request.range, &page)?,
            (Ok(page), QueryPurpose::Size) => self.on_size(policy, page.count),
            // A container that is too large to read counts as not marked yet.
            (Err(_), QueryPurpose::Container) => self.on_container(&shared.ctx, None),
            (Err(_), purpose) => {
                let request = ReadRange { limit: (request.limit / 4).max(1), ..request };
                self.queries.push_back(Query { purpose, request });
            }
        }
        self.check_limits(shared)
    }

    fn on_container(&mut self, ctx: &Context, found: Option<&KeyValue>) {
        let header = found.and_then(|kv| foreign::header(&ctx.config.keyring, &kv.key, &kv.value));
        if header.is_some_and(|header| header.deleting) {
            // The standby's copy is already marked, so this update is not a new deletion.
            if let Some(container) = self.containers.pop_front() {
                self.counted.window.forget(&container.key, &ctx.scope);
            }
        } else {
            self.read_contents(&ctx.scope);
        }
    }

    /// Records the next resource, and continues the listing after its directory.
    fn on_resources(&mut self, scope: &Scope, range: &KeyRange, page: &Page) {
        page.kvs.iter().for_each(|kv| self.counted.record_resource(scope, &kv.key));
        if let Some(last) = page.kvs.last() {
            match directory_of(scope, &last.key) {
                Some(directory) => self.read_resources(range.from(prefix_end(directory)), 1),
                // Other etcd clients may store many keys outside resource directories.
                None => self.read_resources(range.from(successor(&last.key)), PAGE_KEYS),
            }
            return;
        }
        let prefixes = scope.kubernetes_prefixes().map(|prefix| KeyRange::prefix(prefix.as_bytes()));
        match prefixes.skip_while(|prefix| prefix.end != range.end).nth(1) {
            Some(range) => self.read_resources(range, 1),
            None => {
                self.counted.resources_known = true;
                self.read_contents(scope);
            }
        }
    }

    /// Counts a page of the first container's contents.
    fn on_contents(&mut self, policy: &LossPolicy<'_>, range: KeyRange, page: &Page) -> Result<(), Ended> {
        // If two queued containers overlap, the first counts the shared objects.
        let waits = |container: &[u8]| self.containers.iter().any(|one| one.contents_id == container);
        let covered =
            KeyRange { end: page.rest(range.clone()).map_or(range.end.clone(), |rest| rest.start), ..range.clone() };
        let keys_here =
            page.kvs.iter().map(|kv| &kv.key).chain(policy.standby.waiting.within(&covered).map(|(key, _)| key));
        let surviving_keys: BTreeSet<&Bytes> = keys_here.filter(|key| self.is_survivor(policy, key, waits)).collect();
        let Some(Container { key, contents_id, revision, progress: Progress::Counting(due, mut contents), is_mark }) =
            self.containers.pop_front()
        else {
            debug_assert!(false, "a container waits for its answers");
            return Ok(());
        };
        for key in surviving_keys {
            if !self.use_approval(policy, key, revision) {
                contents.add(&policy.ctx.scope, key);
            }
        }
        let due = match page.rest(range) {
            Some(range) => {
                self.queries.push_back(keys(QueryPurpose::Contents, range));
                due
            }
            None => due - 1,
        };
        if due > 0 {
            let progress = Progress::Counting(due, contents);
            self.containers.push_front(Container { key, contents_id, revision, is_mark, progress });
            return Ok(());
        }
        let is_crd = key != contents_id;
        let objects = contents.losses.count();
        self.counted.window.record_deleted_contents(contents, revision, policy.ctx.now.ms);
        if is_crd && objects > 0 && policy.ctx.config.brake.crd {
            return Err(self.stop_for_crd(policy, &key, objects));
        }
        Ok(())
    }

    /// Searches a page of a resource for an object that is not being deleted.
    fn on_remaining(
        &mut self,
        policy: &LossPolicy<'_>,
        directory: Bytes,
        range: KeyRange,
        page: &Page,
    ) -> Result<(), Ended> {
        // Remember the last remaining object, because a mass deletion in key order would soon remove the first.
        if let Some(kv) = page.kvs.iter().rev().find(|kv| self.is_survivor(policy, &kv.key, |_| false)) {
            self.searched.remove(&directory);
            self.survivors.insert(directory, Bytes::copy_from_slice(&kv.key));
            return Ok(());
        }
        if let Some(range) = page.rest(range) {
            self.queries.push_back(keys(QueryPurpose::Rest(directory), range));
            return Ok(());
        }
        self.searched.remove(&directory);
        self.check_emptied_resource(policy, &directory)
    }

    fn on_size(&mut self, policy: &LossPolicy<'_>, count: i64) {
        self.size.keys += u64::try_from(count).unwrap_or(0);
        self.size.pending_reads -= 1;
        if self.size.pending_reads == 0 {
            // Add the applied deletions to get the size at the start of the window.
            self.size.keys += self.counted.window.applied_deletions(first_unapplied_revision(policy.standby));
            self.size.at_ms = Some(policy.ctx.now.ms);
        }
    }

    /// Whether a key of the standby is synchronized, older than the window, and not being deleted. Deletions of
    /// containers that match `except` are ignored.
    pub(super) fn is_survivor(&self, policy: &LossPolicy<'_>, key: &Bytes, except: impl Fn(&[u8]) -> bool) -> bool {
        policy.ctx.scope.in_scope(key)
            && !policy.standby.ledger.contains(key)
            && self.counted.window.is_untracked(key)
            && !self.counted.is_terminating(&policy.ctx.scope, key, except)
    }
}

fn keys(purpose: QueryPurpose, range: KeyRange) -> Query {
    Query { purpose, request: ReadRange { range, limit: PAGE_KEYS, keys_only: true, revision: 0 } }
}
