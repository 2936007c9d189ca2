//! Inspects and manipulates a sandbox server from the host: its processes, its disk and what containers leave behind.

pub mod disk;
pub mod inventory;
pub mod processes;
