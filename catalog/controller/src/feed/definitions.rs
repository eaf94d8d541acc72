//! Watches the CRDs and APIServices of a cluster, so that new resources are found at once.

use std::collections::BTreeMap;
use std::time::Duration;

use common_runtime::retry::Backoff;
use etcd_sync_catalog_core::decode::Definition;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::table::custom::defined_columns;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::discovery::{SERVED_MAX, too_many, validate};
use super::target::ServedResource;
use crate::remote::{Error, Event, List, Remote};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
/// CRDs per list page. Kept small because CRDs contain large schemas.
const PAGE_SIZE: u32 = 100;

/// The established custom resources of a cluster.
#[derive(Default)]
pub struct Definitions {
    /// `None` until the first attempt to list them has ended. After a failure, `served` has the last known resources.
    pub outcome: Option<Result<(), Error>>,
    pub served: BTreeMap<GroupResource, ServedResource>,
}

/// Keeps `definitions` up to date, and notifies `changed` of each change.
pub async fn follow_crds(remote: &Remote, definitions: &watch::Sender<Definitions>, changed: &Notify) -> ! {
    let mut backoff = backoff();
    loop {
        let Err(error) = read_crds(remote, definitions, changed, &mut backoff).await;
        if error != Error::Status(410) {
            definitions.send_modify(|definitions| {
                // Clear the cached CRDs on 403, because they could never be updated again.
                if error == Error::Status(403) {
                    definitions.served.clear();
                }
                if definitions.outcome.replace(Err(error)).is_none_or(|outcome| outcome.is_ok()) {
                    changed.notify_one();
                }
            });
        }
        sleep(backoff.next_pause()).await;
    }
}

/// Notifies `changed` of each change of an APIService. After a failure, the periodic discovery finds the changes.
pub async fn follow_api_services(remote: &Remote, changed: &Notify) -> ! {
    let mut backoff = backoff();
    loop {
        let _: Result<!, Error> = async {
            let mut list = List::new(remote, API_SERVICES, PAGE_SIZE);
            while list.next().await?.is_some() {}
            let mut watch = list.watch();
            loop {
                changed.notify_one();
                watch.next().await?;
                backoff.reset();
            }
        }
        .await;
        sleep(backoff.next_pause()).await;
    }
}

async fn read_crds(
    remote: &Remote,
    definitions: &watch::Sender<Definitions>,
    changed: &Notify,
    backoff: &mut Backoff,
) -> Result<!, Error> {
    let mut list = List::new(remote, CRDS, PAGE_SIZE);
    let mut served = BTreeMap::new();
    while let Some(object) = list.next().await? {
        apply(&mut served, Event::Put(object))?;
    }
    definitions.send_replace(Definitions { outcome: Some(Ok(())), served });
    changed.notify_one();
    let mut watch = list.watch();
    loop {
        let event = watch.next().await?;
        let mut result = Ok(false);
        definitions.send_modify(|definitions| result = apply(&mut definitions.served, event));
        if result? {
            changed.notify_one();
        }
        backoff.reset();
    }
}

/// Applies a CRD watch event to `served`, and returns whether it changed.
fn apply(served: &mut BTreeMap<GroupResource, ServedResource>, event: Event) -> Result<bool, Error> {
    let (Event::Put(json) | Event::Delete(json)) = &event;
    let Some(Definition { kind, storage_version, is_established }) = Definition::parse(json) else { return Ok(false) };
    let resource = kind.resource.clone();
    match validate(kind).filter(|_| is_established && matches!(event, Event::Put(_))) {
        Some(_) if served.len() >= SERVED_MAX && !served.contains_key(&resource) => Err(too_many()),
        Some(mut kind) => {
            kind.columns = defined_columns(json);
            let storage_version = storage_version.filter(|version| kind.versions.contains(version));
            let new = ServedResource { kind, storage_version, is_custom: true };
            Ok(served.insert(resource, new.clone()) != Some(new))
        }
        None => Ok(served.remove(&resource).is_some()),
    }
}

fn backoff() -> Backoff {
    Backoff::exponential(Duration::from_secs(1), Duration::from_secs(30))
}
