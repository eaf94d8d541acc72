//! Chooses the workloads to wake in each round. Waking is a write, so all are woken only after a sign that it helps.

use std::collections::{BTreeMap, BTreeSet};

/// The number of workloads that are woken to find out whether pods are admitted.
pub const PROBES: usize = 10;

/// The state between the rounds. A workload is identified by its UID.
#[derive(Debug, Default)]
pub struct Waking {
    /// The workloads that lacked pods in the last round, and how often each has been a probe.
    probed: BTreeMap<String, u32>,
    /// A workload got its pods before the last round.
    was_progressing: bool,
    /// A workload has got its pods at any time, which proves that the block is lifted.
    has_progressed: bool,
}

impl Waking {
    /// Selects the workloads to wake among those that lack pods now.
    pub fn round(&mut self, without_pods: &BTreeSet<String>) -> Vec<String> {
        let is_progressing = self.probed.keys().any(|uid| !without_pods.contains(uid));
        let was_progressing = std::mem::replace(&mut self.was_progressing, is_progressing);
        self.has_progressed |= is_progressing;
        let count = |uid: &String| (uid.clone(), self.probed.get(uid).copied().unwrap_or_default());
        self.probed = without_pods.iter().map(count).collect();
        match (was_progressing, is_progressing) {
            // The block is gone, or a webhook has begun to admit pods.
            (false, true) => without_pods.iter().cloned().collect(),
            // The controllers are still working through the workloads.
            (true, true) => Vec::new(),
            (_, false) => self.probes(),
        }
    }

    pub fn has_progressed(&self) -> bool {
        self.has_progressed
    }

    /// Takes turns, because some workloads never get a pod. UIDs are random, so the probes are spread over the namespaces.
    fn probes(&mut self) -> Vec<String> {
        let mut candidates = Vec::from_iter(&mut self.probed);
        candidates.sort_by_key(|(_, count)| **count);
        let take_turn = |(uid, count): (&String, &mut u32)| {
            *count += 1;
            uid.clone()
        };
        candidates.into_iter().take(PROBES).map(take_turn).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    const ROUNDS: usize = 100;

    proptest! {
        /// Each group of workloads is admitted from another round on, and the controller handles a few in each round.
        #[test]
        fn every_workload_gets_a_pod_with_few_writes(
            groups in prop::collection::vec((0..25_usize, 1..150_usize), 1..4),
            per_round in 20..500_usize,
        ) {
            let members = groups.iter().flat_map(|&(from, size)| std::iter::repeat_n(from, size));
            let admitted_from: BTreeMap<String, usize> =
                members.enumerate().map(|(index, from)| (format!("{:03}", index * 7 % 1_000), from)).collect();
            let mut without_pods = BTreeSet::from_iter(admitted_from.keys().cloned());
            let (mut waking, mut queue, mut writes) = (Waking::default(), VecDeque::new(), 0);
            let mut rounds = 0;
            while !without_pods.is_empty() {
                prop_assert!(rounds < ROUNDS);
                for uid in waking.round(&without_pods) {
                    writes += 1;
                    if !queue.contains(&uid) {
                        queue.push_back(uid);
                    }
                }
                for uid in queue.drain(..per_round.min(queue.len())) {
                    if admitted_from[&uid] <= rounds {
                        without_pods.remove(&uid);
                    }
                }
                rounds += 1;
            }
            prop_assert!(writes <= 2 * groups.len() * admitted_from.len() + rounds * PROBES);
        }
    }
}
