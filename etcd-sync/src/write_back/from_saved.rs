//! Saved values as the source of a restore: a file, or those in etcd.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use bytes::Bytes;
use common_etcd::Etcd;
use common_text::count;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::reverted::Marker;
use etcd_sync_undo_log::Blob;

use super::destination::{Peer, Target};
use super::plan::{Candidate, Origin};
use super::source::Offer;
use crate::saved::entries::{Store, precedence};
use crate::saved::file::read_saved_file;
use crate::saved::precedence::{Choice, Precedence};

/// The treatment of the saved values that are [older](etcd_sync_pair::saved::SavedValue::is_older) than a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OlderValues {
    Offered,
    Omitted,
}

impl Offer {
    /// The values stay in the file.
    pub fn from_file(path: &Path) -> Result<Offer> {
        let mut choice = SavedChoice::default();
        let head = read_saved_file(path, |kv, reason, value| {
            let precedence = Precedence::in_file(choice.values, reason);
            choice.add(kv.key, value, precedence, None);
        })?;
        let place = format!("at {} from cluster {}", printable(head.at.as_bytes()), head.cluster);
        Ok(Offer { file: Some(head), ..choice.finish(&place) })
    }

    /// Records whether the offer is of a file that is from none of these clusters.
    pub async fn identify_file(&mut self, clusters: impl IntoIterator<Item = &Etcd>) -> Result<()> {
        let Some(cluster) = self.file.as_ref().map(|head| head.cluster) else { return Ok(()) };
        for etcd in clusters {
            if etcd.identity().await?.cluster_id == cluster {
                return Ok(());
            }
        }
        self.is_foreign_file = true;
        let note = format!("Cluster {cluster} is not known to belong to this pair. Check that this is the right file.");
        self.notes.push(note);
        Ok(())
    }

    /// Offers the values in both clusters to the primary.
    pub async fn from_etcd(target: &Target, older: OlderValues) -> Result<Offer> {
        let mut stores = Vec::new();
        for etcd in target.readable_clusters() {
            stores.push(Store::read(etcd, &target.pair.keys).await?);
        }
        let mut offer = Offer::from_stores(stores, older);
        if !matches!(target.other, Peer::Read(_)) {
            offer.notes.push("Values that are saved in the other cluster are not included.".to_owned());
        }
        Ok(offer)
    }

    /// The first store must be that of the cluster that is written to.
    pub fn from_stores(stores: Vec<Store>, older: OlderValues) -> Offer {
        let mut omitted = 0;
        let mut choice = SavedChoice::default();
        for (number, store) in stores.iter().enumerate() {
            for saved in &store.values {
                if saved.is_older() && older == OlderValues::Omitted {
                    omitted += 1;
                    continue;
                }
                // An edit can be applied again only where it was made.
                let marker = saved.marker.clone().filter(|_| number == 0);
                choice.add(saved.kv.key.clone(), saved.kv.value.clone().into(), precedence(number, saved), marker);
            }
        }
        if omitted > 0 {
            choice.notes.push(format!(
                "The plan omits {} from before a switch. Select them with `etcd-sync rewind restore --from saved`, or \
                 delete all saved values with --discard.",
                count(omitted, "value")
            ));
        }
        Offer { stores, ..choice.finish("in etcd") }
    }
}

/// One value for each key, chosen by its [`Precedence`].
#[derive(Default)]
struct SavedChoice {
    candidates: BTreeMap<Bytes, Choice<Candidate>>,
    values: usize,
    notes: Vec<String>,
}

impl SavedChoice {
    fn add(&mut self, key: Bytes, value: Blob, precedence: Precedence, marker: Option<Marker>) {
        self.values += 1;
        let origin = if precedence.is_lost_write() { Origin::LostWrite } else { Origin::OtherValue };
        let candidate = Candidate { key: key.clone(), earlier: Some(value), origin, marker, ..Candidate::default() };
        self.candidates.entry(key).or_default().offer(candidate, precedence);
    }

    fn finish(mut self, place: &str) -> Offer {
        let older = (self.values - self.candidates.len()) as u64;
        let note = format!("Some keys were saved more than once. The plan omits {}.", count(older, "older value"));
        self.notes.extend((older > 0).then_some(note));
        Offer {
            description: format!("of {}, saved {place}", count(self.values as u64, "value")),
            candidates: self.candidates.into_values().filter_map(Choice::into_chosen).collect(),
            notes: self.notes,
            ..Offer::default()
        }
    }
}
