//! Tables with aligned columns.

use crate::{WIDTH, style};

/// Aligns rows in columns, two spaces apart. A line that is longer than [`WIDTH`] is cut and ends with `…`.
pub fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    align(rows, WIDTH)
}

/// Like [`table`], but lines are never cut.
pub fn wide_table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    align(rows, usize::MAX)
}

/// The widths of a table's columns, for callers that print rows as they arrive.
#[derive(Debug, Default)]
pub struct Columns(Vec<usize>);

impl Columns {
    /// Widens the columns so that the row fits.
    pub fn fit(&mut self, row: &[String]) {
        self.0.resize(self.0.len().max(row.len()), 0);
        for (width, cell) in self.0.iter_mut().zip(row) {
            *width = style::width(cell).max(*width);
        }
    }

    /// Formats a row that was passed to [`Columns::fit`], without a line feed.
    pub fn line(&self, row: &[String]) -> String {
        let Some((last, others)) = row.split_last() else { return String::new() };
        let mut line = String::new();
        for (cell, width) in others.iter().zip(&self.0) {
            line.push_str(cell);
            line.extend(std::iter::repeat_n(' ', width.saturating_sub(style::width(cell)) + 2));
        }
        line.push_str(last);
        line
    }
}

fn align<const COLUMNS: usize>(rows: &[[String; COLUMNS]], line_width: usize) -> String {
    let mut columns = Columns::default();
    for row in rows {
        columns.fit(row);
    }
    let line = |row: &[String; COLUMNS]| match columns.line(row).trim_end() {
        fits if style::width(fits) <= line_width => format!("{fits}\n"),
        long => format!("{}…\n", style::truncate(long, line_width - 1)),
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_truncated_at_a_character_boundary() {
        let text = table(&[["a".to_owned(), "é".repeat(100)], ["bbb".to_owned(), String::new()]]);
        assert_eq!(text, format!("a    {}…\nbbb\n", "é".repeat(WIDTH - 6)));
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let text = table(&[["名前".to_owned(), "a".to_owned()], ["name".to_owned(), "b".to_owned()]]);
        assert_eq!(text, "名前  a\nname  b\n");
    }
}
