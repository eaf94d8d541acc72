//! Renders untrusted Go templates with a subset of the Sprig functions, in bounded time and memory.
//!
//! The data that a template receives, and the validation of its output, belong in `etcd-sync-catalog-policy`.
//!
//! ```
//! use etcd_sync_catalog_template::Template;
//!
//! let template = Template::parse("{{ .name | upper }}{{ .missing.field }}")?;
//! assert_eq!(template.render(&serde_json::json!({"name": "edge"}))?, "EDGE");
//! # Ok::<(), etcd_sync_catalog_template::Error>(())
//! ```

mod budget;
mod error;
mod functions;
mod json;
mod literal;
mod rewrite;
mod yaml;

use std::time::Duration;

pub use error::Error;
use gtmpl_ng::{Context, Limits};

const TEXT_BYTES_MAX: usize = 64 << 10;
const OUTPUT_BYTES_MAX: usize = 1 << 20;
const TIME_MAX: Duration = Duration::from_secs(1);
/// Stack size of the template thread, enough for the deepest nesting in a debug build. Unused pages take no memory.
const STACK_BYTES: usize = 16 << 20;

/// A parsed template.
pub struct Template {
    text: String,
    engine: gtmpl_ng::Template,
}

/// The names of the functions, except `and` and `or`, which are part of the engine.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    functions::all().map(|(name, _)| name).filter(|name| *name != "_")
}

impl Template {
    /// Parses a template of at most 64 KiB.
    pub fn parse(text: &str) -> Result<Template, Error> {
        Template::parse_with(text, Limits::unlimited().with_deadline(TIME_MAX))
    }

    /// Like [`Template::parse`], for tests of the other limits. On a busy machine, the time limit could come first.
    pub fn parse_without_time_limit(text: &str) -> Result<Template, Error> {
        Template::parse_with(text, Limits::unlimited())
    }

    fn parse_with(text: &str, limits: Limits) -> Result<Template, Error> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(Error::new(None, &format!("{} bytes exceed the limit of 64 KiB", text.len())));
        }
        on_new_thread(|| {
            let limits = limits.with_output_bytes(OUTPUT_BYTES_MAX);
            let mut engine = gtmpl_ng::Template::with_limits(limits);
            engine.funcs.retain(|name, _| name == "and" || name == "or");
            functions::all().for_each(|(name, function)| engine.add_func(name, function));
            engine.parse(rewrite::rewrite(text)?).map_err(Error::from_parser)?;
            Ok(Template { text: text.to_owned(), engine })
        })
    }

    /// Renders the template, which can block for about a second. A missing value becomes an empty string.
    pub fn render(&self, data: &serde_json::Value) -> Result<String, Error> {
        on_new_thread(|| match self.engine.render(&Context::from(json::import(data))) {
            Ok(output) => Ok(output.replace("<no value>", "")),
            Err(error) => Err(Error::from_renderer(error, &self.text)),
        })
    }
}

/// Runs `work` on a new thread, which has a known stack size and a fresh resource budget.
fn on_new_thread<T: Send>(work: impl FnOnce() -> Result<T, Error> + Send) -> Result<T, Error> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work);
        let thread = thread.map_err(|error| Error::new(None, &format!("cannot start a thread: {error}")))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
