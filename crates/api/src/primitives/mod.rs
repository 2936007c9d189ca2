//! Basic values that users type: names, quantities with units, and text files in any encoding.

pub mod diff;
pub mod name;
pub mod quantity;
pub mod text;
