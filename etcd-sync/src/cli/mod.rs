//! Parses and validates the command line, and dispatches to the command.

mod advice;
pub mod args;
mod direction;
pub mod dispatch;
pub mod format;
pub mod help;
pub mod invocation;
mod profile;
#[cfg(test)]
mod tests;
mod topics;
