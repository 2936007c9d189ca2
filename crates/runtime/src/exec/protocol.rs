//! What the two sides of `exec` tell each other: the agent, which command is to begin and how; its helper, whether it has begun.

use api::{spec::Tuning, stream::ExecRequest};
use driver::runtime::ContainerRun;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// What to run and where.
#[derive(Serialize, Deserialize)]
pub struct ExecTask {
    /// Path of the container's cgroup.
    pub cgroup: String,
    /// With a terminal of this size.
    pub terminal: Option<(u16, u16)>,
    /// With an input.
    pub stdin: bool,
    /// By which way.
    pub way: EntryMethod,
}

/// How a command gets into a container.
#[derive(Serialize, Deserialize)]
pub enum EntryMethod {
    /// By ourselves.
    Enter(Box<Enter>),
    /// By `lxc-attach`.
    Attach(Attach),
}

/// What is to be known to enter an application container.
#[derive(Serialize, Deserialize)]
pub struct Enter {
    /// Main process of the container.
    pub pid: i32,
    /// Host name inside.
    pub hostname: String,
    /// The container.
    pub container: ContainerRun,
    /// The command.
    pub request: ExecRequest,
}

/// What `lxc-attach` is started with. The command's environment travels as environment, never as arguments.
#[derive(Serialize, Deserialize)]
pub struct Attach {
    /// Where it is.
    pub program: PathBuf,
    /// Its own arguments, and the command.
    pub arguments: Vec<String>,
    /// Environment of the command.
    pub env: Vec<String>,
    /// First process of the system.
    pub first: i32,
    /// What that was asked to be held to.
    pub tuning: Tuning,
    /// The command's user in the container.
    #[serde(default)]
    pub uid: u32,
}

/// What the helper says first. With the controlling end of the command's terminal, if it has one.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The command begins.
    Entered,
    /// Not entered, because.
    Refused(String),
}
