//! The alert rules are valid and tested, and use existing metrics.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::exposition::Exposition;
use etcd_sync_harness::process::GO_SAVE_CPU;
use etcd_sync_harness::tools;

use super::{exported, file};

const RULES: &str = "charts/etcd-sync/files/alerts.yaml";
const TESTS: [&str; 2] = ["charts/etcd-sync/tests/alerts_test.yaml", "charts/etcd-sync/tests/alerts_day_test.yaml"];

/// The template at the start of every summary.
const PAIR_STATE: &str = concat!(
    r#"{{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}} "#,
    "[{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}} ",
);

/// PromQL keywords and functions, and the label that a scrape adds.
const PROMQL_KEYWORDS: [&str; 19] = [
    "absent",
    "and",
    "by",
    "h",
    "ignoring",
    "increase",
    "m",
    "max",
    "max_over_time",
    "min",
    "namespace",
    "on",
    "or",
    "rate",
    "role",
    "side",
    "sum",
    "time",
    "unless",
];

/// Metrics of kube-state-metrics for the chart's CronJobs.
const KUBE_STATE_METRICS: &str = "kube_cronjob_status_last_schedule_time{cronjob=\"etcd-sync-drill\"} 1
kube_cronjob_status_last_successful_time{cronjob=\"etcd-sync-drill\"} 1
kube_cronjob_status_last_successful_time{cronjob=\"etcd-sync-renew\"} 1
kube_cronjob_created{cronjob=\"etcd-sync-drill\"} 1
kube_cronjob_created{cronjob=\"etcd-sync-renew\"} 1
";

#[derive(Debug)]
pub struct Alert {
    pub name: String,
    pub expr: String,
    /// The rule's `for` duration, such as `2m`. Empty if the alert fires immediately.
    pub wait: String,
    pub severity: String,
    /// Without the state of the pair.
    pub summary: String,
    pub description: String,
}

pub fn alerts() -> Result<Vec<Alert>> {
    let text = std::fs::read_to_string(file(RULES)).context(RULES)?;
    let document: serde_json::Value = serde_saphyr::from_str(&text).context(RULES)?;
    let groups = document["groups"].as_array().context("groups")?;
    let rules = groups.iter().flat_map(|group| group["rules"].as_array().into_iter().flatten());
    let alerts = rules.map(|rule| {
        let text = |pointer: &str| rule.pointer(pointer).and_then(|text| text.as_str()).unwrap_or_default().to_owned();
        let summary = text("/annotations/summary");
        let summary = summary.strip_prefix(PAIR_STATE).with_context(|| format!("no state before: {summary}"))?;
        let alert = Alert {
            name: text("/alert"),
            expr: text("/expr"),
            wait: text("/for"),
            severity: text("/labels/severity"),
            summary: summary.to_owned(),
            description: text("/annotations/description"),
        };
        let is_complete = !alert.name.is_empty() && !alert.summary.is_empty() && !alert.description.is_empty();
        ensure!(is_complete, "a rule lacks its name, summary or description: {rule}");
        ensure!(["critical", "warning", "info"].contains(&&*alert.severity), "{}: no severity", alert.name);
        Ok(alert)
    });
    alerts.collect()
}

#[test]
fn rules_pass_promtool_checks_and_tests() -> Result<()> {
    for (what, path) in [("check", RULES)].into_iter().chain(TESTS.map(|path| ("test", path))) {
        let output =
            Command::new(tools::promtool()?).envs(GO_SAVE_CPU).args([what, "rules"]).arg(file(path)).output()?;
        let reported = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "promtool {what} rules {path}:\n{}", String::from_utf8_lossy(&reported));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_metrics_pass_promtool() -> Result<()> {
    for page in &exported().await?.pages {
        let mut command = Command::new(tools::promtool()?);
        command.args(["check", "metrics"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().context("start promtool")?;
        child.stdin.take().context("asked for")?.write_all(page.as_bytes())?;
        let output = child.wait_with_output()?;
        let reported = String::from_utf8_lossy(&output.stderr);
        // Scripts rely on these two names, although promtool rejects their suffixes.
        let reported: Vec<&str> = reported.lines().filter(|line| !line.contains("_target_keys_count ")).collect();
        ensure!(reported.is_empty(), "promtool check metrics: {reported:#?}");
    }
    Ok(())
}

#[test]
fn every_alert_is_tested_to_fire() -> Result<()> {
    let tests = read_tests()?;
    for alert in alerts()? {
        ensure!(tests.contains(&format!("alertname=\"{}\"", alert.name)), "{TESTS:?} have no case of {}", alert.name);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_use_only_exported_metrics() -> Result<()> {
    let exported = exported().await?;
    let mut state = Exposition::default();
    state.add(KUBE_STATE_METRICS)?;
    let pages = [&exported.monitor, &exported.daemon, &state];
    for alert in alerts()? {
        ensure_exported(&alert.expr, &pages).with_context(|| alert.name)?;
    }
    // The rule tests must use real metric names too.
    let tests = read_tests()?;
    for series in tests.split("series: '").skip(1).filter_map(|rest| rest.split('\'').next()) {
        let added = series.replace("namespace=\"dr\"", "").replace("{,", "{");
        let added = ["a", "b", "other", "third"]
            .iter()
            .fold(added, |series, pod| series.replace(&format!("pod=\"{pod}\""), ""));
        ensure_exported(&added, &pages).with_context(|| format!("{TESTS:?}: {series}"))?;
    }
    Ok(())
}

fn read_tests() -> Result<String> {
    TESTS.iter().map(|path| std::fs::read_to_string(file(path)).context(*path)).collect()
}

/// Fails on a metric, a label or a label's value that no page shows.
fn ensure_exported(expr: &str, pages: &[&Exposition]) -> Result<()> {
    let mut rest = expr;
    let mut found = BTreeSet::new();
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphabetic()) {
        rest = &rest[start..];
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        let word = &rest[..end];
        rest = &rest[end..];
        if PROMQL_KEYWORDS.contains(&word) {
            continue;
        }
        let metric =
            pages.iter().find_map(|page| page.metrics.get(word)).with_context(|| format!("no metric {word}"))?;
        found.insert(word);
        let Some(matchers) = rest.strip_prefix('{') else { continue };
        let (matchers, behind) = matchers.split_once('}').context("the matchers have no end")?;
        rest = behind;
        for matcher in matchers.split(',').filter(|matcher| !matcher.is_empty()) {
            let (label, value) = matcher.split_once('=').context("a matcher has a value")?;
            let values =
                metric.labels.get(label.trim_end_matches('!')).with_context(|| format!("no {word}{{{label}}}"))?;
            // Check each alternative of a name pattern.
            let names = match value.strip_prefix('~') {
                None => vec![value.trim_matches('"').to_owned()],
                Some(pattern) => alternatives(pattern.trim_matches('"')),
            };
            ensure!(names.iter().all(|name| values.contains(name.as_str())), "{word} has no {matcher}");
        }
    }
    ensure!(!found.is_empty(), "no metric at all");
    Ok(())
}

/// Expands `prefix-(one|two)`.
fn alternatives(pattern: &str) -> Vec<String> {
    let (prefix, ends) = pattern.trim_end_matches(')').split_once('(').unwrap_or((pattern, ""));
    ends.split('|').map(|end| format!("{prefix}{end}")).collect()
}

#[test]
fn unexported_metrics_and_labels_are_detected() {
    let mut page = Exposition::default();
    page.add("a_b{side=\"x\"} 1\n").unwrap();
    let check_exported = |expr: &str| ensure_exported(expr, &[&page]).map_err(|error| error.to_string());
    assert_eq!(check_exported("max by (namespace) (rate(a_b{side!=\"x\"}[10m])) > 0"), Ok(()));
    for (expr, expected) in [
        ("a_b > 1 unless a_c == 1", "no metric a_c"),
        ("a_b{role=\"x\"}", "no a_b{role}"),
        ("a_b{side=\"y\"}", "a_b has no side=\"y\""),
        ("a_b{side=~\"(x|y)\"}", "a_b has no side=~\"(x|y)\""),
        ("vector(1)", "no metric vector"),
        ("", "no metric at all"),
    ] {
        assert_eq!(check_exported(expr), Err(expected.to_owned()), "{expr}");
    }
}
