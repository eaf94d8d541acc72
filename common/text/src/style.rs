//! Colours for the status words of reports.

use textwrap::core::{Word, display_width};

const ESCAPE: char = '\x1b';
const RESET: &str = "\x1b[0m";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Good,
    Warning,
    Bad,
}

/// Decides whether a report is rendered with colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Palette {
    colored: bool,
}

impl Palette {
    pub const PLAIN: Palette = Palette { colored: false };
    pub const COLORED: Palette = Palette { colored: true };

    pub fn paint(self, tone: Tone, text: &str) -> String {
        let style = match tone {
            Tone::Good => "\x1b[32m",
            Tone::Warning => "\x1b[33m",
            Tone::Bad => "\x1b[1m\x1b[31m",
        };
        // Padding stays outside the escapes, where it can still be trimmed.
        let (words, padding) = text.split_at(text.trim_end().len());
        if self.colored { format!("{style}{words}{RESET}{padding}") } else { text.to_owned() }
    }
}

/// Counts the columns that a text takes in a terminal. Colour escapes take none.
pub fn width(text: &str) -> usize {
    display_width(text)
}

/// Keeps as much of a text as fits into `columns`, and ends a colour that may have been cut.
pub(crate) fn truncate(text: &str, columns: usize) -> String {
    let kept = Word::from(text).break_apart(columns).next().map_or("", |piece| piece.word);
    format!("{kept}{}", if kept.contains(ESCAPE) { RESET } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{table, wrap};

    #[test]
    fn colours_do_not_change_the_layout() {
        let render = |palette: Palette| {
            let word = palette.paint(Tone::Good, "pass  ");
            let long = "a b ".repeat(40);
            wrap(&format!("{word}{long}"), &word, "  ") + &table(&[[word, long], ["a longer cell".into(), "c".into()]])
        };
        let colored = render(Palette::COLORED);
        assert!(colored.starts_with("\x1b[32mpass\x1b[0m  "), "{colored:?}");
        assert_eq!(colored.replace("\x1b[32m", "").replace(RESET, ""), render(Palette::PLAIN));
    }
}
