//! Searches: their model, and the parsers of selectors and URL parameters.

mod error;
mod evaluate;
mod kinds;
mod limits;
mod list;
mod model;
mod parameters;
mod path;
mod selectable;
mod selector;
mod time;
mod token;
mod views;

pub use error::QueryError;
pub use evaluate::{matches, matches_converted};
pub use kinds::{named_version, parse_group_resource, resolve_kind};
pub use limits::{PATH_DEPTH_MAX, REQUIREMENTS_MAX, SENIORITY_MAX, TEXT_BYTES_MAX, VALUES_MAX, check_text};
pub use list::{ListOptions, parse_list};
pub use model::*;
pub use path::parse_path;
pub use selectable::SelectableField;
pub use selector::{parse_fields, parse_labels};
pub use time::{At, format_time, parse_time, parse_time_or_age};
pub use token::continue_token;
