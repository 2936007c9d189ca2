//! The configuration files and control scripts of the programs that Roost manages: Nginx, HAProxy, keepalived, PostgreSQL and
//! MariaDB. The planner decides which containers exist and which backends they have. This crate turns those values into the files
//! of one container, a [`ConfigDir`].
//!
//! *Invariant:* the files depend only on the arguments. Nothing here reads the cluster state, a clock or a socket.
//!
//! A running container applies every change of its files, even of a comment in a script. A release that changes the output of
//! this crate can therefore reload or restart users' web servers and databases.

mod config_dir;
pub mod database;
pub mod haproxy;
pub mod keepalived;
pub mod nginx;
pub mod proxy;
pub mod routed_address;

pub use config_dir::{ConfigDir, ConfigFile};
