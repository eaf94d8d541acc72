//! Draws the steps of a life. They depend only on the seed, and never on timing or on the product's answers.

use etcd_sync_harness::data::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Users create, change and delete keys.
    Write,
    /// Other clients write to the cluster that users do not work on, while both clusters are primaries.
    StrayWrite,
    /// Only keys outside the scope change for a while.
    Idle,
    /// Both clusters make room, and a client then writes large values outside the scope to them.
    LargeWrites,
    /// The clusters that run compact their whole history.
    Compact {
        serving: bool,
        other: bool,
    },
    /// Both clusters are backed up, for [`Fate::Restored`].
    Backup,
    /// Users write while the synchronizer is stopped. A compaction then forces a resync.
    StopSynchronizer {
        compact: bool,
    },
    /// Keys are deleted and edited by mistake, and `rewind restore` puts them back.
    Mistake,
    /// A whole prefix is deleted by mistake, which may engage the brake.
    MassDeletion,
    /// The operator runs `restore --saved` on the primary.
    RestoreSaved,
    /// The standby's cluster fails, and comes back.
    LoseStandby(Fate),
    /// One member of three fails, until [`Step::RepairMembers`] or a crash of its site.
    FailMember {
        serving: bool,
        member: usize,
        fault: Fault,
    },
    RepairMembers,
    /// The primary is reachable only at the own address of one member, and the operator tries a failover.
    HidePrimary,
    /// After a switchover, the same holds for the new primary, and the operator tries to reclaim the old one.
    HideNewPrimary,
    /// A firewall cuts off the synchronizer alone, and the operator tries a failover during a short outage.
    CutOffSynchronizer,
    Switchover(Users),
    Failover {
        outage: Outage,
        /// The primary accepts writes that the standby does not get.
        loses_writes: bool,
    },
    /// After a mistake, `failover --to` promotes the standby as it was before.
    FailoverToMoment,
    /// After a switchover, the new primary fails or is cut off, and users go back to the old one.
    Reclaim {
        crash: bool,
    },
    /// The cluster that was unreachable comes back.
    Return(Fate),
    /// The operator follows the advice until the pair is healthy.
    Reunite,
}

/// The way in which a member fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    NoPower,
    /// It has lost its peers, but accepts clients.
    NoPeers,
    /// It keeps its connections, but answers nothing.
    Hang,
    /// It is replaced, and its successor is a learner.
    Learner,
    SlowDisk,
}

/// Where users work after a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Users {
    Move,
    /// The promotion is only a rehearsal.
    Stay,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// The primary's etcd is killed.
    Crash,
    /// The primary runs, but only its users reach it.
    Partition(Users),
    /// Before the crash, nothing replicates, and another client changes copies on the standby. A compaction of the
    /// standby then removes the evidence.
    Neglect { compact: bool },
}

/// The state in which a cluster comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Intact,
    /// The cluster has no data, and the same cluster ID.
    Emptied,
    /// The cluster is lost for good, and a new cluster has its address.
    Replaced,
    /// The cluster was restored from the last backup.
    Restored,
}

impl Step {
    pub fn is_switch(self) -> bool {
        matches!(self, Step::Switchover(_) | Step::Failover { .. } | Step::FailoverToMoment)
    }

    /// The name under which the step is counted.
    pub fn name(self) -> &'static str {
        match self {
            Step::Write => "write",
            Step::StrayWrite => "stray write",
            Step::Idle => "idle",
            Step::LargeWrites => "large writes",
            Step::Compact { .. } => "compaction",
            Step::Backup => "backup",
            Step::StopSynchronizer { .. } => "stopped synchronizer",
            Step::Mistake => "mistake",
            Step::MassDeletion => "mass deletion",
            Step::RestoreSaved => "restore of saved values",
            Step::LoseStandby(_) => "lost standby",
            Step::FailMember { fault: Fault::NoPower, .. } => "member without power",
            Step::FailMember { fault: Fault::NoPeers, .. } => "member without peers",
            Step::FailMember { fault: Fault::Hang, .. } => "hanging member",
            Step::FailMember { fault: Fault::Learner, .. } => "replaced member",
            Step::FailMember { fault: Fault::SlowDisk, .. } => "slow disk",
            Step::RepairMembers => "repair of members",
            Step::HidePrimary => "hidden primary",
            Step::HideNewPrimary => "hidden new primary",
            Step::CutOffSynchronizer => "synchronizer behind a firewall",
            Step::Switchover(Users::Move) => "switchover",
            Step::Switchover(Users::Stay) => "rehearsed switchover",
            Step::Failover { outage: Outage::Partition(Users::Stay), .. } => "rehearsed failover",
            Step::Failover { outage: Outage::Neglect { .. }, .. } => "failover of a neglected pair",
            Step::Failover { .. } => "failover",
            Step::FailoverToMoment => "failover to a moment",
            Step::Reclaim { .. } => "reclaim",
            Step::Return(Fate::Intact) => "return",
            Step::Return(_) => "lost primary",
            Step::Reunite => "reunion",
        }
    }
}

/// Returns a life with this many switches. A longer life with the same seed starts with the same steps.
pub fn steps(seed: u64, switches: usize) -> Vec<Step> {
    let mut plan = Plan { random: Random::new(seed), steps: Vec::new(), has_switched: false };
    for _ in 0..switches {
        plan.add_healthy_period();
        plan.add_switch();
    }
    plan.steps
}

/// Like [`steps`], for sites of three members. Half of the switches happen while a member has failed.
pub fn steps_with_member_faults(seed: u64, switches: usize) -> Vec<Step> {
    let mut plan = Plan { random: Random::new(seed), steps: Vec::new(), has_switched: false };
    for _ in 0..switches {
        plan.add_member_fault();
        plan.add_healthy_period();
        if plan.random.one_in(2) {
            plan.steps.push(Step::RepairMembers);
        }
        let before = plan.steps.len();
        plan.add_switch();
        if plan.steps[before] == Step::Switchover(Users::Move) && plan.random.one_in(2) {
            plan.steps.insert(before + 1, Step::HideNewPrimary);
        }
        plan.steps.push(Step::RepairMembers);
    }
    plan.steps
}

/// Like [`steps`], with large writes before each switch and each mistake.
pub fn steps_with_large_writes(seed: u64, switches: usize) -> Vec<Step> {
    let with_writes = |step: Step| {
        let is_recovery = step.is_switch() || matches!(step, Step::Mistake | Step::MassDeletion);
        is_recovery.then_some(Step::LargeWrites).into_iter().chain([step])
    };
    steps(seed, switches).into_iter().flat_map(with_writes).collect()
}

struct Plan {
    random: Random,
    steps: Vec<Step>,
    /// Users work on a cluster that was promoted.
    has_switched: bool,
}

impl Plan {
    fn add_member_fault(&mut self) {
        let fault = *self.random.pick(&[Fault::NoPower, Fault::NoPeers, Fault::Hang, Fault::Learner, Fault::SlowDisk]);
        // The first member is the configured one, and the one that a list tries first.
        let member = *self.random.pick(&[0, 0, 1, 2]);
        self.steps.push(Step::FailMember { serving: self.random.one_in(2), member, fault });
        if self.random.one_in(4) {
            self.steps.push(Step::HidePrimary);
        }
        if self.random.one_in(8) {
            self.steps.push(Step::CutOffSynchronizer);
        }
    }

    fn add_healthy_period(&mut self) {
        for _ in 0..self.random.range(1..5) {
            let step = match self.random.range(0..14) {
                0..=2 => self.compaction(),
                3 => Step::Idle,
                4 => Step::Backup,
                5 => Step::StopSynchronizer { compact: self.random.one_in(2) },
                6 => Step::Mistake,
                7 => Step::MassDeletion,
                8 => Step::LoseStandby(self.fate()),
                9 | 10 if self.has_switched => Step::RestoreSaved,
                _ => Step::Write,
            };
            self.steps.push(step);
        }
    }

    /// Adds a promotion, and the steps until the pair is healthy again.
    fn add_switch(&mut self) {
        let loses_writes = !self.random.one_in(3);
        let failover = |outage| Step::Failover { outage, loses_writes };
        let (switch, users) = match self.random.range(0..12) {
            0..=3 => (Step::Switchover(Users::Move), Users::Move),
            4 => (Step::Switchover(Users::Stay), Users::Stay),
            5 | 6 => (failover(Outage::Crash), Users::Move),
            7 => (failover(Outage::Partition(Users::Move)), Users::Move),
            8 | 9 => (failover(Outage::Partition(Users::Stay)), Users::Stay),
            10 => (failover(Outage::Neglect { compact: self.random.one_in(2) }), Users::Move),
            _ => (Step::FailoverToMoment, Users::Move),
        };
        self.has_switched |= users == Users::Move;
        self.steps.extend([switch, Step::Write]);
        let reclaims = switch == Step::Switchover(Users::Move) && self.random.one_in(4);
        if reclaims {
            self.steps.extend([Step::Reclaim { crash: self.random.one_in(2) }, Step::Write]);
        }
        let mut fate = Fate::Intact;
        if reclaims || matches!(switch, Step::Failover { .. }) {
            if users == Users::Move && self.random.one_in(3) {
                fate = self.fate();
            }
            self.steps.push(Step::Return(fate));
        }
        for _ in 0..self.random.range(0..4) {
            let step = match self.random.range(0..6) {
                0 | 1 => self.compaction(),
                3..=5 if fate == Fate::Intact => Step::StrayWrite,
                _ => Step::Write,
            };
            self.steps.push(step);
        }
        self.steps.push(Step::Reunite);
    }

    fn compaction(&mut self) -> Step {
        let (serving, other) = *self.random.pick(&[(true, true), (true, false), (false, true)]);
        Step::Compact { serving, other }
    }

    fn fate(&mut self) -> Fate {
        *self.random.pick(&[Fate::Intact, Fate::Emptied, Fate::Replaced, Fate::Restored])
    }
}
