//! The selected values of any source, for `rewind show` and `rewind diff`.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_kms::Encryption;
use common_text::count;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::scope::Scope;
use etcd_sync_snapshot::file::Index;
use etcd_sync_undo_log::Blob;

use super::flags::{SourceArgs, ViewArgs, ViewOutput};
use super::from_log::{self, Needs};
use super::plan::view::{Credentials, Viewer};
use super::snapshot::OpenSnapshot;
use crate::output::text::labelled;
use crate::output::{refuse, remark};
use crate::write_back::Selection;
use crate::write_back::destination::Target;
use crate::write_back::from_saved::OlderValues;
use crate::write_back::read::{ObjectReader, load_object};
use crate::write_back::source::{Offer, SnapshotFacts};

/// The limit on the stored size of the values in a JSON document, which is built in memory.
const JSON_BYTES_MAX: usize = 128 << 20;

#[derive(Debug, thiserror::Error)]
enum EarlierValueRefusal {
    #[error("no selected key has an earlier value in this source. Check the selection with `etcd-sync rewind list`")]
    NoMatch,
    #[error("the selected values exceed the limit of {} MiB for JSON. Select fewer, or omit -o json", JSON_BYTES_MAX >> 20)]
    TooLarge,
}

pub(super) struct EarlierValues {
    pub scope: Arc<Scope>,
    pub selection: Selection,
    pub encryption: Encryption,
    pub notes: Vec<String>,
    /// The source lacks the values of some selected keys.
    pub is_incomplete: bool,
    values: Values,
}

enum Values {
    /// A snapshot can be larger than the memory, so its values are read one by one.
    Snapshot(Box<OpenSnapshot>, Index),
    Offered(BTreeMap<Bytes, Blob>),
}

impl EarlierValues {
    /// Reads the source, and prints its notes on stderr. Only a file can be read without a `target`.
    pub(super) async fn read(config: &Config, target: Option<&Target>, options: &ViewArgs) -> Result<EarlierValues> {
        let values = Box::pin(EarlierValues::read_source(config, target, &options.source)).await?;
        values.notes.iter().for_each(|note| remark(&labelled("NOTE: ", note)));
        let bytes: usize = match &values.values {
            Values::Snapshot(_, index) => index.values().map(|location| location.bytes).sum(),
            Values::Offered(offered) => offered.values().map(Blob::size).sum(),
        };
        if values.keys().is_empty() {
            return refuse(EarlierValueRefusal::NoMatch);
        }
        if options.output == ViewOutput::Json && bytes > JSON_BYTES_MAX {
            return refuse(EarlierValueRefusal::TooLarge);
        }
        Ok(values)
    }

    /// The selected keys, sorted.
    pub(super) fn keys(&self) -> Vec<&Bytes> {
        match &self.values {
            Values::Snapshot(_, index) => index.keys().collect(),
            Values::Offered(offered) => offered.keys().collect(),
        }
    }

    /// The value of one of the [`Self::keys`], with its data key unwrapped.
    pub(super) async fn get(&self, key: &Bytes) -> Result<KeyValue> {
        match &self.values {
            // The snapshot may have other keys than the viewer.
            Values::Snapshot(snapshot, index) => {
                let kv = snapshot.read(index[key]).await?;
                Ok(snapshot.decrypt(&kv).unwrap_or(kv))
            }
            Values::Offered(offered) => Ok(load_object(&self.encryption, key, &offered[key]).await?),
        }
    }

    pub(super) fn snapshot(&self) -> Option<&SnapshotFacts> {
        if let Values::Snapshot(snapshot, _) = &self.values { Some(&snapshot.facts) } else { None }
    }

    pub(super) fn viewer(&self, options: &ViewArgs) -> Viewer<'_> {
        let credentials = if options.show_values { Credentials::Shown } else { Credentials::Hidden };
        Viewer { scope: &self.scope, keyring: &self.encryption.keyring, credentials }
    }

    async fn read_source(config: &Config, target: Option<&Target>, source: &SourceArgs) -> Result<EarlierValues> {
        let encryption = config.encryption()?;
        let mut selection = Selection::from(&source.selection);
        if let Some(mut snapshot) = OpenSnapshot::of_source(config, &encryption, source).await? {
            snapshot.ensure_one_cluster()?;
            if let Some(target) = target {
                snapshot.identify(target, &encryption).await?;
            }
            let index = snapshot.selected()?;
            return Ok(EarlierValues {
                scope: Arc::clone(&snapshot.scope),
                selection: snapshot.selection.clone(),
                encryption,
                notes: snapshot.facts.notes(),
                is_incomplete: false,
                values: Values::Snapshot(Box::new(snapshot), index),
            });
        }
        let scope = Arc::clone(&config.scope);
        let offer = read_offer(config, target, source, Selection::possible_keys).await?;
        if let Some(target) = target {
            let reader = ObjectReader { etcd: &target.pair.primary, scope: &scope, encryption: &encryption };
            reader.resolve_kinds(&mut selection, offer.values()).await.context("the primary cannot be read")?;
        }
        let Offer { mut candidates, mut notes, is_incomplete, paused, .. } = offer;
        candidates.retain(|one| selection.matches(&scope, &one.key));
        let unknown = candidates.iter().filter(|one| one.earlier.is_none()).count() as u64;
        notes.extend((unknown > 0).then(|| format!("The earlier value is not known for {}.", count(unknown, "key"))));
        notes.extend(
            paused
                .resources()
                .iter()
                .map(|kind| format!("Changes of {kind} are missing, because that kind is paused.")),
        );
        let is_incomplete = is_incomplete || unknown > 0 || paused.lacks_objects();
        let values = Values::Offered(candidates.into_iter().filter_map(|one| Some((one.key, one.earlier?))).collect());
        Ok(EarlierValues { scope, selection, encryption, notes, is_incomplete, values })
    }
}

/// Reads the undo log or saved values.
pub(super) async fn read_offer(
    config: &Config,
    target: Option<&Target>,
    source: &SourceArgs,
    needs: Needs,
) -> Result<Offer> {
    ensure!(
        source.from.is_none() || source.to.is_none(),
        "--to works with the undo log or with a snapshot, but not with saved values. Omit --to or --from"
    );
    let selection = Selection::from(&source.selection);
    let live = || target.context("this source needs the clusters");
    let mut offer = match (source.file(), &source.from) {
        (Some(path), _) => {
            Offer::from_file(path).context("--from needs saved values, or a regular file with an etcd snapshot")?
        }
        (None, Some(_)) => Offer::from_etcd(live()?, OlderValues::Offered).await?,
        (None, None) => from_log::read(config, live()?, source, needs).await?,
    };
    // Without the clusters, the flags need not describe the link.
    if let Some(target) = target {
        offer.identify_file(target.readable_clusters()).await?;
        offer.notes.extend(selection.outside_scope(&config.scope));
    }
    Ok(offer)
}
