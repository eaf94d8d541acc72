//! Import policies in real control planes.

mod custom;
mod fixture;
mod shipped;
