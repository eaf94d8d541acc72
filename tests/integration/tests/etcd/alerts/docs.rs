//! The manual matches the exported metrics and the alert rules.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::exposition::{Exposition, Metric};

use super::rules::alerts;
use super::{exported, file};

const PAGE: &str = "docs/reference/metrics.md";

/// Released alerts link to the headings of this page.
const ALERTS_PAGE: &str = "docs/metrics.md";

/// Set this variable to rewrite the tables. The last two columns are maintained manually, and are kept.
const UPDATE: &str = "UPDATE_DOCS";

/// Labels whose values are too many to name, or not the same in every run.
const UNENUMERATED_LABELS: [&str; 5] = ["reason", "version", "state", "source", "target"];

/// The NaN column of a metric that is never NaN.
const NEVER: &str = "never";

#[tokio::test(flavor = "multi_thread")]
async fn metrics_documentation_lists_every_metric_and_alert() -> Result<()> {
    let exported = exported().await?;
    let page = std::fs::read_to_string(file(PAGE)).context(PAGE)?;
    let kept = manual_columns(&page);
    let mut now = page.clone();
    for (section, exposition) in [("monitor", &exported.monitor), ("daemon", &exported.daemon)] {
        now = replace_generated_section(&now, section, &metrics_table(exposition, &kept))?;
    }
    let alerts_page = std::fs::read_to_string(file(ALERTS_PAGE)).context(ALERTS_PAGE)?;
    let alerts_now = replace_generated_section(&alerts_page, "alerts", &alerts_text()?)?;
    for (path, stored, generated) in [(PAGE, &page, &now), (ALERTS_PAGE, &alerts_page, &alerts_now)] {
        if std::env::var_os(UPDATE).is_some() {
            std::fs::write(file(path), generated)?;
        } else {
            ensure!(generated == stored, "{path} is out of date. Write it with: {UPDATE}=1 scripts/suite alerts::");
        }
    }
    for (name, metric) in exported.monitor.metrics.iter().chain(&exported.daemon.metrics) {
        let (unit, nan) = kept.get(name).with_context(|| format!("{PAGE} has no row of {name}"))?;
        ensure!(!unit.is_empty() && !nan.is_empty(), "{PAGE}: say the unit of {name}, and when it is NaN (or {NEVER})");
        ensure!(!metric.nan || nan != NEVER, "{PAGE} says that {name} is never NaN, but it was");
    }
    Ok(())
}

/// Replaces the text between the markers of a generated section.
fn replace_generated_section(page: &str, section: &str, text: &str) -> Result<String> {
    let (begin, end) = (format!("<!-- generated: {section} -->\n"), format!("<!-- end of {section} -->\n"));
    let (before, rest) = page.split_once(&begin).with_context(|| format!("the page has no {begin}"))?;
    let (_, after) = rest.split_once(&end).with_context(|| format!("the page has no {end}"))?;
    Ok(format!("{before}{begin}{text}{end}{after}"))
}

/// Reads each metric's manually maintained Unit and NaN columns.
fn manual_columns(page: &str) -> BTreeMap<String, (String, String)> {
    let rows = page.lines().filter_map(|line| {
        let cells: Vec<&str> = line.strip_prefix("| `")?.trim_end_matches('|').split('|').map(str::trim).collect();
        let [name, _, _, unit, nan] = cells[..] else { return None };
        Some((name.trim_end_matches('`').to_owned(), (unit.to_owned(), nan.to_owned())))
    });
    rows.collect()
}

fn metrics_table(exposition: &Exposition, kept: &BTreeMap<String, (String, String)>) -> String {
    let rows = exposition.metrics.iter().map(|(name, metric)| {
        let (unit, nan) = kept.get(name).cloned().unwrap_or_default();
        format!("| `{name}` | {} | {} | {unit} | {nan} |\n", labels(metric), metric.help)
    });
    format!("| name | labels | meaning | unit | NaN |\n|---|---|---|---|---|\n{}", rows.collect::<String>())
}

fn labels(metric: &Metric) -> String {
    let labels = metric.labels.iter().map(|(label, values)| {
        if UNENUMERATED_LABELS.contains(&label.as_str()) {
            return format!("`{label}`");
        }
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        format!("`{label}`: {}", values.join(", "))
    });
    labels.collect::<Vec<_>>().join("<br>")
}

fn alerts_text() -> Result<String> {
    let alerts = alerts()?;
    let texts = alerts.iter().map(|alert| {
        let wait = if alert.wait.is_empty() { "at once".to_owned() } else { format!("after {}", alert.wait) };
        // Replace the template with a placeholder, because only Prometheus knows the value.
        let summary = alert.summary.replace("{{ $value | humanizeDuration }}", "N minutes");
        let (name, severity, description, expr) = (&alert.name, &alert.severity, &alert.description, &alert.expr);
        format!("### {name}\n\n**{summary}** ({severity}, {wait})\n\n{description}\n\n```promql\n{expr}\n```\n\n")
    });
    Ok(texts.collect())
}
