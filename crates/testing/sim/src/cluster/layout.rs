//! The paths of a simulated server's files.

use crate::os;
use api::Name;
use std::path::PathBuf;

/// The directories of one server.
#[derive(Clone)]
pub struct Layout(PathBuf);

impl Layout {
    pub(super) fn of(server: &Name) -> Self {
        Self(os::directory().join(server.as_str()))
    }

    /// Returns the directory that survives a power cut.
    pub fn state(&self) -> PathBuf {
        self.0.join("lib")
    }

    /// Returns the directory that a power cut empties.
    pub fn run(&self) -> PathBuf {
        self.0.join("run")
    }

    /// Returns the path of root's API socket.
    pub fn socket(&self) -> PathBuf {
        self.run().join("api.sock")
    }

    pub fn volumes(&self) -> PathBuf {
        self.agent().join(driver::volume::VOLUMES_DIR)
    }

    pub(super) fn secret_keys(&self) -> PathBuf {
        self.state().join("secrets.key")
    }

    /// Returns the path of the manager's dump of a replicated store.
    pub(super) fn mirror(&self) -> PathBuf {
        self.state().join("mirror")
    }

    pub fn agent(&self) -> PathBuf {
        self.state().join("agent")
    }
}
