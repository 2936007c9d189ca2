//! The errors that clients show when the manager is unreachable, and the local agent socket that they fall back to.

use model::{Error, Kind, Name};
use serde::{Deserialize, Serialize};

/// The file name of the agent's root-only socket, in the same directory as the manager's socket. It serves lists, logs and `exec`
/// for the server's own containers.
pub const SOCKET: &str = "local.sock";
/// The API path on the agent's [`SOCKET`] that returns an [`Outage`], or `null` while the agent is connected to the manager.
pub const PATH: &str = "/v1/outage";

/// An agent's report that it cannot reach the manager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// The agent's own server.
    pub server: Name,
    /// The error for commands that need the manager.
    pub error: Error,
}

/// The error for a manager that does not answer, with the way to recover. `server` is the manager's server, if it is known.
pub fn manager_down(server: Option<&Name>, address: &str) -> Error {
    let (place, name) = match server {
        Some(server) => (format!("on {server} ({address})"), server.to_string()),
        None => (format!("at {address}"), "<name>".to_owned()),
    };
    Error::unreachable(format!("the manager {place} does not answer")).hint(format!(
        "start its machine, or check the network and `systemctl status roost` there; \
         if it is lost, restore a backup on a new one: roost restore <repository> --server {name}"
    ))
}

/// The error for a cluster with several managers, none of which answers. They may only be busy, so it suggests no recovery.
pub fn managers_down() -> Error {
    Error::unreachable("none of the managers answers").hint(
        "start their machines, or check the network and `systemctl status roost` there; \
         if that does not help, run this on one of them: roost cluster status",
    )
}

/// Turns a failure to reach the manager into the [`manager_down`] error, with the cause as a detail. Other errors, such as a
/// refused certificate, are returned unchanged.
pub(crate) fn explain(address: &str, cause: Error) -> Error {
    if cause.kind != Kind::Unreachable {
        return cause;
    }
    Error { details: [vec![cause.message], cause.details].concat(), ..manager_down(None, address) }
}
