//! Creates an application container: its OCI configuration, devices, rlimits and first process.

pub mod cdi;
pub mod create;
pub mod devices;
mod early_mounts;
pub mod init;
pub mod launch;
pub mod oci_spec;
pub mod transient_errors;
pub mod tuning;
