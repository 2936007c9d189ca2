//! Checks that the API's responses are encoded for their reader, and that each of their fields of free text has a class.

pub mod bypasses;
pub mod fields;
#[cfg(test)]
mod tests;
mod types;

/// The directory of the API's handlers.
const HANDLERS: &str = "crates/manager/control/src/http/";
