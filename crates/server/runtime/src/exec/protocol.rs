//! The messages between the agent and the exec helper: the command to start, and whether it has started.

use driver::runtime::ContainerRun;
use model::{spec::Tuning, stream::ExecRequest};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The command that the exec helper is to run, and its container.
#[derive(Serialize, Deserialize)]
pub struct ExecTask {
    /// Path of the container's cgroup.
    pub cgroup: String,
    /// The terminal's columns and rows, if the command has a terminal.
    pub terminal: Option<(u16, u16)>,
    /// Whether the command's standard input is connected.
    pub stdin: bool,
    /// How the command enters the container.
    pub way: EntryMethod,
}

/// The method by which a command enters a container.
#[derive(Serialize, Deserialize)]
pub enum EntryMethod {
    /// The helper joins the namespaces of an application container itself.
    Enter(Box<Enter>),
    /// The helper runs `lxc-attach` to enter a system container.
    Attach(Attach),
}

/// The parameters for entering an application container.
#[derive(Serialize, Deserialize)]
pub struct Enter {
    /// The pid of the container's main process.
    pub pid: i32,
    /// The host name in the container.
    pub hostname: String,
    pub container: ContainerRun,
    pub request: ExecRequest,
}

/// The parameters for running `lxc-attach`. The command's environment is passed as environment variables, never as arguments.
#[derive(Serialize, Deserialize)]
pub struct Attach {
    /// The path of `lxc-attach`.
    pub program: PathBuf,
    /// The arguments of `lxc-attach`, followed by the command.
    pub arguments: Vec<String>,
    pub env: Vec<String>,
    /// The pid of the container's init process.
    pub first: i32,
    /// The container's ulimits, sysctls and similar options. The command inherits the ulimits.
    pub tuning: Tuning,
    /// The command's user in the container.
    #[serde(default)]
    pub uid: u32,
}

/// The helper's first message to the agent. The pty master is sent with it if the command has a terminal.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The command has entered the container and is starting.
    Entered,
    /// The container could not be entered, for this reason.
    Refused(String),
}
