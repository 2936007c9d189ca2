//! Tests projects, users, quotas and the audit log.

mod audit;
mod discovery;
mod lifecycle;
mod quotas;
mod resources;
mod workers;
mod workloads;
