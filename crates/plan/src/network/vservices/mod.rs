//! Virtual services: their addresses and ports, and the instances behind them.

mod allocation;
mod selection;
pub(crate) mod tracker;

pub use allocation::allocate;
pub use selection::{Endpoint, endpoints};
pub(crate) use selection::{instance_name, label, routes_to_job};
