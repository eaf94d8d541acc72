use common_text::UnixMs;
use common_text::style::Palette;
use etcd_sync_core::scope::directory::{directory as directory_of, resource_name};
use serde_json::json;

use crate::fixture::assert_fits_terminal;

use super::*;

fn trial(name: &str, level: Level) -> Trial {
    Trial {
        name: name.into(),
        level,
        details: "what was seen | and what to do about it, in a sentence that is longer than a line".into(),
    }
}

fn drill(levels: &[Level]) -> Drill {
    let trials = levels.iter().map(|level| trial("check", *level)).collect();
    let preflight = Part { name: PartName::Preflight, took_ms: 412, trials, skipped: None, applies: true };
    let parts = vec![preflight, Part::skipped(PartName::DnsSwitch, "--drill-name is not set")];
    Drill {
        link: "default".into(),
        by: "cron@pod".into(),
        at_ms: UnixMs::ZERO,
        parts,
        plan: vec!["promote it".into()],
        failover_plan: vec![],
    }
}

#[test]
fn score_counts_a_warning_as_half_and_a_failure_as_zero() {
    use Level::{Fail, Pass, Warn};
    let result = |levels: &[Level]| {
        let mut full_drill = drill(levels);
        full_drill.parts.pop();
        (full_drill.ready(), full_drill.score(), drill(levels).score())
    };
    // The third number is the score with one of two parts skipped.
    assert_eq!(result(&[Pass, Pass]), (true, 100, 50));
    assert_eq!(result(&[Pass, Warn]), (true, 75, 37));
    assert_eq!(result(&[Pass, Pass, Fail]), (false, 66, 33));
    assert_eq!(drill(&[]).score(), 0);
}

#[test]
fn text_fits_the_terminal_and_markdown_cells_are_escaped() {
    let drill = drill(&[Level::Pass, Level::Warn, Level::Fail]);
    let text = drill.text(Palette::PLAIN);
    assert_fits_terminal(&text);
    assert!(text.contains("\nNOT READY. Failed: check. Warnings: check. 1 of 2 parts not rehearsed.\n"), "{text}");
    let markdown = drill.markdown();
    let rows = markdown.lines().filter(|line| line.starts_with("| ") && line.contains("check"));
    assert!(rows.map(|row| row.replace("\\|", "").matches('|').count()).all(|bars| bars == 4), "{markdown}");
    assert!(markdown.contains("| fail | check |") && markdown.contains("1. promote it"), "{markdown}");
}

#[test]
fn drill_with_skipped_parts_is_only_ready_in_part() {
    let mut drill = drill(&[Level::Pass]);
    let headline = "READY IN PART. 1 of 2 parts not rehearsed.";
    for report in [drill.text(Palette::PLAIN), drill.markdown()] {
        assert!(report.contains(&format!("\n{headline}\n")) || report.contains(&format!("**{headline}**")), "{report}");
    }
    let json = json!(drill.json());
    assert_eq!((&json["verdict"], &json["partsNotRehearsed"]), (&"ready-in-part".into(), &1.into()), "{json:#}");
    drill.parts.pop();
    assert!(drill.text(Palette::PLAIN).contains("\nREADY.\n"), "{}", drill.text(Palette::PLAIN));
    assert_eq!(json!(drill.json())["verdict"], "ready");
}

#[test]
fn resources_map_to_their_etcd_directories() {
    for (group, plural, directory) in [
        ("", "configmaps", "configmaps"),
        ("", "services", "services/specs"),
        ("", "nodes", "minions"),
        ("apps", "deployments", "deployments"),
        ("networking.k8s.io", "ingresses", "ingress"),
        ("apiextensions.k8s.io", "customresourcedefinitions", "apiextensions.k8s.io/customresourcedefinitions"),
        ("example.com", "widgets", "example.com/widgets"),
    ] {
        assert_eq!(directory_of(group, plural), directory);
    }
}

#[test]
fn resource_check_passes_only_if_api_server_and_etcd_counts_match() {
    let level = |found| {
        let kind = KindCount { resource: "configmaps".into(), api_version: "v1".into(), found };
        Trial::from(&kind).level
    };
    assert_eq!(level(KindFinding::Read { served: 3, stored: 3 }), Level::Pass);
    assert_eq!(level(KindFinding::Read { served: 2, stored: 3 }), Level::Fail);
    assert_eq!(level(KindFinding::Failed("no".into())), Level::Fail);
    assert_eq!(level(KindFinding::NotServed), Level::Fail);
}

#[test]
fn drill_and_check_use_the_same_resource_names() {
    for (group, plural, name) in [
        ("", "services", "services"),
        ("", "endpoints", "endpoints"),
        ("networking.k8s.io", "ingresses", "ingresses"),
        ("apiextensions.k8s.io", "customresourcedefinitions", "customresourcedefinitions.apiextensions.k8s.io"),
        ("example.com", "widgets", "widgets.example.com"),
    ] {
        assert_eq!(resource_name(group, plural), name);
        let key = format!("{}/apps/name", directory_of(group, plural));
        let object = etcd_sync_core::object::object_key::ObjectKey::parse(key.as_bytes()).unwrap();
        assert_eq!(object.resource_name(), name, "{key}");
        assert!(is_resource(name));
    }
    // A plain prefix, and the row for all remaining keys.
    assert!(!is_resource("/custom/") && !is_resource("(others)"));
}

#[test]
fn long_names_fit_the_terminal_width() {
    let mut drill = drill(&[Level::Fail]);
    drill.parts[0].trials[0].name = format!("{}.infrastructure.example.com", "w".repeat(40));
    assert_fits_terminal(&drill.text(Palette::PLAIN));
}
