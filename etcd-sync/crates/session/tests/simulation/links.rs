//! Two links into one standby, with two synchronizers each. After either link promotes the standby, no synchronizer can
//! write.

use std::sync::Arc;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::{Op, TxnReply};
use etcd_sync_core::link::role::{Promotion, PromotionKind};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_session::{Input, Now, ReadFailure, SessionRefusal};

use crate::daemon::{Commit, Daemon, Read, Sent};
use crate::model::Model;
use crate::random::Random;
use crate::world::Counts;

const STEPS: u64 = 1_500;
const PREFIXES: [&str; 2] = ["/registry/", "/other/"];

pub struct Links {
    random: Random,
    now: Now,
    primary: Model,
    standby: Model,
    /// Indexes 0 and 1 belong to the first link, and 2 and 3 to the second.
    daemons: Vec<Daemon>,
    /// Commits of crashed synchronizers, which may still arrive at any time.
    stale: Vec<(usize, Sent)>,
    promoted: bool,
    serial: u64,
    counts: Counts,
}

pub fn assert_coverage(counts: &Counts) {
    counts.assert_reached(&[
        "promoted while the other link copies",
        "promoted while the other link streams",
        "refused after the promotion",
        "late commit refused after the promotion",
        "session refused after the promotion",
    ]);
}

impl Links {
    pub fn new(seed: u64) -> Self {
        let daemon = |name: usize| {
            let prefix = PREFIXES[name / 2].to_owned();
            let config = ScopeConfig { prefixes: vec![prefix], ..ScopeConfig::default() };
            let scope = Scope::new(&config).expect("the scope is valid");
            let mut daemon = Daemon::new(name, Arc::new(scope));
            daemon.keys = StateKeys::new(["first", "second"][name / 2]);
            daemon
        };
        let mut links = Links {
            random: Random(seed),
            now: Now { ms: 1_000, unix_ms: UnixMs(1_700_000_000_000) },
            primary: Model::new(ClusterId(1)),
            standby: Model::new(ClusterId(2)),
            daemons: (0..4).map(daemon).collect(),
            stale: vec![],
            promoted: false,
            serial: 0,
            counts: Counts::default(),
        };
        for _ in 0..40 {
            links.primary_writes();
        }
        links
    }

    pub fn run(mut self) -> Counts {
        let promotion = self.random.below(STEPS * 3 / 4);
        for step in 0..STEPS {
            let passed = self.random.below(100);
            self.now.ms += passed;
            self.now.unix_ms += passed;
            if step >= promotion && !self.promoted {
                self.promote();
            }
            match self.random.below(40) {
                0..4 => self.primary_writes(),
                4 => self.crash(),
                5 => self.stale_commit(),
                _ => self.work(),
            }
        }
        self.counts
    }

    fn primary_writes(&mut self) {
        let (prefix, name) = (self.random.pick(&PREFIXES), self.random.below(20));
        let key = Bytes::from(format!("{prefix}configmaps/apps/{name:02}"));
        self.serial += 1;
        let op = match self.random.below(5) {
            0 => Op::Delete { key },
            _ => Op::Put { key, value: format!("value {}", self.serial).into(), lease: 0 },
        };
        self.primary.write(vec![op]);
    }

    /// Promotes the standby through a random link, like the real command.
    fn promote(&mut self) {
        let link = 2 * self.random.below(2) as usize;
        let keys = self.daemons[link].keys.clone();
        let phase = |keys: &StateKeys| Some(self.standby.checkpoint(keys)?.phase);
        let Some(checkpoint) = self.standby.get(&keys.checkpoint).cloned() else { return };
        match phase(&self.daemons[2 - link].keys) {
            Some(Phase::Streaming) => self.counts.hit("promoted while the other link streams"),
            Some(_) => self.counts.hit("promoted while the other link copies"),
            None => {}
        }
        let decoded_checkpoint = Checkpoint::decode(&checkpoint.value).expect("the checkpoint is readable");
        let promotion = Promotion {
            format: Promotion::FORMAT,
            promoted_revision: None,
            run: "r".into(),
            how: PromotionKind::Failover,
            primary: decoded_checkpoint.primary,
            revision: decoded_checkpoint.revision,
            offset: decoded_checkpoint.offset,
            at_ms: self.now.unix_ms,
        };
        // Skip the other link's election keys. The real command can miss one too, because they can appear at any time.
        let leaders = self.standby.state(&KeyRange::prefix(&keys.leader_prefix), Revision::MAX);
        let leaders: Vec<Bytes> = leaders.into_keys().collect();
        self.standby.write(RoleChange::promote(&keys, &promotion, Vec::new()).ops(&leaders));
        self.promoted = true;
    }

    fn crash(&mut self) {
        let index = self.random.below(4) as usize;
        let sent = self.daemons[index].drop_session();
        self.stale.extend(sent.into_iter().map(|sent| (index, sent)));
        self.daemons[index].expire(&mut self.standby);
    }

    fn stale_commit(&mut self) {
        if self.stale.is_empty() {
            return;
        }
        let at = self.random.below(self.stale.len() as u64) as usize;
        let (index, sent) = self.stale.remove(at);
        if self.promoted {
            self.counts.hit("late commit refused after the promotion");
        }
        self.apply(index, &sent);
    }

    /// Applies a transaction. Asserts that none succeeds after the promotion, and that each link writes only its own
    /// keys.
    fn apply(&mut self, index: usize, sent: &Sent) -> TxnReply {
        let reply = self.standby.txn(&sent.txn);
        if self.promoted {
            assert!(!reply.succeeded, "a synchronizer has written after the promotion");
            self.counts.hit("refused after the promotion");
        }
        let daemon = &self.daemons[index];
        for op in &sent.txn.success {
            if let Op::Put { key, .. } | Op::Delete { key } = op {
                assert!(key.starts_with(&daemon.keys.root) || daemon.scope.in_scope(key), "{key:?} is another link's");
            }
        }
        reply
    }

    fn work(&mut self) {
        let index = self.random.below(4) as usize;
        if self.daemons[index].leader.is_none() && !self.daemons[index].campaign(&mut self.standby) {
            return;
        }
        let daemon = &mut self.daemons[index];
        if daemon.session.is_none() {
            daemon.begin(&self.primary, &mut self.standby, self.now, 2);
            if let Some(refusal) = daemon.refused.take() {
                assert!(self.promoted && matches!(refusal, SessionRefusal::Promoted { .. }), "{refusal}");
                self.counts.hit("session refused after the promotion");
            }
            return;
        }
        match self.random.below(5) {
            0 | 1 if !self.daemons[index].reads.is_empty() => {
                let daemon = &mut self.daemons[index];
                for _ in 0..=self.random.below(4) {
                    if daemon.reads.is_empty() {
                        break;
                    }
                    let (id, read) = daemon.reads.remove(0);
                    let Read::Pending(side, request) = read else { unreachable!("it is answered here") };
                    let model = if side == Side::Primary { &self.primary } else { &self.standby };
                    let result = model.read(&request).ok_or(ReadFailure::Compacted);
                    daemon.handle(self.now, Input::Read { id, result });
                }
            }
            2 if !self.daemons[index].commits.is_empty() => {
                let (id, commit) = self.daemons[index].commits.remove(0);
                let Commit::Pending(sent) = commit else { unreachable!("it is answered here") };
                let reply = self.apply(index, &sent);
                self.daemons[index].handle(self.now, Input::Committed { id, reply });
            }
            3 => self.watch(index, Side::Primary),
            4 => self.watch(index, Side::Standby),
            _ => self.daemons[index].handle(self.now, Input::Tick),
        }
    }

    fn watch(&mut self, index: usize, side: Side) {
        let model = if side == Side::Primary { &self.primary } else { &self.standby };
        let daemon = &mut self.daemons[index];
        let Some(watch) = daemon.ready_watch(self.now, side, model) else { return };
        let input = watch.next_input(side, model);
        daemon.handle(self.now, input);
    }
}
