//! Tests of user-created networks, the WireGuard mesh and network path checks.

pub mod mesh;
pub mod path_check;
pub mod user_networks;
