//! Stand-ins for the programs that backups and databases need. They speak the protocols of the real programs, and keep real data.

pub mod backup_worker;
pub mod database;
