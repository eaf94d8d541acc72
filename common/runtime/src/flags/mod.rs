//! Building blocks for clap flags.

mod switch;
mod values;

pub use switch::Switch;
pub use values::{
    ValueError, address, bytes, duration, duration_or_never, feature_gate, host_port, listen, non_empty_text, number,
};
