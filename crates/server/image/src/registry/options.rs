//! This server's settings for the registry client.

use std::{path::PathBuf, time::Duration};

/// This server's settings for connections to all external registries.
#[derive(Clone, Debug)]
pub struct RegistryOptions {
    /// Directories with one subdirectory of certificates for each registry, in the layout of `/etc/docker/certs.d`.
    pub certificate_dirs: Vec<PathBuf>,
    /// The pause before the first retry. Later pauses are multiples of it.
    pub first_pause: Duration,
    /// How long an upload may go without progress.
    pub upload_stall: Duration,
}

impl Default for RegistryOptions {
    fn default() -> Self {
        Self {
            certificate_dirs: vec!["/etc/docker/certs.d".into(), "/etc/containers/certs.d".into()],
            first_pause: Duration::from_secs(1),
            upload_stall: Duration::from_secs(120),
        }
    }
}
