//! Performs the sequencer's steps.

use bytes::Bytes;
use common_etcd_core::kv::{Event, KeyValue, Revision};
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::feed::FillProgress;
use etcd_sync_catalog_core::fill::{Step, row_key};
use etcd_sync_catalog_core::row::Position;
use etcd_sync_catalog_store::Error;
use etcd_sync_core::link::band::BandMark;
use tracing::info;

use crate::connect::{identity_keys, update_identity};
use crate::link;
use crate::rows::RowBuilder;
use crate::site::ClusterFeedConfig;
use crate::writer::Writer;

/// Applies sequencer steps to the writer. The feed state matches the batched changes at every `await`.
pub(super) struct StepWriter<'a> {
    site: &'a ClusterFeedConfig,
    pub writer: &'a mut Writer,
    pub rows: &'a mut RowBuilder,
    /// The position at the start of the session, and so of its fill.
    began: Position,
    /// The link's record was read at this revision, so older changes of it are skipped.
    link_revision: Revision,
    identity_keys: Vec<Vec<u8>>,
}

impl<'a> StepWriter<'a> {
    pub fn new(
        site: &'a ClusterFeedConfig,
        writer: &'a mut Writer,
        rows: &'a mut RowBuilder,
        link_revision: Revision,
    ) -> Self {
        let began = writer.feed.position;
        StepWriter { site, writer, rows, began, link_revision, identity_keys: identity_keys(site) }
    }

    pub async fn write(&mut self, step: Step, progress: Option<FillProgress>) -> Result<(), Error> {
        match step {
            Step::Changes { events, revision } => self.write_changes(&events, revision).await?,
            Step::Page(kvs) => {
                self.write_page(kvs).await?;
                self.writer.feed.fill = progress.or(self.writer.feed.fill);
            }
            Step::Sweep { from, until } => self.writer.sweep(&from, until.as_deref(), self.began).await?,
            Step::Filled => {
                self.writer.finish_fill(self.site).await?;
                info!(cluster = self.site.name, revision = self.writer.feed.position.revision, "read all objects");
            }
        }
        self.writer.commit_soon();
        Ok(())
    }

    async fn write_changes(&mut self, events: &[Event], revision: Revision) -> Result<(), Error> {
        self.rows.decryption.prepare(common_kms::values(events)).await;
        // A batch never ends inside a revision, so that the rows are exact at every position.
        for changes in events.chunk_by(|a, b| a.revision() == b.revision()) {
            changes.iter().for_each(|event| self.add_change(event));
            self.writer.feed.position.revision = changes[0].revision();
            if self.writer.is_full() {
                self.writer.start_commit().await?;
            }
        }
        self.writer.feed.position.revision = revision;
        Ok(())
    }

    async fn write_page(&mut self, mut kvs: Vec<KeyValue>) -> Result<(), Error> {
        self.rows.decryption.prepare(kvs.iter()).await;
        for kv in &mut kvs {
            kv.value = self.add_row(kv);
            if self.writer.is_full() {
                self.writer.start_commit().await?;
            }
        }
        self.writer.tracker.on_page(&kvs);
        Ok(())
    }

    fn add_change(&mut self, event: &Event) {
        self.update_record(event);
        match event {
            Event::Put(kv) => {
                let value = self.add_row(kv);
                self.writer.tracker.on_put(&KeyValue { key: kv.key.clone(), value, ..*kv }, now_ms());
            }
            Event::Delete { key, revision } => {
                if self.site.layout.parse_key(key).is_some() {
                    self.writer.delete(row_key(key).into_owned(), *revision);
                }
                self.writer.tracker.on_delete(key, *revision);
            }
        }
    }

    /// Adds a value's row to the batch, if it has one. Returns the value to hash for restore detection, or empty bytes
    /// if it is redacted or not stored.
    fn add_row(&mut self, kv: &KeyValue) -> Bytes {
        let Some(decoded) = self.rows.build(self.site, kv) else { return Bytes::new() };
        let row = &decoded.row.row;
        let is_withheld = row.flag.is_some() || self.site.redaction.contains_key(&row.resource.to_string());
        let kinds = self.rows.new_kinds(self.site, &decoded);
        self.writer.put(decoded, kinds);
        if is_withheld { Bytes::new() } else { kv.value.clone() }
    }

    /// Applies a watch event to the feed's copies of the link record, the revision band marker and the cluster
    /// identity.
    fn update_record(&mut self, event: &Event) {
        let keys = &self.site.keys;
        let key = event.key();
        let Writer { feed, resume, .. } = &mut *self.writer;
        if event.revision() <= self.link_revision {
            return;
        }
        if let Some(record) = feed.link.as_mut().filter(|_| link::is_copied(keys, key)) {
            link::update(record, keys, key, event.value());
        }
        let Event::Put(kv) = event else { return };
        if *key == keys.revision_bump_marker {
            resume.band = BandMark::decode(&kv.value).ok();
        }
        if let Some(identity) = resume.identity.as_mut().filter(|_| self.identity_keys.iter().any(|id| id == key)) {
            update_identity(identity, kv, self.rows);
        }
    }
}
