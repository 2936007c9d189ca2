//! Tests of the command line and of the API's list endpoints.

#![allow(clippy::unwrap_used, reason = "a test")]

mod api_lists;
#[cfg(target_arch = "x86_64")]
mod binary_size;
mod compose;
mod contract;
mod deprecated;
mod file_encodings;
mod first_commands;
mod invalid_input;
mod objects;
