//! Tests projects, users, quotas and the audit log.

mod discovery;
mod identity;
mod images;
mod network;
mod resources;
mod sso;
mod workers;
