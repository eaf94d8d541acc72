//! Tables against those of a real API server.
