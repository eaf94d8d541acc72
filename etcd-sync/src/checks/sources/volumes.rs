//! Reads the pods of both clusters that use waiting volumes, and the standby's cordons.

use std::time::Duration;

use etcd_sync_core::link::side::Sides;
use etcd_sync_model::journal::VolumePods;
use etcd_sync_pair::cluster::reconnect::retry_broken;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::reads::read_fact;

use super::etcds::Etcds;
use crate::checks::options::SwitchOptions;
use crate::kubernetes::volumes::plan::Cordons;
use crate::kubernetes::volumes::reader::VolumeReader;

/// The time limit of each read while a failover waits for the result.
const EMERGENCY_TIMEOUT: Duration = Duration::from_secs(3);

/// The results. A failed read leaves its part incomplete.
#[derive(Clone, Debug, Default)]
pub struct VolumesFact {
    pub pods: Sides<VolumePods>,
    pub standby_cordons: Cordons,
}

pub async fn read(options: &SwitchOptions<'_>, pair: &Pair, etcds: &Etcds) -> VolumesFact {
    if etcds.standby.is_err() {
        return VolumesFact { pods: unknown_pods(), standby_cordons: Cordons::unknown() };
    }
    let reader = VolumeReader { scope: &options.config.scope, encryption: options.encryption };
    let limit = if options.is_emergency { EMERGENCY_TIMEOUT } else { options.check_timeout() };
    let (pods, cordons) = tokio::join!(
        read_pods(reader, pair, etcds.primary.is_ok(), limit),
        read_fact(limit, retry_broken(|| reader.cordons(&pair.standby)))
    );
    VolumesFact { pods, standby_cordons: cordons.unwrap_or_else(|_| Cordons::unknown()) }
}

async fn read_pods(reader: VolumeReader<'_>, pair: &Pair, has_primary: bool, limit: Duration) -> Sides<VolumePods> {
    let Ok(claims) = read_fact(limit, retry_broken(|| reader.waiting_claims(pair))).await else {
        return unknown_pods();
    };
    if claims.pod_directories().is_empty() {
        return Sides::default();
    }
    let read = async |etcd| {
        read_fact(limit, retry_broken(|| reader.pods(etcd, &claims))).await.unwrap_or_else(|_| VolumePods::unknown())
    };
    let read_primary = async { if has_primary { read(&pair.primary).await } else { VolumePods::unknown() } };
    let (primary, standby) = tokio::join!(read_primary, read(&pair.standby));
    Sides { primary, standby: standby.started() }
}

fn unknown_pods() -> Sides<VolumePods> {
    Sides { primary: VolumePods::unknown(), standby: VolumePods::unknown() }
}
