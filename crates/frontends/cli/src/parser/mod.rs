//! Parses the command line: shared flags and their values, alternative command forms, help and usage errors.

pub mod flags;
pub mod flat_commands;
pub mod help;
pub mod lazy_subcommands;
pub mod shell_command;
pub mod time;
pub mod usage;
pub mod values;
