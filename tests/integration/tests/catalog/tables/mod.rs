//! Tables against those of a real API server.

mod planes;
mod states;
