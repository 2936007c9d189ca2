//! The files in containers: projected configs and secrets, the keys that decrypt them, and `roost cp`.

pub mod archive;
pub mod bundles;
pub mod keyring;
pub mod projected;
pub mod projected_writer;
pub mod secret_env;
pub mod unstarted_container;
