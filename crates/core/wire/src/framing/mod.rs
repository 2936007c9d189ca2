//! Protocols on top of a byte stream: binary frames, running a command over them, and a channel of JSON messages.

pub mod exec;
pub mod frames;
pub mod json_channel;
