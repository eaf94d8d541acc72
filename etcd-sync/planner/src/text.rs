//! Formatting that the reports of several commands share.

use etcd_sync_core::link::role::PromotionKind;

pub fn paragraph(words: &str) -> String {
    common_text::wrap(words, "", "")
}

/// The last line of a truncated list, or nothing if all items are shown.
pub fn remainder(all: u64, shown: usize) -> String {
    match all.saturating_sub(shown as u64) {
        0 => String::new(),
        rest => format!("  … and {rest} more (--limit 0 shows all)\n"),
    }
}

pub fn or_dash(cell: &str) -> String {
    if cell.is_empty() { "-".to_owned() } else { cell.to_owned() }
}

pub fn promotion_command(kind: PromotionKind) -> &'static str {
    match kind {
        PromotionKind::Switchover => "switchover",
        PromotionKind::Failover => "failover",
    }
}

/// Renders a count, a heading and at most `limit` lines below it. Empty if there are no lines.
pub fn section(heading: &str, lines: &[String], limit: usize) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let mut text = common_text::wrap(heading, &format!("{:>7}  ", lines.len()), "         ");
    text.extend(lines.iter().take(limit).map(|line| format!("           {line}\n")));
    if lines.len() > limit {
        text += &format!("           … and {} more\n", lines.len() - limit);
    }
    text
}
