//! Parsers for the values in instructions: durations, file modes, platforms, ports and signals.

pub mod duration;
pub mod mode;
pub mod platform;
pub mod port;
pub mod signal;
