//! Parses and validates requests to the Consul API: their paths, query parameters, filters and bodies.

pub mod body;
pub mod call;
pub mod fields;
pub mod parameters;
pub mod selectors;
