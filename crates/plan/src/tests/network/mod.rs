//! Tests of user-created networks, the WireGuard mesh and network path checks.

pub mod mesh;
pub mod path_check;
mod stack_names;
pub mod user_networks;
