//! Log lines, on stderr.

use clap::ValueEnum;
use opentelemetry_sdk::trace::SdkTracer;
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

use crate::journald;
use crate::notes::Notes;
use crate::traces::SPANS;

/// The tracing target of per-key log lines.
pub const DETAIL: &str = "detail";

/// The flags of the log.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct LogArgs {
    /// Format of the log lines on stderr
    #[arg(long, global = true, value_name = "FORMAT", default_value = "text", help_heading = "Logging")]
    pub log_format: LogFormat,

    /// Minimum log level.
    ///
    /// The default is info, unless a command says otherwise.
    #[arg(long, global = true, value_name = "LEVEL", help_heading = "Logging")]
    pub log_level: Option<LogLevel>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Plain text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Minimum log level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// Failures only.
    Error,
    /// Also conditions that need attention.
    Warn,
    /// Also normal events.
    Info,
    /// Also details for troubleshooting.
    Debug,
    /// Everything.
    Trace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    pub format: LogFormat,
    pub level: LogLevel,
    /// Whether lines with the target [`DETAIL`] are logged.
    pub detail: bool,
    /// Targets that are logged only when the level is debug or trace.
    pub debug_only: &'static [&'static str],
    /// Text lines are notes for the person who runs a command, without a time or a level.
    pub as_notes: bool,
}

impl From<LogArgs> for LogConfig {
    fn from(args: LogArgs) -> Self {
        let level = args.log_level.unwrap_or(LogLevel::Info);
        LogConfig { format: args.log_format, level, detail: false, debug_only: &[], as_notes: false }
    }
}

/// Starts logging. Only the first call has an effect. Per-key lines, if enabled, are logged down to debug regardless of
/// the level.
pub(crate) fn init(config: LogConfig, tracer: Option<SdkTracer>) {
    let span_filter = Targets::new().with_target(SPANS, LevelFilter::INFO);
    let spans = tracer.map(|tracer| tracing_opentelemetry::layer().with_tracer(tracer).with_filter(span_filter));
    let has_color = crate::color::is_enabled(&std::io::stderr());
    let subscriber = subscriber(config, has_color, journald::Stderr(tracing::Level::INFO));
    // This fails only if another test in the process has already initialized logging.
    let _ = subscriber.with(spans).try_init();
}

/// Logs the version and the commit of a release build. Call it when a long-running command starts.
///
/// The Makefile sets the commit only for release builds, so that a new commit does not rebuild the tests.
pub fn log_build() {
    let commit = option_env!("BUILD_COMMIT");
    if commit.is_some() || !cfg!(debug_assertions) {
        tracing::info!(version = env!("CARGO_PKG_VERSION"), commit = commit.unwrap_or("unknown"), "starting");
    }
}

fn subscriber<W>(config: LogConfig, color: bool, writer: W) -> impl Subscriber + for<'a> LookupSpan<'a> + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let LogConfig { format, level, detail, debug_only, as_notes } = config;
    let level = match level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let keys = if detail { LevelFilter::DEBUG.max(level) } else { LevelFilter::OFF };
    // Limit libraries to info unless the level is trace, because at debug they log every frame they send.
    let libraries = if level == LevelFilter::TRACE { level } else { level.min(LevelFilter::INFO) };
    let when_debugging = if level >= LevelFilter::DEBUG { level } else { LevelFilter::OFF };
    let filter = Targets::new()
        .with_default(level)
        .with_targets(["h2", "hyper", "hyper_util", "rustls", "tower", "tonic"].map(|name| (name, libraries)))
        // The HTTP client logs every failure as an error, which would duplicate the caller's more helpful message.
        .with_target("kube_client::client::builder", when_debugging)
        .with_targets(debug_only.iter().map(|target| (*target, when_debugging)))
        .with_target(SPANS, LevelFilter::OFF)
        .with_target(DETAIL, keys);
    let lines = tracing_subscriber::fmt::layer().with_writer(writer);
    let lines = match format {
        LogFormat::Text if as_notes => lines.with_ansi(false).event_format(Notes).boxed(),
        LogFormat::Text => lines.with_ansi(color).with_target(false).boxed(),
        LogFormat::Json => {
            lines.json().flatten_event(true).with_target(false).with_current_span(false).with_span_list(false).boxed()
        }
    };
    tracing_subscriber::registry().with(lines.with_filter(filter))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Buffer(Arc<Mutex<Vec<u8>>>);

    impl Write for Buffer {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn lines(format: LogFormat, level: LogLevel, detail: bool, emit: impl FnOnce()) -> String {
        let buffer = Buffer::default();
        let writer = buffer.clone();
        let config = LogConfig { format, level, detail, debug_only: &["endpoints"], as_notes: false };
        tracing::subscriber::with_default(subscriber(config, false, move || writer.clone()), emit);
        let bytes = buffer.0.lock().unwrap().clone();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn text_log_line_has_time_level_message_and_fields() {
        let text = lines(LogFormat::Text, LogLevel::Info, false, || tracing::info!(revision = 7, "Start Sync update"));
        let (time, rest) = text.trim_end().split_once(' ').unwrap();
        assert!(time.ends_with('Z') && time.contains('T'), "{text}");
        assert_eq!(rest.trim_start(), "INFO Start Sync update revision=7");
    }

    #[test]
    fn json_format_writes_one_flat_object_per_line() {
        let text = lines(LogFormat::Json, LogLevel::Info, false, || tracing::warn!(revision = 7, "behind"));
        let line: serde_json::Value = serde_json::from_str(text.trim_end()).unwrap();
        assert_eq!(
            (&line["level"], &line["message"], &line["revision"]),
            (&"WARN".into(), &"behind".into(), &7.into())
        );
        assert!(line["timestamp"].as_str().unwrap().ends_with('Z'));
        assert_eq!(line.as_object().unwrap().len(), 4);
    }

    #[test]
    fn keys_are_logged_only_with_detail_enabled() {
        let emit = || tracing::info!(target: DETAIL, key = "/registry/a", "put");
        assert_eq!(lines(LogFormat::Text, LogLevel::Trace, false, emit), "");
        assert!(lines(LogFormat::Text, LogLevel::Warn, true, emit).contains("/registry/a"));
    }

    #[test]
    fn kube_client_errors_are_logged_only_at_debug_level() {
        let emit =
            || tracing::error!(target: "kube_client::client::builder", "failed with error client error (Connect)");
        assert_eq!(lines(LogFormat::Text, LogLevel::Info, false, emit), "");
        assert!(lines(LogFormat::Text, LogLevel::Debug, false, emit).contains("failed with"));
    }

    #[test]
    fn debug_only_targets_are_hidden_at_other_levels() {
        let emit = || tracing::warn!(target: "endpoints", "endpoint failed");
        assert_eq!(lines(LogFormat::Text, LogLevel::Info, false, emit), "");
        assert!(lines(LogFormat::Text, LogLevel::Debug, false, emit).contains("endpoint failed"));
    }

    #[test]
    fn lines_below_the_level_are_omitted() {
        let emit = || {
            tracing::debug!("own");
            tracing::debug!(target: "h2::codec", "frame");
        };
        assert_eq!(lines(LogFormat::Text, LogLevel::Info, false, emit), "");
        let text = lines(LogFormat::Text, LogLevel::Debug, false, emit);
        assert!(text.contains("own") && !text.contains("frame"));
    }
}
