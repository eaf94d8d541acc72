//! The web page in a real browser.

mod objects;
mod planes;
