//! Tests of clusters with several managers.

mod access;
mod addresses;
mod certificates;
mod disks;
mod fixtures;
mod membership;
mod quorum;
mod recovery;
mod refusals;
mod shared_state;
mod takeover;
mod upgrade;
mod watch;
