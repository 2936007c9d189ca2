//! Virtual services: their addresses and ports, and the instances behind them.

mod allocation;
mod selection;
pub(crate) mod tracker;

pub use allocation::allocate;
pub(crate) use selection::routes_to_job;
pub use selection::{Endpoint, endpoints};
