//! Tests projects, users, quotas and the audit log.

mod audit;
mod boundaries;
mod deploying;
mod discovery;
mod lifecycle;
mod objects;
mod quotas;
mod resources;
mod rights;
mod situations;
mod workers;
mod workloads;
