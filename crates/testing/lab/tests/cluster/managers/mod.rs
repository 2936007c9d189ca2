//! Tests clusters with several managers, on real etcd.
//!
//! A busy machine can cause an election at any time, so the tests ask for the leader before each fault. They check durations only
//! in their long forms.

mod addresses;
mod busy_containers;
mod copies;
mod failover;
mod fixture;
mod full_disk;
mod history;
mod http;
mod linearizability;
mod lost_server;
mod membership;
mod plain_http;
mod previous_release;
mod quorum;
mod rotation;
mod soak;
mod store_access;
mod upgrade;
mod writer;
