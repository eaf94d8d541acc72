//! The chart of the headline figures, in SVG.

use crate::args::Part;
use crate::report::Figure;

/// The part, the figure's name and the label of each bar.
pub const HEADLINES: [(Part, &str, &str); 5] = [
    (Part::Peers, "Rate", "First sync, against make-mirror"),
    (Part::Steady, "1,000 changes/s, p99", "Lag (p99), against make-mirror"),
    (Part::Check, "All keys (`?full=1`)", "Full check, against raw reads"),
    (Part::FirstSync, "1,000,000 keys: rate", "First sync, against a raw pipe"),
    (Part::Load, "Rate", "Slow link, against a gzip pipe"),
];

const WIDTH: usize = 760;
const ROW_HEIGHT: usize = 34;
/// The position of the baseline, from which the bars start.
const AXIS: f64 = 330.0;
/// The scale is logarithmic, so that twice and half as fast have bars of the same length.
const PIXELS_PER_DOUBLING: f64 = 60.0;
const DOUBLINGS: (f64, f64) = (-1.5, 5.0);

/// Draws one bar for each label. The chart has its own background, so that it is readable on a dark page.
pub fn draw(bars: &[(&str, &Figure)]) -> String {
    let bar = |(index, (label, figure)): (usize, &(&str, &Figure))| {
        let length = figure.advantage().unwrap_or(1.0).log2().clamp(DOUBLINGS.0, DOUBLINGS.1) * PIXELS_PER_DOUBLING;
        let top = (index + 1) * ROW_HEIGHT;
        let color = if length < 0.0 { "#bc4c00" } else { "#0969da" };
        let left = AXIS + length.min(0.0);
        let text_left = AXIS + length.max(0.0) + 8.0;
        let text_top = top + 15;
        format!(
            "<text x=\"12\" y=\"{text_top}\">{label}</text>\n\
             <rect x=\"{left:.0}\" y=\"{top}\" width=\"{:.0}\" height=\"20\" fill=\"{color}\"/>\n\
             <text x=\"{text_left:.0}\" y=\"{text_top}\">{}</text>\n",
            length.abs(),
            figure.comparison()
        )
    };
    let height = (bars.len() + 1) * ROW_HEIGHT;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" font-family=\"sans-serif\" font-size=\"14\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n\
         <text x=\"{AXIS}\" y=\"20\" text-anchor=\"middle\" fill=\"#59636e\">baseline (logarithmic scale)</text>\n\
         <path d=\"M{AXIS} 28V{height}\" stroke=\"#59636e\"/>\n{}</svg>\n",
        String::from_iter(bars.iter().enumerate().map(bar))
    )
}
