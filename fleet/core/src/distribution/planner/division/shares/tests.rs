use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const STRATEGIES: &[Option<DynamicStrategy>] = &[None, Some(DynamicStrategy::Spread), Some(DynamicStrategy::Binpack)];

fn count() -> impl Strategy<Value = u32> {
    prop_oneof![8 => 0..12_u32, 1 => 0..=i32::MAX as u32]
}

fn members() -> impl Strategy<Value = Vec<Member>> {
    let role = select(&[Role::Open, Role::Open, Role::Open, Role::Pinned, Role::Draining]);
    prop::collection::vec(
        (role, count(), count()).prop_map(|(role, current, weight)| Member { role, current, weight }),
        1..7,
    )
}

/// Lists in which some member meets a condition. `prop_assume!` would give up after 1,024 rejected lists.
fn members_with(condition: fn(&Member) -> bool) -> impl Strategy<Value = Vec<Member>> {
    members().prop_filter("no member meets the condition", move |members| members.iter().any(condition))
}

fn open(members: &[(u32, u32)]) -> Vec<Member> {
    members.iter().map(|&(current, weight)| Member { role: Role::Open, current, weight }).collect()
}

/// The number of replicas that start in a cluster.
fn started(members: &[Member], shares: &[u32]) -> u64 {
    members.iter().zip(shares).map(|(member, share)| u64::from(share.saturating_sub(member.current))).sum()
}

#[test]
fn strategies_follow_weights_and_capacity() {
    let spread = STRATEGIES[1];
    let binpack = STRATEGIES[2];
    for (total, strategy, members, expected) in [
        (6, None, [(0, 1), (0, 2), (0, 0)], [2, 4, 0]),
        (4, None, [(0, 0), (0, 0), (2, 0)], [1, 1, 2]),
        (6, spread, [(0, 10), (0, 20), (0, 0)], [2, 4, 0]),
        (6, spread, [(0, 1), (0, 2), (0, 0)], [2, 4, 0]),
        (4, spread, [(3, 97), (0, 100), (0, 0)], [3, 1, 0]),
        (6, binpack, [(0, 4), (0, 5), (0, 3)], [1, 5, 0]),
        (6, binpack, [(1, 9), (0, 50), (0, 3)], [6, 0, 0]),
        (4, binpack, [(1, 9), (4, 0), (2, 3)], [0, 4, 0]),
    ] {
        assert_eq!(divide(total, strategy, &open(&members)), expected, "{total} {strategy:?} {members:?}");
    }
}

proptest! {
    #[test]
    fn shares_add_up_to_the_total(
        total in count(),
        strategy in select(STRATEGIES),
        members in members_with(|it| it.role == Role::Open || it.current > 0),
    ) {
        prop_assert_eq!(sum(&divide(total, strategy, &members)), u64::from(total));
    }

    #[test]
    fn dividing_again_moves_nothing(total in count(), strategy in select(STRATEGIES), members in members()) {
        let shares = divide(total, strategy, &members);
        let settled = Vec::from_iter(members.iter().zip(&shares).map(|(it, &current)| Member { current, ..*it }));
        prop_assert_eq!(divide(total, strategy, &settled), shares);
    }

    #[test]
    fn pinned_members_only_take_part_in_a_scale_down(
        total in count(),
        strategy in select(STRATEGIES),
        members in members_with(|it| it.role == Role::Open),
    ) {
        let is_scale_down = u64::from(total) < members.iter().map(|it| u64::from(it.current)).sum();
        for (member, share) in members.iter().zip(divide(total, strategy, &members)) {
            match member.role {
                Role::Pinned => prop_assert!(share == member.current || (is_scale_down && share < member.current)),
                Role::Draining => prop_assert_eq!(share, 0),
                Role::Open => {}
            }
        }
    }

    #[test]
    fn dynamic_division_starts_only_the_missing_replicas_and_where_they_fit(
        total in count(), strategy in select(&STRATEGIES[1..]), members in prop::collection::vec((count(), count()), 1..7),
    ) {
        let members = open(&members);
        let total_replicas = u64::from(total);
        let shares = divide(total, strategy, &members);
        let missing = total_replicas.saturating_sub(members.iter().map(|it| u64::from(it.current)).sum());
        prop_assert_eq!(started(&members, &shares), missing);
        if missing <= members.iter().map(|it| u64::from(it.weight)).sum() {
            prop_assert!(members.iter().zip(shares).all(|(it, share)| share.saturating_sub(it.current) <= it.weight));
        }
    }

    #[test]
    fn static_division_is_the_rounding_that_starts_the_fewest_replicas(
        total in 0..40_u32, members in prop::collection::vec((0..12_u32, 1..6_u32), 1..7),
    ) {
        let members = open(&members);
        let weights: u32 = members.iter().map(|it| it.weight).sum();
        let roundings = (0..1 << members.len()).map(|ups: u32| {
            Vec::from_iter(members.iter().enumerate().map(|(index, it)| match ups >> index & 1 {
                0 => total * it.weight / weights,
                _ => (total * it.weight).div_ceil(weights),
            }))
        });
        let valid = Vec::from_iter(roundings.filter(|shares| sum(shares) == u64::from(total)));
        let shares = divide(total, None, &members);
        prop_assert!(valid.contains(&shares));
        prop_assert_eq!(Some(started(&members, &shares)), valid.iter().map(|other| started(&members, other)).min());
    }
}
