//! The isolation of containers: capabilities, seccomp, users, user namespaces and the protection of the host's binaries.

pub mod apparmor;
pub mod capabilities;
pub mod confinement;
pub mod idmap;
pub mod protected_binary;
pub mod seccomp;
pub mod user;
