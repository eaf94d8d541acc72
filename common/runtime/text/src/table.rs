//! Tables with aligned columns.

use crate::WIDTH;

/// Aligns rows in columns, two spaces apart. A line that is longer than [`WIDTH`] is cut and ends with `…`.
pub fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    align(rows, WIDTH)
}

/// Like [`table`], but lines are never cut.
pub fn wide_table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    align(rows, usize::MAX)
}

fn align<const COLUMNS: usize>(rows: &[[String; COLUMNS]], line_width: usize) -> String {
    let widths: [usize; COLUMNS] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; COLUMNS]| {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        match cells.join("  ").trim_end() {
            fits if fits.chars().count() <= line_width => format!("{fits}\n"),
            long => format!("{}…\n", long.chars().take(line_width - 1).collect::<String>()),
        }
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_cut_at_a_character() {
        let text = table(&[["a".to_owned(), "é".repeat(100)], ["bbb".to_owned(), String::new()]]);
        assert_eq!(text, format!("a    {}…\nbbb\n", "é".repeat(WIDTH - 6)));
    }
}
