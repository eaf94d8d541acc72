//! The arithmetic of dividing one workload. Ties go to the member that is listed first.

use std::cmp::Reverse;

use crate::distribution::model::DynamicStrategy;

/// A cluster that has or may receive replicas.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    pub role: Role,
    /// The replicas that are assigned to it now.
    pub current: u32,
    /// Its weight, or in a dynamic division the number of further replicas that fit.
    pub weight: u32,
}

/// The changes that a member accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The member gains and loses replicas.
    Open,
    /// The member keeps its replicas, unless the workload is scaled down.
    Pinned,
    /// The member gives up its replicas.
    Draining,
}

/// Returns each member's replicas. Without a strategy, the division is static.
///
/// Without an open member, replicas stay where they are. The sum is `total`, unless no member has any either.
pub fn divide(total: u32, strategy: Option<DynamicStrategy>, members: &[Member]) -> Vec<u32> {
    let current = Vec::from_iter(members.iter().map(|member| member.current));
    let open = Vec::from_iter(members.iter().copied().filter(|member| member.role == Role::Open));
    if open.is_empty() {
        return proportional(total, &current);
    }
    // A scale-down takes from the pinned members first. A silent one may be dead, and must not keep the last replicas.
    let pinned = Vec::from_iter(members.iter().map(|it| if it.role == Role::Pinned { it.current } else { 0 }));
    let remaining = sum(&pinned).saturating_sub(sum(&current).saturating_sub(total.into()));
    let kept = proportional(remaining.try_into().unwrap_or(total), &pinned);
    let pinned: u32 = kept.iter().sum();
    let mut shares = match strategy {
        None => by_weight(total - pinned, &open),
        Some(DynamicStrategy::Spread) => spread(total - pinned, &open),
        Some(DynamicStrategy::Binpack) => binpack(total - pinned, &open),
    }
    .into_iter();
    let share = |(member, kept): (&Member, u32)| match member.role {
        Role::Open => shares.next().unwrap_or(0),
        Role::Pinned => kept,
        Role::Draining => 0,
    };
    members.iter().zip(kept).map(share).collect()
}

/// Rounds each exact quota up or down. Members that already have the larger number are rounded up first.
fn by_weight(total: u32, members: &[Member]) -> Vec<u32> {
    let is_unweighted = members.iter().all(|member| member.weight == 0);
    let weights = Vec::from_iter(members.iter().map(|member| if is_unweighted { 1 } else { member.weight }));
    apportion(total, &weights, |index, floor| members[index].current > floor)
}

/// Adds or removes only the difference to `total`, where the members are furthest from their part of the capacity.
fn spread(total: u32, members: &[Member]) -> Vec<u32> {
    let with_capacity = members.iter().map(|it| Member { weight: it.weight.saturating_add(it.current), ..*it });
    let ideal = by_weight(total, &Vec::from_iter(with_capacity));
    let current = Vec::from_iter(members.iter().map(|member| member.current));
    let gaps =
        |from: &[u32], to: &[u32]| Vec::from_iter(from.iter().zip(to).map(|(from, to)| to.saturating_sub(*from)));
    let add =
        |counts: &[u32], more: Vec<u32>| Vec::from_iter(counts.iter().zip(more).map(|(count, more)| count + more));
    match u32::try_from(sum(&current)).ok().and_then(|sum| total.checked_sub(sum)) {
        Some(missing) => add(&current, proportional(missing, &gaps(&current, &ideal))),
        None => {
            let common = Vec::from_iter(current.iter().zip(&ideal).map(|(current, ideal)| *current.min(ideal)));
            add(&common, proportional(total - common.iter().sum::<u32>(), &gaps(&ideal, &current)))
        }
    }
}

/// Fills the members that have the most replicas first, and empties those with the fewest first.
fn binpack(total: u32, members: &[Member]) -> Vec<u32> {
    let mut order = Vec::from_iter(0..members.len());
    order.sort_by_key(|&index| Reverse((members[index].current, members[index].weight)));
    let mut filled = members.to_vec();
    let mut missing = total;
    for &index in &order {
        filled[index].current = members[index].current.min(missing);
        missing -= filled[index].current;
    }
    for &index in &order {
        let added = members[index].weight.min(missing);
        filled[index].current += added;
        missing -= added;
    }
    // The replicas that fit nowhere are assigned too, so that the total is right.
    spread(total, &Vec::from_iter(filled.into_iter().map(|member| Member { weight: 0, ..member })))
}

fn proportional(total: u32, weights: &[u32]) -> Vec<u32> {
    apportion(total, weights, |_, _| false)
}

/// The largest remainder method. `is_preferred` is given an index and its rounded-down quota.
fn apportion(total: u32, weights: &[u32], is_preferred: impl Fn(usize, u32) -> bool) -> Vec<u32> {
    let divisor = sum(weights).max(1);
    let scaled = |index: usize| u64::from(total) * u64::from(weights[index]);
    let mut shares = Vec::from_iter((0..weights.len()).map(|index| (scaled(index) / divisor) as u32));
    let mut inexact = Vec::from_iter((0..weights.len()).filter(|&index| scaled(index) % divisor != 0));
    inexact.sort_by_key(|&index| Reverse((is_preferred(index, shares[index]), scaled(index) % divisor)));
    let missing = total - shares.iter().sum::<u32>();
    inexact.into_iter().take(missing as usize).for_each(|index| shares[index] += 1);
    shares
}

fn sum(counts: &[u32]) -> u64 {
    counts.iter().copied().map(u64::from).sum()
}

#[cfg(test)]
mod tests;
