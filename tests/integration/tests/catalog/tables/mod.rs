//! Tables and field selectors against those of a real API server.

mod other_states;
mod planes;
mod selectors;
mod states;
