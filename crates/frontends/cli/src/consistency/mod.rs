//! Tests that the documentation, the hints in messages and the list of released commands match the command definitions.

pub(crate) mod reference;
pub(crate) mod released_commands;
pub(crate) mod suggested_commands;
