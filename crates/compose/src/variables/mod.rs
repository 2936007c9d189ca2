//! Variables: their substitution in values, and the files that define them.

pub mod env_file;
pub mod interpolate;

/// Finds the value of a variable.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;
