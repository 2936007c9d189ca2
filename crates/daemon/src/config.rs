//! This server's configuration file, and the paths of its state and run directories.

use api::{Error, Name, Result, path};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::Write as _,
    net::{IpAddr, SocketAddr},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

/// The contents of `config.json`. The daemon, the manager and the agent each read it when they start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The [`api::FORMAT_VERSION`] of the Roost version that wrote the file.
    pub format: u32,
    /// The name of this server.
    pub name: Name,
    /// The address at which other servers reach this one.
    pub address: IpAddr,
    /// Whether `address` belongs to a NAT router in front of this server. If so, the agent never updates it.
    #[serde(default)]
    pub translated: bool,
    /// Whether this server also runs the control plane.
    pub manager: bool,
    /// The address of the manager's API.
    pub control: SocketAddr,
    /// The cluster's DNS domain, in which containers have their names.
    pub domain: String,
}

/// Returns a path below the state directory.
pub fn state_path(part: &str) -> PathBuf {
    Path::new(path::STATE_DIR).join(part)
}

/// Returns a path below the run directory.
pub fn run_path(part: &str) -> PathBuf {
    Path::new(path::RUN_DIR).join(part)
}

/// Returns the path of this server's TLS identity.
pub fn identity_path() -> PathBuf {
    state_path("identity")
}

fn file() -> PathBuf {
    state_path("config.json")
}

/// Loads the configuration. Returns `None` if this machine is not a server.
pub fn load() -> Result<Option<Config>> {
    let text = match fs::read(file()) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(&error)),
    };
    let config: Config = serde_json::from_slice(&text).map_err(|error| unreadable(&error))?;
    if config.format > api::FORMAT_VERSION {
        return Err(
            Error::failed(format!("{} was written by a newer Roost", file().display())).hint("install that version again")
        );
    }
    Ok(Some(config))
}

fn unreadable(error: &dyn std::error::Error) -> Error {
    Error::from_chain(api::Kind::Failed, format!("{} cannot be read", file().display()), error)
}

/// Loads the configuration, and fails if this machine is not a server.
pub fn require() -> Result<Config> {
    load()?.ok_or_else(|| Error::not_found("this machine is no server of a cluster").hint("roost up -d, or roost join <token>"))
}

/// Saves the configuration atomically.
pub fn save(config: &Config) -> Result<()> {
    let failed = |error: std::io::Error| Error::failed(format!("cannot write {}: {error}", file().display()));
    let text = serde_json::to_vec_pretty(config).map_err(|error| Error::failed(error.to_string()))?;
    create_private_dir(Path::new(path::STATE_DIR))?;
    let fresh = state_path("config.json.new");
    let opened = fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&fresh);
    opened.and_then(|mut file| file.write_all(&text)).and_then(|()| fs::rename(&fresh, file())).map_err(failed)
}

/// Creates a directory if necessary, and restricts it to root (mode 0700).
pub fn create_private_dir(path: &Path) -> Result<()> {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
    let failed = |error: std::io::Error| Error::failed(format!("cannot make {}: {error}", path.display()));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700)).map_err(failed)
}
