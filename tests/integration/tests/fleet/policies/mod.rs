//! Import policies and their templates.

mod planes;
mod samples;
mod template_limits;
mod templates;
