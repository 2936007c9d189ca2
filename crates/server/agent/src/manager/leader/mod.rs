//! Follows the leader among the cluster's managers. `location` holds the address that all parts of the agent use, `search` asks
//! the managers which of them leads, and `rules` decides what follows from their answers.

mod location;
mod rules;
mod search;

pub use location::{ManagerLink, ManagerLocation};
pub use search::{OnManagerMoved, Search};
