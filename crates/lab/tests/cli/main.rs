//! The command line and the lists of the API.

#![allow(clippy::unwrap_used, reason = "a test")]

mod contract;
mod deprecated;
mod files;
mod lists;
mod missing_names;
mod newcomer;
mod refusals;
