//! Tests of clusters with several managers.

mod access;
mod addresses;
mod certificates;
mod copies;
mod disks;
pub mod fixtures;
mod floating_ips;
mod late_agents;
mod membership;
mod overlapping_changes;
mod quorum;
mod recovery;
mod refusals;
mod replacements;
mod shared_state;
mod takeover;
mod upgrade;
mod watch;
mod writers;
