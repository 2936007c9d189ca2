//! Tests that kill the manager during the operations on backups and databases, and then look at the data.

mod backups;
mod busy_primaries;
mod changes;
mod dumps;
mod failover;
pub mod fixtures;
mod point_in_time;
mod promotion;
mod restore_advice;
mod restores;
mod upgrades;
