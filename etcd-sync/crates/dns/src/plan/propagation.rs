//! Compares the answers of name servers with the target.

use serde::Serialize;

use super::{Answer, Family, Records, ServerKind, Target, without_synthesized};

/// The result of comparing one answer with the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AnswerStatus {
    /// The answer has exactly the target's addresses.
    #[serde(rename = "good")]
    Target,
    /// The answer has different addresses, or none.
    Old,
    /// The answer is a CNAME without addresses, which is inconclusive.
    Alias,
    /// The server did not answer, or returned an error.
    Silent,
}

/// The combined result of all answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Propagation {
    /// All servers return the target, except optional ones that cannot be reached.
    Complete,
    /// Some servers are silent, but at least one of each kind answers, and all answers match the target.
    SomeUnreachable,
    /// A server returns different addresses, or too few servers answer.
    Incomplete,
}

/// The families that a resolver can be asked for without caching that they are missing: those that every answering
/// server of the zone has.
pub fn families_in_zone(zone: &[Answer]) -> Vec<Family> {
    let has = |records: &Records, family: &Family| {
        let is_alias_to_other_zone = records.alias.is_some() && records.addresses.is_empty();
        is_alias_to_other_zone || records.families().contains(family)
    };
    let all_have = |family: &Family| zone.iter().filter_map(Answer::records).all(|records| has(records, family));
    Family::ALL.into_iter().filter(all_have).collect()
}

impl Target {
    pub fn classify(&self, answer: &Answer) -> AnswerStatus {
        match &answer.result {
            Err(_) => AnswerStatus::Silent,
            Ok(records) if records.addresses == self.addresses => AnswerStatus::Target,
            Ok(records)
                if answer.kind == ServerKind::Resolver
                    && without_synthesized(&records.addresses, &self.addresses) == self.addresses =>
            {
                AnswerStatus::Target
            }
            Ok(records) if records.alias.is_some() && records.addresses.is_empty() => AnswerStatus::Alias,
            Ok(_) => AnswerStatus::Old,
        }
    }

    /// Combines all answers. An empty list gives [`Propagation::Incomplete`].
    pub fn propagation(&self, answers: &[Answer]) -> Propagation {
        let has_any_status = |status: AnswerStatus| answers.iter().any(|answer| self.classify(answer) == status);
        let is_kind_silent = self.are_all_silent(answers, ServerKind::Authoritative)
            || self.are_all_silent(answers, ServerKind::Resolver);
        if has_any_status(AnswerStatus::Old) || !has_any_status(AnswerStatus::Target) || is_kind_silent {
            return Propagation::Incomplete;
        }
        let lacks_answer = answers.iter().any(|answer| answer.records().is_none() && !answer.is_optional);
        if lacks_answer { Propagation::SomeUnreachable } else { Propagation::Complete }
    }

    /// Whether a server of the zone answers, and none has other addresses. Until then, a resolver that is asked may
    /// fetch the old answer and cache it.
    pub fn has_reached_zone(&self, answers: &[Answer]) -> bool {
        let zone = answers.iter().filter(|answer| answer.kind == ServerKind::Authoritative);
        let mut answering = zone.filter(|answer| answer.records().is_some()).peekable();
        answering.peek().is_some() && answering.all(|answer| self.classify(answer) != AnswerStatus::Old)
    }

    /// Whether the zone has the target, and only caches differ that are not worth waiting for: their answers are
    /// negative, or expire in more than `seconds_left`.
    pub fn is_hidden_by_caches(&self, answers: &[Answer], seconds_left: u64) -> bool {
        let is_cached = |records: &Records| {
            let expires_late = records.differing_ttl_s(self).is_some_and(|ttl_s| u64::from(ttl_s) > seconds_left);
            !records.authoritative && (records.addresses.is_subset(&self.addresses) || expires_late)
        };
        let old = answers.iter().filter(|answer| self.classify(answer) == AnswerStatus::Old);
        let mut old = old.filter_map(Answer::records).peekable();
        self.has_reached_zone(answers) && old.peek().is_some() && old.all(is_cached)
    }

    /// Whether servers of this kind were queried, and none of them answered.
    pub(super) fn are_all_silent(&self, answers: &[Answer], kind: ServerKind) -> bool {
        let mut of_kind = answers.iter().filter(|answer| answer.kind == kind).peekable();
        of_kind.peek().is_some() && of_kind.all(|answer| self.classify(answer) == AnswerStatus::Silent)
    }

    /// The longest remaining TTL of a stale cached answer, or `None` if no cache is stale.
    pub fn longest_stale_ttl_s(&self, answers: &[Answer]) -> Option<u32> {
        let old = answers.iter().filter(|answer| self.classify(answer) == AnswerStatus::Old);
        let cached = old.filter_map(Answer::records).filter(|records| !records.authoritative);
        cached.filter_map(|records| records.differing_ttl_s(self)).max()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;
    use std::net::IpAddr;

    use proptest::prelude::*;

    use super::*;

    pub fn addresses(texts: &[&str]) -> BTreeSet<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    pub fn target(of: &[&str]) -> Target {
        Target { name: "global.example.com".into(), addresses: addresses(of), ttl_s: 60 }
    }

    pub fn answer(kind: ServerKind, server: &str, of: &[&str], ttl_s: u32) -> Answer {
        let authoritative = kind == ServerKind::Authoritative;
        let records = Records { addresses: addresses(of), ttls_s: [ttl_s; 2], authoritative, ..Records::default() };
        Answer { server: server.into(), kind, result: Ok(records), is_optional: false }
    }

    pub fn failed(kind: ServerKind, server: &str, why: &str) -> Answer {
        Answer { server: server.into(), kind, result: Err(why.into()), is_optional: false }
    }

    fn alias(kind: ServerKind) -> Answer {
        let records = Records { alias: Some("b.example.com".into()), ..Records::default() };
        Answer { server: "s".into(), kind, result: Ok(records), is_optional: false }
    }

    #[test]
    fn answer_matches_only_with_exactly_the_target_addresses() {
        let target = target(&["10.0.0.2", "fd00::2"]);
        for (of, expected) in [
            (&["10.0.0.2", "fd00::2"][..], AnswerStatus::Target),
            (&["10.0.0.2"], AnswerStatus::Old),
            (&["10.0.0.2", "fd00::1"], AnswerStatus::Old),
            (&["10.0.0.2", "fd00::2", "10.0.0.1"], AnswerStatus::Old),
            (&[], AnswerStatus::Old),
        ] {
            assert_eq!(target.classify(&answer(ServerKind::Resolver, "r", of, 5)), expected, "{of:?}");
        }
        assert_eq!(target.classify(&alias(ServerKind::Authoritative)), AnswerStatus::Alias);
    }

    #[test]
    fn propagation_tolerates_some_silent_servers_but_no_stale_answer() {
        let target = target(&["10.0.0.2"]);
        let good = |kind| answer(kind, "g", &["10.0.0.2"], 5);
        let old = |kind| answer(kind, "o", &["10.0.0.1"], 5);
        let dead = |kind| failed(kind, "d", "no answer");
        let owner = ServerKind::Authoritative;
        let cache = ServerKind::Resolver;
        for (answers, expected) in [
            (vec![], Propagation::Incomplete),
            (vec![good(owner)], Propagation::Complete),
            (vec![good(owner), good(cache)], Propagation::Complete),
            (vec![good(owner), old(cache)], Propagation::Incomplete),
            (vec![good(owner), dead(owner), good(cache)], Propagation::SomeUnreachable),
            (vec![good(owner), Answer { is_optional: true, ..dead(owner) }], Propagation::Complete),
            (vec![good(owner), Answer { is_optional: true, ..old(owner) }], Propagation::Incomplete),
            (vec![dead(owner), good(cache)], Propagation::Incomplete),
            (vec![good(owner), dead(cache)], Propagation::Incomplete),
            (vec![dead(owner), dead(cache)], Propagation::Incomplete),
            (vec![alias(owner), good(cache)], Propagation::Complete),
            (vec![alias(owner), alias(cache)], Propagation::Incomplete),
        ] {
            assert_eq!(target.propagation(&answers), expected, "{answers:?}");
        }
    }

    #[test]
    fn stale_ttl_counts_only_resolver_answers() {
        let target = target(&["10.0.0.2"]);
        let answers = [
            answer(ServerKind::Authoritative, "a", &["10.0.0.1"], 900),
            answer(ServerKind::Resolver, "b", &["10.0.0.1"], 7),
            answer(ServerKind::Resolver, "c", &[], 5),
            answer(ServerKind::Resolver, "d", &["10.0.0.2"], 60),
        ];
        assert_eq!(target.longest_stale_ttl_s(&answers), Some(7));
        assert_eq!(target.longest_stale_ttl_s(&answers[..1]), None);
        let records = Records { addresses: addresses(&["10.0.0.1"]), ttls_s: [5, 900], ..Records::default() };
        let half = Answer { server: "h".into(), kind: ServerKind::Resolver, result: Ok(records), is_optional: false };
        assert_eq!(target.longest_stale_ttl_s(&[half]), Some(5), "that there is no AAAA record is right");
    }

    #[test]
    fn resolvers_are_asked_only_for_families_that_every_server_of_the_zone_has() {
        let zone = |of: &[&str]| answer(ServerKind::Authoritative, "a", of, 60);
        let silent = failed(ServerKind::Authoritative, "b", "no answer");
        assert_eq!(families_in_zone(&[zone(&["10.0.0.2", "fd00::2"]), zone(&["10.0.0.1"]), silent]), [Family::V4]);
        assert_eq!(families_in_zone(&[zone(&["10.0.0.2"]), zone(&[])]), []);
        assert_eq!(families_in_zone(&[alias(ServerKind::Authoritative)]), Family::ALL);
    }

    #[test]
    fn only_negative_and_long_lived_cache_entries_hide_the_target() {
        let target = target(&["10.0.0.2"]);
        let is_hidden = |zone: &[&str], cache: &[&str], ttl_s| {
            let zone = answer(ServerKind::Authoritative, "a", zone, 60);
            target.is_hidden_by_caches(&[zone, answer(ServerKind::Resolver, "r", cache, ttl_s)], 100)
        };
        assert!(is_hidden(&["10.0.0.2"], &[], 0));
        assert!(is_hidden(&["10.0.0.2"], &["10.0.0.1"], 101));
        assert!(!is_hidden(&["10.0.0.2"], &["10.0.0.1"], 99));
        assert!(!is_hidden(&["10.0.0.2"], &["10.0.0.2"], 101));
        assert!(!is_hidden(&[], &[], 3600));
    }

    proptest! {
        #[test]
        fn one_stale_answer_makes_propagation_incomplete(dead in 0..3usize, good in 0..3usize, at in 0..6usize) {
            let target = target(&["10.0.0.2"]);
            let mut answers = vec![failed(ServerKind::Resolver, "d", "x"); dead];
            answers.extend(vec![answer(ServerKind::Resolver, "g", &["10.0.0.2"], 1); good]);
            answers.extend(vec![answer(ServerKind::Authoritative, "g", &["10.0.0.2"], 1); good]);
            answers.insert(at.min(answers.len()), answer(ServerKind::Resolver, "o", &["10.0.0.3"], 1));
            prop_assert_eq!(target.propagation(&answers), Propagation::Incomplete);
        }
    }
}
