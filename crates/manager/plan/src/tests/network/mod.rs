//! Tests of user-created networks, the WireGuard mesh and network path checks.

mod database_address;
pub mod kept_addresses;
mod mesh;
mod names_on_demand;
pub mod path_check;
pub mod paths;
mod policies;
mod presumed_ready;
mod stack_names;
mod subsets;
pub mod user_networks;
mod vservices;
