//! The observation of a pair that passes every check.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::Quota;
use common_text::UnixMs;
use etcd_sync_config::certificates::Certificate;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::band::BAND;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::fixture;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_core::link::state::{Checkpoint, Phase, PrimaryContact};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_dns::plan::{Answer, Records, ServerKind, Target};
use etcd_sync_model::findings::comparison::{Compared, Comparison, LastComparison};
use etcd_sync_model::findings::{Check, Observed, Purpose};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::situation::Situation;
use etcd_sync_model::snapshot::{Candidate, ClusterSnapshot};
use etcd_sync_pair::compare::follow::FollowError;
use etcd_sync_pair::preflight::CopyObservation;
use etcd_sync_pair::preflight::sources::api_servers::Discovery;
use etcd_sync_pair::preflight::sources::members::{Member, Members};

use crate::checks::before_switch::SwitchObservation;
use crate::checks::before_switch::api_servers::ApiServerFact;
use crate::checks::before_switch::dns::DnsFact;
use crate::checks::before_switch::failover::FailoverFact;
use crate::checks::before_switch::headroom::HistoryFact;
use crate::checks::before_switch::lag::LagFact;
use crate::checks::before_switch::machines::MachinesFact;
use crate::checks::before_switch::reverse::{ApiRights, ReverseFact};
use crate::checks::before_switch::volumes::VolumesFact;
use crate::checks::flags::Limits;
use crate::checks::sources::comparison::ComparisonOutcome;
use crate::checks::sources::connections::{CertificateFact, CertificateUse, ClockFact, Inspection, PortFact};
use crate::checks::sources::etcds::{PrimaryFact, StandbyFact};
use crate::kubernetes::machines::Machine;

pub const NOW_S: i64 = 1_800_000_000;

/// The error of the read that fails.
pub const INJECTED: &str = "injected failure";

/// Supplies the facts of an observation, of which one may be unreadable.
#[derive(Default)]
pub struct Reads {
    /// The position of the read that fails.
    pub failing: Option<usize>,
    /// For each read so far, the checks that use its fact.
    pub users: RefCell<Vec<&'static [Check]>>,
}

impl Reads {
    fn fact<T>(&self, users: &'static [Check], value: T) -> Observed<T> {
        self.result(users, Ok(value))
    }

    fn result<T>(&self, users: &'static [Check], result: Result<T, ReadError>) -> Observed<T> {
        let fails = self.failing == Some(self.users.borrow().len());
        self.users.borrow_mut().push(users);
        Observed::from(if fails { Err(ReadError::Failed(INJECTED.into())) } else { result })
    }

    fn empty<T: Default>(&self, users: &'static [Check]) -> Observed<T> {
        self.fact(users, T::default())
    }
}

pub fn healthy() -> SwitchObservation {
    observe(&Reads::default())
}

pub fn observe(reads: &Reads) -> SwitchObservation {
    let now_ms = UnixMs(NOW_S as u64 * 1_000);
    let ready = |url: &str| ApiServerFact::Answered { url: url.into(), unready: None };
    let running = |name: &str| Machine { name: name.into(), phase: "Running".into() };
    let port = |side, address: &str| PortFact { side, address: address.into(), connect_error: None };
    let comparison =
        Comparison { keys: 18_204, revision: PrimaryRevision(48_211), synchronizer: true, ..Comparison::default() };
    let last = LastComparison::Available(Comparison { ended_ms: Some(now_ms), ..comparison.clone() });
    let primary = PrimaryFact {
        cluster: ClusterId(0xa1),
        revision: PrimaryRevision(48_214),
        role: Role::None,
        standby_of: Vec::new(),
        watch_denial: None,
    };
    let history = HistoryFact { is_compacted: false, revisions: 6_120, time: Some(Duration::from_secs(512)) };
    let failover = FailoverFact { last, has_history: reads.fact(&[Check::Failover], true), proxy: None };
    let reverse = ReverseFact {
        may_write: reads.fact(&[Check::Reverse], true),
        api_rights: reads.fact(&[Check::Reverse], Some(ApiRights { missing: Vec::new(), user: "--x" })),
        lacks_dns_addresses: false,
    };
    let waited = Duration::from_millis(420);
    SwitchObservation {
        purpose: Purpose::Standalone,
        limits: Limits {
            max_lag: Duration::from_secs(10),
            max_lag_revisions: 1_000,
            min_headroom: Duration::from_secs(60),
            certificate_warning: Duration::from_secs(30 * 86_400),
        },
        link: "default".into(),
        direction: Direction::Configured,
        sites: Sides::default(),
        now_ms,
        situation: Situation::Replicating,
        is_primary_down: false,
        contact_ms: None,
        kubernetes: Sides { primary: true, standby: true },
        is_plain: false,
        copy: observe_copy(reads),
        primary: reads.fact(&[Check::Lag, Check::Role, Check::Revisions], primary),
        standby: reads
            .fact(&[Check::Synchronizer, Check::Lag, Check::Role, Check::Revisions, Check::ApiServers], standby()),
        comparison: ComparisonOutcome {
            compared: Compared::Now(comparison),
            report: None,
            base: Err(FollowError::Inconclusive("unused")),
            conflicts: reads.empty(&[Check::Conflicts]),
        },
        lag: Some(LagFact { revisions: 3, caught_up_in: Some(waited), waited }),
        history: reads.fact(&[Check::Headroom], history),
        failover: reads.fact(&[Check::Failover], failover),
        reverse: reads.fact(&[Check::Reverse], reverse),
        filtered: reads.empty(&[Check::Filtered]),
        has_v2_keys: reads.fact(&[Check::Filtered], false),
        uncompacted: reads.empty(&[Check::Quota]),
        promotion_space: reads.empty(&[Check::Quota]),
        agreements: Sides::default().map(|()| reads.fact(&[Check::Members], Agreement::SingleMember)),
        accounts: reads.empty(&[Check::Users]),
        api_servers: Sides { primary: ready("https://10.0.0.10:6443"), standby: ready("https://10.1.0.10:6443") },
        // The lease is not needed while the server itself answers.
        has_api_server: reads.fact(&[], true),
        certificates: vec![
            certificate("--primary-cert /certs/client.crt", 200),
            certificate("etcd https://e:2379", 90),
        ],
        connections: Inspection {
            certificates: Vec::new(),
            clocks: vec![
                ClockFact { server: "https://10.0.0.10:6443".into(), ahead_ms: 900, accuracy_ms: 520 },
                ClockFact { server: "https://10.1.0.10:6443".into(), ahead_ms: -300, accuracy_ms: 520 },
            ],
            ports: vec![port(Side::Primary, "10.0.0.10:2379"), port(Side::Standby, "10.1.0.1:2379")],
        },
        machines: Sides {
            primary: reads.fact(&[Check::Machines], MachinesFact::Listed(vec![running("m1"), running("m2")])),
            standby: reads.fact(&[Check::Machines], MachinesFact::Stored(reads.fact(&[Check::Machines], 0))),
        },
        volumes: VolumesFact {
            pods: Sides::default().map(|()| reads.empty(&[Check::Volumes])),
            standby_cordons: reads.empty(&[Check::Volumes]),
        },
        workloads: reads.empty(&[Check::Workloads]),
        controllers: reads.result(&[Check::Outside], Err(ReadError::Skipped("not needed"))),
        guard_error: reads.empty(&[Check::Outside]),
        outside: reads.empty(&[Check::Outside]),
        dns: reads.fact(&[Check::Dns], dns()),
    }
}

fn observe_copy(reads: &Reads) -> CopyObservation {
    let api = || Some(Discovery { version: "v1.34.4".into(), served: BTreeSet::new() });
    let members = || Members { list: vec![member(100)], quota: Some(Quota { bytes: 2 << 30, is_assumed: false }) };
    let uses_members = &[Check::EtcdVersions, Check::Quota, Check::Alarms];
    CopyObservation {
        is_first_sync: false,
        encryption: reads.empty(&[Check::Encryption, Check::ApiVersions]),
        prefixes: reads.empty(&[Check::Prefix]),
        links: reads.empty(&[Check::Prefix]),
        rules: reads.empty(&[Check::Rules]),
        cluster_api: reads.empty(&[Check::Rules]),
        plugins: reads.empty(&[Check::Rules]),
        ignore_lists: reads.empty(&[Check::Rules]),
        installers: reads.empty(&[Check::Rules]),
        primary_api: reads.fact(&[Check::ApiVersions], api()),
        standby_api: reads.fact(&[Check::ApiVersions], api()),
        networks: reads.empty(&[Check::Networks]),
        signers: reads.fact(&[Check::Tokens, Check::Reverse], Some(Sides::default())),
        primary_members: reads.fact(uses_members, members()),
        standby_members: reads.fact(uses_members, members()),
    }
}

fn standby() -> StandbyFact {
    let candidate =
        |holder: &str| Candidate { key: Bytes::new(), holder: holder.into(), epoch: StandbyRevision(51_002) };
    let record = ClusterSnapshot {
        revision: StandbyRevision(BAND + 51_940),
        role_entry: Some(entry("standby")),
        checkpoint: checkpoint(Phase::Streaming),
        candidates: vec![candidate("etcd-sync-7d9f-x2k8p"), candidate("etcd-sync-7d9f-m4q1z")],
        ..ClusterSnapshot::default()
    };
    StandbyFact { cluster: ClusterId(0xb2), record, receiving_links: Vec::new(), saved: 0 }
}

fn dns() -> Option<DnsFact> {
    Some(DnsFact {
        target: Target {
            name: "acp.example.com".into(),
            addresses: BTreeSet::from(["10.1.0.10".parse().unwrap()]),
            ttl_s: 60,
        },
        from: BTreeSet::from(["10.0.0.10".parse().unwrap()]),
        answers: vec![
            answer(ServerKind::Authoritative, "10.0.0.10", 60),
            answer(ServerKind::Resolver, "10.0.0.10", 41),
        ],
        obstacles: Vec::new(),
    })
}

pub fn entry(value: &str) -> KeyValue {
    KeyValue { key: Bytes::new(), value: value.to_owned().into(), create_revision: 1, mod_revision: 1, lease: 0 }
}

pub fn member(mebibytes: i64) -> Member {
    Member {
        endpoint: "http://a:1".into(),
        version: "3.6.16".into(),
        in_use_bytes: mebibytes << 20,
        alarms: Vec::new(),
    }
}

pub fn checkpoint(phase: Phase) -> Fact<Checkpoint> {
    let checkpoint = Checkpoint {
        primary: ClusterId(0xa1),
        phase,
        revision: PrimaryRevision(48_211),
        epoch: StandbyRevision(7),
        base: StandbyRevision(1),
        at_ms: UnixMs(NOW_S as u64 * 1_000 - 1_500),
        writes: 1,
        ..fixture::checkpoint()
    };
    Fact::Yes { value: Box::new(checkpoint), entry: Box::new(entry("")) }
}

pub fn contact_ago(revision: i64, age_ms: u64) -> PrimaryContact {
    PrimaryContact { revision: PrimaryRevision(revision), at_ms: UnixMs(NOW_S as u64 * 1_000 - age_ms), stalled: false }
}

pub fn certificate(place: &str, days: i64) -> CertificateFact {
    CertificateFact {
        origin: place.into(),
        usage: CertificateUse::Identity,
        found: Ok(Certificate { subject: "CN=etcd".into(), not_before_s: 0, not_after_s: NOW_S + days * 86_400 }),
    }
}

pub fn answer(kind: ServerKind, address: &str, ttl_s: u32) -> Answer {
    let addresses = BTreeSet::from([address.parse().unwrap()]);
    // There is no IPv6 record, and that negative answer may be cached for a day.
    let records = Records { addresses, ttls_s: [ttl_s, 86_400], ..Records::default() };
    let server = if kind == ServerKind::Authoritative { "10.0.0.53:53" } else { "10.0.9.53:53" };
    Answer { server: server.into(), kind, result: Ok(records), is_optional: false }
}
