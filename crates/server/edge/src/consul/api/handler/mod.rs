//! The request handlers of the Consul API, one module for each group of routes.

pub mod agent;
pub mod agent_health;
pub mod catalog;
pub mod event;
pub mod health;
pub mod identity;
pub mod kv;
pub mod session;
pub mod status;
pub mod ui;
