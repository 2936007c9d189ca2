//! The framed stream that `exec`, `attach` and `run -it` use after the HTTP upgrade, and the line format of `logs`.
//!
//! A frame is a one-byte kind, a four-byte big-endian length, and a payload of at most [`FRAME_MAX`] bytes. Container shims use
//! the same frames to talk to their agent.

pub mod job_logs;

use crate::{primitives::quantity::Timestamp, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Value of the HTTP `Upgrade` header.
pub const PROTOCOL: &str = "roost-stream/1";
/// The HTTP header in which a manager identifies the original caller of a request that it forwards to an agent.
pub const CALLER_HEADER: &str = "roost-caller";
/// The maximum payload of one frame, in bytes.
pub const FRAME_MAX: usize = 64 * 1024;

/// Kinds of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    /// Client to server: bytes for standard input. An empty one closes it.
    Stdin = 0,
    /// Server to client: bytes of standard output (or of the terminal).
    Stdout = 1,
    /// Server to client: bytes of standard error.
    Stderr = 2,
    /// Client to server: the terminal's size, columns and rows as two big-endian u16.
    Resize = 3,
    /// Server to client, as the last frame: the exit code as a big-endian i32, optionally followed by a message.
    Exit = 4,
    /// Server to client, last: JSON of [`crate::Error`].
    Error = 5,
    /// Client to server: a signal number, one byte.
    Signal = 6,
    /// Server to client, for `attach`: the number of output bytes (big-endian u64) that were skipped because the client read too
    /// slowly. The log still has them.
    Missed = 7,
    /// Server to client, as the first frame of `attach`: one byte with the flags [`OPENED_TERMINAL`] and [`OPENED_INPUT`].
    Opened = 8,
    /// Client to server, for `exec`: the command keeps running after the client disconnects.
    Detach = 9,
}

/// In [`FrameKind::Opened`]: the program has a terminal.
pub const OPENED_TERMINAL: u8 = 1;
/// In [`FrameKind::Opened`]: the client's input reaches the program.
pub const OPENED_INPUT: u8 = 2;

impl FrameKind {
    /// The kind with this number.
    pub const fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            0 => Self::Stdin,
            1 => Self::Stdout,
            2 => Self::Stderr,
            3 => Self::Resize,
            4 => Self::Exit,
            5 => Self::Error,
            6 => Self::Signal,
            7 => Self::Missed,
            8 => Self::Opened,
            9 => Self::Detach,
            _ => return None,
        })
    }
}

/// A request to run a command in a running container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExecRequest {
    /// Which container of the pod; the first when absent.
    #[serde(default)]
    pub container: Option<crate::Name>,
    /// Program and arguments.
    pub command: Vec<String>,
    /// Added to the container's environment.
    #[serde(default)]
    pub env: Vec<String>,
    /// Overrides the container's user.
    #[serde(default)]
    pub user: Option<String>,
    /// Overrides the container's working directory.
    #[serde(default)]
    pub workdir: Option<String>,
    /// Allocates a terminal of this size (columns, rows).
    #[serde(default)]
    pub terminal: Option<(u16, u16)>,
    /// Whether the client sends standard input.
    #[serde(default)]
    pub stdin: bool,
    /// Runs the command in the background, without input and with its output discarded. The response is sent once it has started.
    #[serde(default)]
    pub detached: bool,
    /// Runs the command with all privileges of root on the server, regardless of the container's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub privileged: bool,
    /// Keeps the command running if the connection ends. With `detached`, the exit code is then sent when the command has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outlives_client: bool,
    /// Gives the command the processor before the container's other processes, within the container's limits. Probes use this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub urgent: bool,
}

impl ExecRequest {
    /// Creates a request that runs the command with the container's own user, environment and working directory.
    pub const fn new(container: crate::Name, command: Vec<String>) -> Self {
        Self {
            container: Some(container),
            command,
            env: Vec::new(),
            user: None,
            workdir: None,
            terminal: None,
            stdin: false,
            detached: false,
            privileged: false,
            outlives_client: false,
            urgent: false,
        }
    }
}

/// Selects the files to copy from or to a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveQuery {
    /// The absolute path in the container: the file or directory to pack, or the directory to unpack into.
    pub path: String,
    /// Which container of the pod; the first when absent.
    #[serde(default)]
    pub container: Option<crate::Name>,
    /// If the path is a symbolic link, packs its target.
    #[serde(default)]
    pub follow: bool,
    /// Packs only the files of the container's root file system, and leaves mount points empty.
    #[serde(default)]
    pub own: bool,
    /// Packs a directory's entries under `./` instead of under its name.
    #[serde(default)]
    pub contents: bool,
}

/// A file or directory in a container that differs from the image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileChange {
    /// Absolute path in the container.
    pub path: String,
    /// The kind of change.
    pub kind: ChangeKind,
}

/// How a file differs from the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// The image has no file at this path.
    Added,
    /// The content, owner or permissions changed. For a directory, changed entries count too.
    Changed,
    /// The file was deleted.
    Deleted,
}

/// A process of a container. Its ids are those of the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerProcess {
    /// The process id.
    pub pid: i32,
    /// The id of the parent process.
    pub parent: i32,
    /// The effective user id.
    pub uid: u32,
    /// The CPU time used so far, in seconds.
    pub cpu_seconds: u64,
    /// The first 4 KiB of the command line.
    #[serde(serialize_with = "content::user_text")]
    pub command: String,
}

/// Selects one container of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerQuery {
    /// The container's name. Default: the first container.
    #[serde(default)]
    pub container: Option<crate::Name>,
}

/// A request to attach to a running container's program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttachRequest {
    /// Which container of the pod; the first when absent.
    #[serde(default)]
    pub container: Option<crate::Name>,
    /// Sends all output from the first byte. Otherwise output starts at the current line.
    #[serde(default)]
    pub whole: bool,
}

/// Which log lines to send.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogQuery {
    /// Keeps sending new lines until the program has exited and will not be restarted.
    #[serde(default)]
    pub follow: bool,
    /// Only lines at or after this time.
    #[serde(default)]
    pub since: Option<Timestamp>,
    /// Sends only this many of the last matching lines.
    #[serde(default)]
    pub tail: Option<usize>,
    /// Which container of the pod; the first when absent.
    #[serde(default)]
    pub container: Option<crate::Name>,
    /// For a job: selects the logs of the removed instance that the current one replaced.
    #[serde(default)]
    pub previous: bool,
    /// For a job: selects the instance with this id, because an old and a new one share a name during an upgrade. Default: the
    /// ready one, or else the newest.
    #[serde(default)]
    pub instance: Option<crate::InstanceId>,
    /// Only lines that contain this text. It is case-sensitive, is not a regular expression, and has at most 1,024 bytes.
    #[serde(default)]
    pub grep: Option<String>,
}

/// The maximum length of the text that logs are searched for, in bytes.
const MAX_GREP_BYTES: usize = 1024;

/// Checks the text that logs are searched for.
pub fn check_grep(text: Option<&str>) -> crate::Result<()> {
    match text {
        Some(text) if text.len() > MAX_GREP_BYTES => {
            Err(crate::Error::usage(format!("the text to search for has {} bytes: use at most {MAX_GREP_BYTES}", text.len())))
        }
        Some(text) if text.contains('\n') => Err(crate::Error::usage("the text to search for must be a single line")),
        _ => Ok(()),
    }
}

/// One line of a container's output, or a part of one. Log files store the same JSON, one object per line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// The time at which the end of the line was read from the container.
    #[serde(rename = "t")]
    pub at: Timestamp,
    /// Whether the line came from standard error.
    #[serde(rename = "e", default, skip_serializing_if = "std::ops::Not::not")]
    pub stderr: bool,
    /// The line without its line feed; invalid UTF-8 replaced.
    #[serde(rename = "m", serialize_with = "content::user_text")]
    pub message: String,
    /// Whether the line continues in the next entry of the same stream. This happens for unfinished and very long lines.
    #[serde(rename = "p", default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

impl LogLine {
    /// Whether the line contains the text that is searched for. Every line matches if there is none.
    pub fn contains(&self, text: Option<&str>) -> bool {
        text.is_none_or(|text| self.message.contains(text))
    }
}

/// The response header with an operation's id, on routes whose response is a stream.
pub const OPERATION_HEADER: &str = "roost-operation";
