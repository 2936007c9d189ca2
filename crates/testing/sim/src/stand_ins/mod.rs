//! Stand-ins for the programs that backups, databases and shares need. Those for backups and databases speak the protocols of
//! the real programs, and keep real data.

pub mod backup_worker;
pub mod btrfs;
pub mod database;
pub mod shared_storage;
