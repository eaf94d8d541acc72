//! Adds, changes and removes whole resources of a cluster.

use etcd_sync_catalog_core::kind::{GroupResource, Kind, PrinterColumn};
use etcd_sync_catalog_core::row::Change;
use etcd_sync_catalog_core::table::custom::add_columns;

use super::{Pending, ROWS_PER_READ, Writer, row_format_key};
use crate::feed::stop::Stop;
use crate::feed::target::{Target, key_range};

impl Writer<'_> {
    /// The discovery data of the stored resources.
    pub async fn kinds(&self) -> Vec<Kind> {
        self.pending.lock().await.stored_kinds.values().cloned().collect()
    }

    /// The version of each stored resource's main rows.
    pub async fn main_versions(&self) -> Vec<(GroupResource, String)> {
        let pending = self.pending.lock().await;
        let version = |resource: &GroupResource| Some(pending.row_formats.get(&resource.to_string())?.version.clone());
        pending.stored_kinds.keys().filter_map(|resource| Some((resource.clone(), version(resource)?))).collect()
    }

    /// Stores the discovery data of resources with new targets, and deletes their copies in other versions.
    pub async fn store_discovery_data(&self, resources: &[&Vec<Target>]) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        for targets in resources {
            let main = &targets[0];
            let resource = &targets[0].kind.resource;
            let is_read = |version: &String| targets.iter().any(|target| target.additional_version() == Some(version));
            pending.change_kind(resource, |kind| {
                let old = std::mem::replace(kind, main.kind.clone());
                kind.copies = old.copies.into_iter().filter(is_read).collect();
                if kind.columns.is_empty() {
                    kind.columns = old.columns;
                }
            });
            for version in pending.copies(resource).into_iter().filter(|version| !is_read(version)) {
                self.forget_copies(pending, resource, &version).await?;
            }
            for target in *targets {
                pending.row_formats.entry(row_format_key(target)).or_insert_with(|| self.row_format(target));
            }
        }
        self.commit(pending).await
    }

    /// Deletes the copies of redacted resources in additional API versions, because a redacted field can have another
    /// path in those versions.
    pub(super) async fn delete_redacted_copies(&self) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        let decoder_fingerprints = self.shared.decoder.fingerprints();
        let redacted =
            pending.stored_kinds.keys().filter(|resource| decoder_fingerprints.contains_key(&resource.to_string()));
        for resource in Vec::from_iter(redacted.cloned()) {
            for version in pending.copies(&resource) {
                pending.change_kind(&resource, |kind| {
                    kind.copies.retain(|own| *own != version);
                    kind.versions.retain(|own| *own != version);
                });
                self.forget_copies(pending, &resource, &version).await?;
            }
        }
        Ok(())
    }

    async fn forget_copies(&self, pending: &mut Pending, resource: &GroupResource, version: &str) -> Result<(), Stop> {
        self.commit(pending).await?;
        let (from, until) = key_range(resource, Some(version));
        self.shared.store.forget_copies(self.name, resource, (&from, &until)).await?;
        pending.row_formats.remove(&format!("{resource}@{version}"));
        Ok(())
    }

    /// Stores the printer columns of a target.
    pub async fn set_columns(&self, target: &Target, columns: Vec<PrinterColumn>) {
        let change = |kind: &mut Kind| add_columns(&mut kind.columns, &target.version, columns);
        self.pending.lock().await.change_kind(&target.kind.resource, change);
        self.has_changes.notify_one();
    }

    /// Deletes the rows, the history and the discovery data of a resource.
    pub async fn forget(&self, resource: &GroupResource) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        self.flush(pending).await?;
        self.shared.store.forget_resource(self.name, resource).await?;
        let name = resource.to_string();
        pending.row_formats.retain(|own, _| own.split('@').next() != Some(&name));
        pending.stored_kinds.remove(resource);
        pending.usage = self.shared.store.usage(self.name).await?;
        Ok(())
    }

    /// Records all objects of a resource as deleted at the feed's position.
    pub async fn remove_objects(&self, resource: &GroupResource) -> Result<(), Stop> {
        let pending = &mut *self.pending.lock().await;
        let copies = pending.copies(resource);
        for copy in copies.iter().map(|version| Some(version.as_str())).chain([None]) {
            let (mut after, until) = key_range(resource, copy);
            while after < until {
                self.commit(pending).await?;
                let mut snapshot = self.shared.store.snapshot(self.name).await?;
                let rows = snapshot.rows_after(&after, ROWS_PER_READ).await?;
                snapshot.finish().await;
                after = rows.last().map_or(&until, |last| &last.row.key).clone();
                for row in rows.into_iter().map(|stored| stored.row).filter(|row| row.key < until) {
                    // Use at least the row's revision, because a generated revision can exceed the feed's position.
                    let revision = row.revision.max(pending.feed.position.revision);
                    pending.changes.push(Change::Delete { key: row.key, revision });
                }
            }
        }
        self.commit(pending).await
    }
}

impl Pending {
    /// Changes the discovery data of a resource, and adds it to the next commit if it differs.
    pub(super) fn change_kind(&mut self, resource: &GroupResource, change: impl FnOnce(&mut Kind)) {
        let kind = self.stored_kinds.entry(resource.clone()).or_default();
        let before = kind.clone();
        change(kind);
        if *kind != before {
            self.kinds.push(kind.clone());
        }
    }

    /// The versions in which a resource can have copies, including unfinished ones.
    fn copies(&self, resource: &GroupResource) -> Vec<String> {
        let prefix = format!("{resource}@");
        self.row_formats.keys().filter_map(|name| name.strip_prefix(&prefix)).map(str::to_owned).collect()
    }
}
