//! Figures with their baselines and targets, and their tables in Markdown.

use etcd_sync_benches::table::thousands;
use serde::{Deserialize, Serialize};

use crate::costs;

/// Header of the table that [`Section::summary_rows`] fills.
pub const SUMMARY_HEADER: &str = "| Measurement | Result | Baseline | Ratio | Comparison |\n|---|---|---|---|---|\n";
pub const MIB: f64 = 1_048_576.0;
/// Targets for the peak memory of the synchronizer and of the monitor, in MiB.
pub const MEMORY_TARGET: Target = Target::AtMost(96.0);
pub const MONITOR_MEMORY_TARGET: Target = Target::AtMost(64.0);
/// Target for the replication lag, in milliseconds. A failover loses the writes of this time.
pub const LAG_TARGET: Target = Target::AtMost(100.0);

/// A result that is within this factor of its baseline counts as the same.
const SAME_WITHIN: f64 = 1.05;

/// Figures that belong together.
#[derive(Serialize, Deserialize)]
pub struct Section {
    title: String,
    figures: Vec<Figure>,
    /// The costs of commands. A section has either these or figures.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub costs: Vec<costs::Row>,
}

/// One measured value.
#[derive(Default, Serialize, Deserialize)]
pub struct Figure {
    what: String,
    value: f64,
    unit: String,
    /// Name and value of the baseline, from the same run.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<(String, f64)>,
    /// Target for the ratio to the baseline, or for the value if there is no baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<Target>,
    /// Target for the value, even with a baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_target: Option<Target>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    note: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    detail: bool,
}

/// An inclusive limit for a value or a ratio.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Target {
    AtLeast(f64),
    AtMost(f64),
}

impl Section {
    /// Starts a section, and reports that as progress.
    pub fn new(title: impl Into<String>) -> Section {
        let title = title.into();
        eprintln!("measuring: {title}");
        Section { title, figures: Vec::new(), costs: Vec::new() }
    }

    pub fn add(&mut self, what: impl Into<String>, value: f64, unit: &str, note: impl Into<String>) -> &mut Figure {
        let what = what.into();
        let unit = unit.to_owned();
        let note = note.into();
        self.figures.push_mut(Figure { what, value, unit, note, ..Figure::default() })
    }

    /// Adds a program's peak memory over the whole section.
    pub fn add_memory(&mut self, program: &str, rss_bytes: u64) -> &mut Figure {
        self.add(format!("Peak memory of the {program}"), rss_bytes as f64 / MIB, "MiB", "").target(MEMORY_TARGET)
    }

    /// Adds a figure beside that of the earlier release, and notes that release's ratio to the figure's `baseline`.
    pub fn add_beside_release(&mut self, what: &str, [value, earlier, baseline]: [f64; 3], unit: &str) {
        let note = format!("the earlier release's ratio to the baseline is {:.2}", earlier / baseline);
        let target = if is_rate(unit) { Target::AtLeast(1.0) } else { Target::AtMost(1.0) };
        self.add(format!("{what}, since the earlier release"), value, unit, note)
            .with_baseline("earlier release", earlier)
            .target(target);
    }

    /// The benchmark's own output: all figures with their targets.
    pub fn text(&self) -> String {
        self.table("Target", Figure::target_text, costs::table)
    }

    /// The same table for a page. Targets mean nothing to its readers, so it compares with the baseline instead.
    pub fn page(&self) -> String {
        self.table("Comparison", Figure::comparison, costs::summary)
    }

    /// Table rows with the title and the main figures.
    pub fn summary_rows(&self) -> String {
        let rows =
            self.figures.iter().filter(|it| !it.detail).map(|it| format!("{} {} |\n", it.cells(), it.comparison()));
        format!("| **{}** | | | | |\n{}", self.title, String::from_iter(rows))
    }

    /// The figure with this name.
    pub fn figure(&self, what: &str) -> Option<&Figure> {
        self.figures.iter().find(|figure| figure.what == what)
    }

    fn table(&self, column: &str, cell: fn(&Figure) -> String, cost_table: fn(&[costs::Row]) -> String) -> String {
        if !self.costs.is_empty() {
            return format!("### {}\n\n{}\n", self.title, cost_table(&self.costs));
        }
        let rows = self.figures.iter().map(|it| format!("{} {} | {} |\n", it.cells(), cell(it), it.note));
        let header =
            format!("| Measurement | Result | Baseline | Ratio | {column} | Notes |\n|---|---|---|---|---|---|");
        format!("### {}\n\n{header}\n{}\n", self.title, String::from_iter(rows))
    }
}

impl Figure {
    /// Sets the baseline.
    pub fn with_baseline(&mut self, peer: impl Into<String>, value: f64) -> &mut Figure {
        self.peer = Some((peer.into(), value));
        self
    }

    /// Sets the target for the ratio to the baseline, or for the value if there is no baseline.
    pub fn target(&mut self, target: Target) -> &mut Figure {
        self.target = Some(target);
        self
    }

    /// Sets the target for the value.
    pub fn value_target(&mut self, target: Target) -> &mut Figure {
        self.value_target = Some(target);
        self
    }

    /// Omits the figure from the summary.
    pub fn omit_from_summary(&mut self) {
        self.detail = true;
    }

    fn ratio(&self) -> Option<f64> {
        self.peer.as_ref().map(|(_, peer)| self.value / peer)
    }

    /// Each target, with its label and the number that it applies to.
    fn targets(&self) -> impl Iterator<Item = (&'static str, Target, f64)> {
        let (label, number) = self.ratio().map_or(("", self.value), |ratio| ("ratio ", ratio));
        let of_value = self.value_target.map(|target| ("", target, self.value));
        of_value.into_iter().chain(self.target.map(|target| (label, target, number)))
    }

    /// How many times better than its baseline the result is. More is better only for a rate.
    pub fn advantage(&self) -> Option<f64> {
        self.ratio().map(|ratio| if is_rate(&self.unit) { ratio } else { 1.0 / ratio })
    }

    /// Says which of the result and the baseline is better.
    pub fn comparison(&self) -> String {
        let Some(advantage) = self.advantage() else { return String::new() };
        let is_speed = is_rate(&self.unit) || ["s", "ms", "µs"].contains(&self.unit.as_str());
        let factor = advantage.max(1.0 / advantage);
        let times = if factor < 10.0 { format!("{factor:.1}×") } else { format!("{}×", thousands(factor)) };
        match (advantage > 1.0, is_speed) {
            _ if factor < SAME_WITHIN => "about the same".to_owned(),
            (true, true) => format!("{times} as fast"),
            (false, true) => format!("the baseline is {times} as fast"),
            (true, false) => format!("the baseline needs {times} as much"),
            (false, false) => format!("needs {times} as much"),
        }
    }

    fn target_text(&self) -> String {
        Vec::from_iter(self.targets().map(|(label, target, number)| format!("{label}{}", target.text(number))))
            .join("; ")
    }

    fn cells(&self) -> String {
        let Figure { what, value, unit, peer, .. } = self;
        let peer = peer.as_ref().map(|(name, value)| format!("{name}: {}", number(*value))).unwrap_or_default();
        let ratio = self.ratio().map(number).unwrap_or_default();
        format!("| {what} | {} {unit} | {peer} | {ratio} |", number(*value))
    }
}

impl Target {
    fn is_met(self, value: f64) -> bool {
        match self {
            Target::AtLeast(least) => value >= least,
            Target::AtMost(most) => value <= most,
        }
    }

    fn text(self, value: f64) -> String {
        let (sign, limit) = match self {
            Target::AtLeast(least) => ('≥', least),
            Target::AtMost(most) => ('≤', most),
        };
        let limit = if limit >= 1_000.0 { thousands(limit) } else { limit.to_string() };
        format!("{sign} {limit}: {}", if self.is_met(value) { "met" } else { "**not met**" })
    }
}

fn is_rate(unit: &str) -> bool {
    unit.ends_with("/s")
}

fn number(value: f64) -> String {
    match value {
        100.0.. => thousands(value),
        _ if value > 0.0 && value < 0.01 => format!("{value:.4}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_names_the_better_side_and_only_the_output_has_targets() {
        let mut section = Section::new("Title");
        let figures = [(2.0, "keys/s"), (2.0, "ms"), (0.5, "keys/s"), (2.0, "MiB"), (1.01, "s")];
        let comparisons = figures.map(|(value, unit)| {
            section.add("A", value, unit, "").with_baseline("peer", 1.0).target(Target::AtMost(1.0)).comparison()
        });
        let slower = "the baseline is 2.0× as fast";
        assert_eq!(comparisons, ["2.0× as fast", slower, slower, "needs 2.0× as much", "about the same"]);
        assert!(section.text().contains("not met") && !(section.page() + &section.summary_rows()).contains("met"));
    }
}
