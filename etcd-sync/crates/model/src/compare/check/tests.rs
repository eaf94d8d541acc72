use bytes::Bytes;
use common_text::UnixMs;
use common_text::style::Palette;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::ScopeConfig;

use super::*;
use crate::situation::Installation;

fn kv(key: &str, value: &str) -> KeyValue {
    let key = Bytes::copy_from_slice(key.as_bytes());
    let value = Bytes::copy_from_slice(value.as_bytes());
    KeyValue { key, value, create_revision: 1, mod_revision: 1, lease: 0 }
}

fn scope() -> Scope {
    Scope::new(&ScopeConfig::default()).unwrap()
}

fn at() -> ComparedAt {
    ComparedAt {
        paused_kinds: Default::default(),
        last_full_scan_ms: None,
        basis: Basis::Checkpoint,
        primary_revision: PrimaryRevision(5),
        standby_revision: StandbyRevision(9),
        primary_head: PrimaryRevision(7),
        synchronizer: true,
        revision_pairs: 1,
        paused: None,
        changed: None,
        took_ms: 120,
    }
}

fn report(deep: bool) -> CheckReport {
    let mut comparison = Comparison::new(deep);
    let chunk = Chunk {
        range: KeyRange::prefix(b"/registry/"),
        lead: vec![
            kv("/registry/configmaps/ns/equal", "1"),
            kv("/registry/configmaps/ns/missed", "1"),
            kv("/registry/configmaps/ns/other", "secret-a"),
            kv("/registry/pods/ns/not-in-scope", "1"),
            kv("/registry/services/specs/ns/equal", "1"),
        ],
        follow: vec![
            kv("/registry/configmaps/ns/equal", "1"),
            kv("/registry/configmaps/ns/local", "1"),
            kv("/registry/configmaps/ns/other", "secret-b"),
            kv("/registry/example.com/widgets/ns/old", "1"),
            kv("/registry/services/specs/ns/equal", "1"),
        ],
        lead_revision: 5,
        follow_revision: 9,
    };
    let scope = scope();
    let suspects = comparison.chunk(chunk, &scope, |kv| kv.key == "/registry/configmaps/ns/local", &Waiting::default());
    suspects.iter().for_each(|suspect| comparison.confirm(suspect, &scope, ValueDetails::default()));
    comparison.report(at())
}

fn shown<T>(limit: usize, installation: &Installation, show: impl FnOnce(Presentation<'_>) -> T) -> T {
    show(Presentation { scope: &scope(), installation, limit })
}

fn in_pod() -> Installation {
    Installation { in_pod: true, ..Installation::default() }
}

impl CheckReport {
    fn plain(&self, limit: usize, more: &str) -> String {
        shown(limit, &in_pod(), |presentation| self.text(presentation, more, None, Palette::PLAIN))
    }
}

fn advice(key: &str, difference: Difference, replication: Replication, installation: &Installation) -> Advice {
    shown(0, installation, |presentation| Finding::new(key, difference).describe(presentation, replication).advice)
}

fn json(report: &CheckReport, limit: usize) -> serde_json::Value {
    let mut bytes = Vec::new();
    let since_ms = |finding: &Finding| finding.key.ends_with("missed").then_some(UnixMs(7));
    shown(limit, &in_pod(), |presentation| report.write_json(&mut bytes, presentation, None, since_ms, None, None))
        .unwrap();
    serde_json::from_slice(&bytes).unwrap()
}

#[test]
fn text_report_keeps_the_headings_that_scripts_parse() {
    let text = report(true).plain(1, "?limit=0 shows all");
    let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with("  #") || line.contains('…')).collect();
    assert_eq!(
        lines,
        [
            "NOT CONSISTENT: primary revision 5, standby revision 9, 4 keys compared in 0.12 s",
            "The standby is 2 revisions behind the primary.",
            "LOCAL ETCD missed keys: 1",
            "  /registry/configmaps/ns/missed",
            "LOCAL ETCD surplus keys: 2",
            "  /registry/configmaps/ns/local  (created on the standby)",
            "  # … and 1 more: ?limit=0 shows all",
            "LOCAL ETCD mismatched keys: 1",
            "  /registry/configmaps/ns/other  (cannot be decrypted or compared)",
            "LOCAL ETCD keys that differ only in status: 0",
        ]
    );
    for advice in ["kubectl delete pod --all-namespaces --selector app=etcd-sync", "etcd-sync prune"] {
        assert_eq!(text.matches(advice).count(), 1, "{text}");
    }
}

#[test]
fn report_warns_if_the_source_is_demoted_or_its_role_is_unknown() {
    let report = Comparison::new(false).report(at());
    let text =
        |source| shown(9, &in_pod(), |presentation| report.text(presentation, "", Some(&source), Palette::PLAIN));
    assert_eq!(text(SourceRole::NotDemoted), report.plain(9, ""));
    for (source, start) in [
        (SourceRole::Demoted, "DEMOTED SOURCE: the source of this pair is no longer the primary"),
        (SourceRole::Unknown("denied".into()), "WARN: it is unknown whether the source is still the primary"),
    ] {
        let text = text(source);
        assert!(text.starts_with("CONSISTENT: ") && text.lines().nth(1).unwrap().starts_with(start), "{text}");
    }
}

#[test]
fn key_only_check_reports_recorded_value_changes() {
    let damage =
        |touch, since_ms| Damage { touch, since_ms, times: 0, contested: false, manager: None, unsaved: false };
    let all = [
        damage(DamageKind::Edited, UnixMs(9_000)),
        damage(DamageKind::Marked, UnixMs(5_000)),
        damage(DamageKind::Deleted, UnixMs(1_000)),
    ];
    let changed = UnrepairedChanges::of(&all);
    let text = |deep| Comparison::new(deep).report(ComparedAt { changed, ..at() }).plain(9, "");
    let expected =
        "CONSISTENT: all keys are present, but 2 values differ since 1970-01-01T00:00:05Z; primary revision 5, ";
    assert!(text(false).starts_with(expected), "{}", text(false));
    assert!(text(true).starts_with("CONSISTENT: primary revision 5, "), "{}", text(true));
}

#[test]
fn report_states_when_there_are_only_surplus_keys() {
    let mut comparison = Comparison::new(false);
    let suspect = Suspect { key: "/registry/a/b/c".into(), difference: Difference::Surplus(SurplusReason::Local) };
    comparison.confirm(&suspect, &scope(), ValueDetails::default());
    let report = comparison.report(ComparedAt { paused: Some("because".into()), ..at() });
    let text = report.plain(9, "");
    assert!(text.starts_with("NOT CONSISTENT: "), "{text}");
    assert!(text.contains("\nREPLICATION IS PAUSED: because\n"), "{text}");
    assert!(text.contains("\nNothing is missed. The standby has surplus keys."), "{text}");
}

#[test]
fn json_report_lists_keys_but_no_values() {
    let json = json(&report(true), usize::MAX);
    assert_eq!(json["localMissedKeys"], serde_json::json!(["/registry/configmaps/ns/missed"]));
    let surplus = ["/registry/configmaps/ns/local", "/registry/example.com/widgets/ns/old"];
    assert_eq!(json["localSurplusKeys"], serde_json::json!(surplus));
    let detail = &json["details"][2];
    assert_eq!((&detail["why"], &detail["resource"]), (&"leftover".into(), &"widgets.example.com".into()));
    assert_eq!((&detail["namespace"], &detail["name"]), (&"ns".into(), &"old".into()));
    assert_eq!(json["details"][0]["sinceMs"], 7);
    assert!(!json.to_string().contains("secret"));
}

#[test]
fn json_arrays_are_truncated_to_the_limit() {
    let json = json(&report(true), 1);
    assert_eq!(json["surplus"], 2);
    assert_eq!(json["localSurplusKeys"].as_array().unwrap().len(), 1);
}

#[test]
fn values_are_compared_only_in_a_deep_check() {
    assert_eq!(report(false).mismatched.count, 0);
}

#[test]
fn keys_are_counted_by_resource() {
    let count = |resource: &str, primary, standby, missed, surplus, mismatched| ResourceCount {
        resource: resource.into(),
        primary,
        standby,
        missed,
        surplus,
        mismatched,
    };
    assert_eq!(
        report(true).resources,
        [
            count("configmaps", 3, 3, 1, 1, 1),
            count("services", 1, 1, 0, 0, 0),
            count("widgets.example.com", 0, 1, 0, 1, 0)
        ]
    );
}

#[test]
fn keys_filtered_by_content_are_not_counted() {
    let scope = scope();
    let mut comparison = Comparison::new(false);
    let lead = vec![kv("/registry/a/ns/x", "1")];
    let follow = vec![kv("/registry/a/ns/y", "1")];
    let range = KeyRange::prefix(b"/registry/");
    let chunk = Chunk { range, lead, follow, lead_revision: 1, follow_revision: 1 };
    for suspect in comparison.chunk(chunk, &scope, |_| false, &Waiting::default()) {
        comparison.out_of_scope(&suspect, &scope);
    }
    let report = comparison.report(at());
    assert!(report.consistent() && report.resources.is_empty());
    assert_eq!(report.compared, 0);
}

#[test]
fn suggested_commands_are_shell_safe() {
    let surplus = Difference::Surplus(SurplusReason::Local);
    let key = "/registry/a/ns/o'clock; rm -rf $HOME";
    let command = |key, difference| advice(key, difference, Replication::Running, &in_pod()).command;
    assert_eq!(command(key, surplus).unwrap(), r"etcd-sync prune --key='/registry/a/ns/o'\''clock; rm -rf $HOME'");
    let mismatched = Difference::Mismatched(Drift::Content);
    assert_eq!(
        command("/registry/example.com/widgets/ns/-w", mismatched).unwrap(),
        "kubectl --context PRIMARY annotate --namespace ns widgets.example.com/-w --overwrite \
         etcd-sync/touched=\"$(date +%s)\""
    );
    assert_eq!(command(r"/registry/configmaps/ns/\xff", mismatched), None);
}

#[test]
fn advice_fits_the_installation() {
    let host = Installation { arguments: vec!["--config=/srv/a b.yaml".into()], ..Installation::default() };
    let surplus = Difference::Surplus(SurplusReason::Local);
    let prune = |installation| advice("-dash", surplus, Replication::Running, installation).command.unwrap();
    assert_eq!(prune(&host), "etcd-sync prune --key=-dash --config='/srv/a b.yaml'");
    let chart = Installation { console: Some("kubectl exec c --".into()), ..in_pod() };
    assert_eq!(prune(&chart), "kubectl exec c -- etcd-sync prune --key=-dash");
    for replication in [Replication::Running, Replication::Paused, Replication::Stopped, Replication::Promoted] {
        for difference in [Difference::Missed, surplus, Difference::Mismatched(Drift::Content)] {
            let Advice { hint, command } = advice("/plain", difference, replication, &host);
            assert!(!hint.contains("kubectl") && !hint.contains("annotation"), "{hint}");
            assert!(command.is_none_or(|command| command.starts_with("etcd-sync ") && command.contains("--config")));
        }
    }
    let text = shown(9, &host, |presentation| report(true).text(presentation, "", None, Palette::PLAIN));
    assert!(!text.contains("kubectl") && text.contains("etcd-sync prune --config="), "{text}");
}

#[test]
fn list_that_was_cut_promises_no_more_keys() {
    let mut report = report(false);
    report.missed.count = 1_500;
    assert!(report.plain(9, "raise the limit").contains("  # … and 1499 more: only their number was kept\n"));
}

#[test]
fn advice_for_oversized_values_is_to_raise_the_request_limit() {
    let scope = scope();
    let report = |too_large: &[Option<u64>]| {
        let mut comparison = Comparison::new(false);
        for (number, &too_large) in too_large.iter().enumerate() {
            let suspect = Suspect { key: format!("/registry/a/b/{number}").into(), difference: Difference::Missed };
            comparison.confirm(&suspect, &scope, ValueDetails { too_large, ..ValueDetails::default() });
        }
        comparison.report(at()).plain(9, "")
    };
    let text = report(&[Some(2_900_000)]);
    assert!(text.contains("  /registry/a/b/0  (2900000 bytes: too large for one request"), "{text}");
    assert!(text.contains("--max-request-bytes") && !text.contains("within seconds"), "{text}");
    let text = report(&[None, Some(9), Some(2_900_000)]);
    assert!(text.contains("within seconds") && text.contains("Too large for the standby's etcd: 2."), "{text}");
}

#[test]
fn keys_being_deleted_on_the_primary_are_consistent() {
    let mut comparison = Comparison::new(false);
    let suspect = Suspect { key: "/registry/a/b/c".into(), difference: Difference::Deleting };
    comparison.confirm(&suspect, &scope(), ValueDetails::default());
    let report = comparison.report(at());
    assert!(report.consistent() && report.plain(9, "").starts_with("CONSISTENT"));
    assert!(report.plain(9, "").contains("LOCAL ETCD keys being deleted on the primary: 1\n  /registry/a/b/c\n"));
    let json = json(&report, 9);
    assert_eq!((&json["missed"], &json["beingDeleted"]), (&0.into(), &1.into()));
    assert_eq!(json["beingDeletedKeys"], serde_json::json!(["/registry/a/b/c"]));
}

#[test]
fn unverified_mismatches_are_counted_but_not_listed() {
    let mut comparison = Comparison::new(true);
    let scope = scope();
    let suspect = |difference| Suspect { key: "/registry/a/b/c".into(), difference };
    comparison.add_unverified(&suspect(Difference::Mismatched(etcd_sync_core::link::drift::Drift::Unknown)), &scope);
    comparison.add_unverified(&suspect(Difference::Missed), &scope);
    let report = comparison.report(at());
    assert_eq!((report.missed.count, report.mismatched.count, report.unproved), (1, 0, 2));
    assert!(!report.complete() && report.plain(9, "").contains("2 differences were not checked"));
}

#[test]
fn non_object_keys_are_counted_separately() {
    let mut comparison = Comparison::new(false);
    let keys = || ["/registry/configmaps/ns/a", "/registry/odd", "/registry/secrets/ns/a"].map(|key| kv(key, "1"));
    let range = KeyRange::prefix(b"/registry/");
    let chunk = Chunk { range, lead: keys().into(), follow: keys().into(), lead_revision: 1, follow_revision: 1 };
    assert!(comparison.chunk(chunk, &scope(), |_| false, &Waiting::default()).is_empty());
    let counted: Vec<_> =
        comparison.report(at()).resources.into_iter().map(|count| (count.resource, count.primary)).collect();
    assert_eq!(
        counted,
        [("/registry/", 1), ("configmaps", 1), ("secrets", 1)].map(|(name, count)| (name.to_owned(), count))
    );
}

#[test]
fn advice_depends_on_the_replication_state() {
    let hint = |replication| advice("/registry/a/ns/x", Difference::Missed, replication, &in_pod()).hint;
    assert!(hint(Replication::Unknown).contains("may have changed"));
    assert!(hint(Replication::Running).contains("repairs it within seconds"));
    assert!(hint(Replication::Stopped).contains("Start it"));
    assert!(hint(Replication::Promoted).contains("at the promotion"));
}

#[test]
fn deferred_keys_are_listed_separately_from_differences() {
    let scope = scope();
    let mut waiting = Waiting::default();
    let volume = |name: &str, value: &str| kv(&format!("/registry/persistentvolumes/{name}"), value);
    for (name, value) in [("equal", "1"), ("other", "old"), ("gone", "1")] {
        let kv = volume(name, value);
        waiting.insert(&kv.key, &kv);
    }
    let compare = |deep| {
        let mut comparison = Comparison::new(deep);
        let lead = vec![volume("equal", "1"), volume("missed", "1"), volume("other", "new")];
        let range = KeyRange::prefix(b"/registry/");
        let chunk = Chunk { range, lead, follow: vec![], lead_revision: 1, follow_revision: 1 };
        let suspects = comparison.chunk(chunk, &scope, |_| false, &waiting);
        suspects.iter().for_each(|suspect| comparison.confirm(suspect, &scope, ValueDetails::default()));
        comparison.report(at())
    };
    let deep = compare(true);
    let counted = [&deep.missed, &deep.surplus, &deep.mismatched].map(|kept| kept.first[0].key.clone());
    assert_eq!(counted.map(|key| key.rsplit_once('/').unwrap().1.to_owned()), ["missed", "gone", "other"]);
    assert_eq!((deep.waiting.count, deep.resources[0].standby), (1, 3));
    let text = deep.plain(9, "");
    assert!(text.contains("LOCAL ETCD waiting keys: 1\n  /registry/persistentvolumes/equal\n"), "{text}");
    assert!(text.contains("  # The standby has these objects. The promotion activates them.\n"), "{text}");
    let keys = compare(false);
    assert_eq!((keys.waiting.count, keys.mismatched.count), (2, 0));
    assert_eq!(json(&keys, 9)["waitingKeys"].as_array().unwrap().len(), 2);
}

#[test]
fn key_only_check_detects_changes_after_the_checkpoint() {
    let mut comparison = Comparison::new(false);
    comparison.applied_until(Some(PrimaryRevision(5)));
    let at = |key: &str, mod_revision| KeyValue { mod_revision, ..kv(&format!("/registry/configmaps/ns/{key}"), "") };
    let chunk = Chunk {
        range: KeyRange::prefix(b"/registry/"),
        lead: vec![at("here", 5), at("old", 5), at("there", 6)],
        follow: vec![at("here", 10), at("old", 9), at("there", 9)],
        lead_revision: 7,
        follow_revision: 11,
    };
    let suspects = comparison.chunk(chunk, &scope(), |_| false, &Waiting::default());
    let keys: Vec<Bytes> = suspects.into_iter().map(|suspect| suspect.key).collect();
    assert_eq!(keys, ["/registry/configmaps/ns/there"]);
}
