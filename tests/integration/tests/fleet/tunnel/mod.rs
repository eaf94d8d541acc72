//! The tunnel: its two ends over loopback, and the programs with real control planes.

mod ends;
mod frames;
mod limits;
mod planes;
mod streams;
