//! The entry points of Roost's long-running processes, with their supervision, logging and DNS server.

pub mod agent;
pub mod daemon;
pub mod discovery_endpoint;
pub mod dns_server;
pub mod logging;
pub mod manager;
mod memory;
pub mod shutdown;
pub mod store;
pub mod supervisor;
pub mod systemd_notify;
