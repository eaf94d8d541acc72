//! Searches: their model, and the parsers of selectors and URL parameters.

mod model;

pub use model::*;
