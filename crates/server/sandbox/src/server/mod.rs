//! The code that runs inside a sandbox server: its init process, its mounts and the commands that enter it.

pub mod exec;
pub mod init;
pub mod mounts;
pub mod requests;
