//! The protocol of a shim's control socket: each request and each response is one line of JSON.

use crate::record::Running;
use driver::runtime::LogPosition;
use model::Name;
use serde::{Deserialize, Serialize};

/// Maximum length of a request or response line. The status of 16 containers with long names must fit.
pub const LINE_MAX: usize = 8192;

/// A request to a shim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Return the pod's state.
    Status,
    /// Signal every container's main process.
    Signal(i32),
    /// Signal one container's main process.
    SignalOne(Name, i32),
    /// Mark this container as healthy, so that the containers that depend on it can start.
    Healthy(Name),
    /// Ask all containers to stop, and kill those that remain after this many milliseconds.
    Stop(u64),
    /// Ask one container to stop, and kill it after this many milliseconds.
    StopOne(Name, u64),
    /// Start a container that awaits its restart, as the pod's saved configuration now describes it.
    Restart(Name),
    /// Pass the listening sockets that are mounted in the pod. They come with a space before the response.
    Listeners,
    /// Attach to a container's program. After the response, the connection carries the frames of [`model::stream`] in both
    /// directions.
    Console {
        /// The container to attach to. The default is the first.
        container: Option<Name>,
        /// Whether this client started the program in the foreground. The shim pauses the program's output for such a client, for
        /// a limited time, so that it misses nothing.
        whole: bool,
    },
}

/// A shim's response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The state of the running pod.
    Running(Running),
    /// The request was carried out or has been started.
    Done,
    /// The console is open.
    Opened(ConsoleInfo),
    /// The request was rejected for this reason.
    Refused(String),
}

/// The properties of a newly opened console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleInfo {
    /// Whether the container has a terminal.
    pub terminal: bool,
    /// Whether the program's standard input is open.
    pub input: bool,
    /// The end of the container's log at the time of attaching. The output frames continue from there, starting with the current
    /// unfinished line.
    pub logged: LogPosition,
}
