//! Log events as notes for a person: wrapped like the command's other output, without a time or a level.

use std::fmt;

use common_text::wrap;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

const INDENT: &str = "      ";

pub(crate) struct Notes;

impl<S, N> FormatEvent<S, N> for Notes
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut text = String::new();
        context.format_fields(Writer::new(&mut text), event)?;
        let is_warning = *event.metadata().level() <= Level::WARN;
        writer.write_str(&wrap(&text, if is_warning { "WARNING: " } else { INDENT }, INDENT))
    }
}
