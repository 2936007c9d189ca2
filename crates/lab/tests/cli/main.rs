//! The command line and the lists of the API.

#![allow(clippy::unwrap_used, reason = "a test")]

mod api_lists;
mod contract;
mod deprecated;
mod file_encodings;
mod first_commands;
mod invalid_input;
mod missing_names;
