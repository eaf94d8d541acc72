//! The catalog as a process.
