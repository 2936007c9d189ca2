//! Custom resources and their definitions.

mod definition;
mod json_path;
mod prune;
pub mod table;
#[cfg(test)]
mod tests;
mod versions;

pub use definition::Definition;
pub(crate) use prune::{EMBEDDED, PRESERVES, add_defaults, field_schema, has_unknown_fields, normalise};
pub(crate) use versions::maturity;
pub use versions::{deprecation, served};
