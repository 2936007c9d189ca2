//! The agent's connections to the manager, and its behaviour while the manager is unreachable.

pub mod callback;
pub mod certificate_renewal;
pub mod discovery_proxy;
pub mod leader;
pub mod outage;
pub mod session;
