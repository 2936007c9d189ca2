//! Transfers: a container is moved or copied to a server, with its image, its writable layer and its volumes.

use crate::{
    Bytes, Error, InstanceId, Name, Span, Timestamp,
    collections::CollectMap as _,
    plan::Placement,
    spec::{ContainerKind, ContainerSpec},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to move or copy a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TransferRequest {
    /// The target server. Default: the server that the request comes from.
    pub server: Option<Name>,
    /// The name on the target. Default: the same for a move, `<container>-<server>` for a copy.
    pub name: Option<Name>,
    /// Remove the source once the container runs on the target.
    #[serde(rename = "move")]
    pub moves: bool,
    /// Starts the container on the target. A running container that is moved is always started.
    pub start: bool,
    /// Proceeds even though bind mounts are not copied. On the target, they show that server's own files.
    pub skip_binds: bool,
    /// The bandwidth limit for files, in bytes per second. It does not apply to the final copy pass, for which the source is
    /// stopped or frozen.
    pub bandwidth: Option<Bytes>,
    /// The grace period for stopping the source. Default: the container's own.
    pub grace: Option<Span>,
    /// Only reports what would be done.
    pub dry_run: bool,
}

/// The response to a transfer request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferAccepted {
    /// The transfer's id. It is absent if there is nothing to do.
    pub id: Option<InstanceId>,
    /// A description of the transfer, followed by what will be different on the target.
    pub summary: Vec<String>,
    /// The id of the operation that runs the transfer. It is absent if there is nothing to do, and in a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}

/// The phase of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferState {
    /// Image and files are copied while the source runs.
    Copying,
    /// The source of a move is stopped, and its last changes are copied.
    Stopping,
    /// The container starts on the target. The source is kept.
    Starting,
    /// The transfer has succeeded, and the source of a move is being removed.
    Cleaning,
    /// The transfer has failed, and the container on the target is being stopped.
    Undoing,
    /// The transfer has failed. The source is restored, and the files on the target are being removed.
    Discarding,
    /// The transfer has succeeded.
    Done,
    /// The transfer failed or was cancelled, and has been undone.
    Failed,
}

impl TransferState {
    /// Returns the state's display name.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Stopping => "stopping",
            Self::Starting => "starting",
            Self::Cleaning => "cleaning",
            Self::Undoing => "undoing",
            Self::Discarding => "discarding",
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

/// The progress of a transfer's file copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferProgress {
    /// The current copy pass over the files, starting at 1. It is 0 while the image is fetched and the target lists its existing
    /// files.
    pub round: u32,
    /// The bytes of files that the current copy pass has compared between source and target.
    pub done: Bytes,
    /// The total size of all files.
    pub total: Bytes,
    /// Bytes that were sent since the last interruption, without the image.
    pub sent: Bytes,
}

/// A move or a copy of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferView {
    /// The transfer's id, which is also the id of the instance on the target.
    pub id: InstanceId,
    /// The source container.
    pub container: Name,
    /// The source server.
    pub from: Name,
    /// The container's name on the target.
    pub name: Name,
    /// The target server.
    pub to: Name,
    /// Whether the source is removed.
    #[serde(rename = "move")]
    pub moves: bool,
    /// The current phase.
    pub state: TransferState,
    /// The time at which the transfer started.
    pub started: Timestamp,
    /// The progress of the file copy.
    pub progress: TransferProgress,
    /// The number of times that the transfer was interrupted.
    pub interruptions: u32,
    /// How long a running container was down: from the order to stop until it was healthy on the target.
    pub down: Option<Span>,
    /// The source or target server, if the transfer is waiting for it to respond.
    pub waiting_for: Option<Name>,
    /// The error, if the transfer failed.
    pub error: Option<Error>,
    /// The id of the operation that runs the transfer. It is absent for transfers that ended before format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}

/// Whether a container is stopped, running or healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    /// The container is not running.
    Stopped,
    /// The container is running or starting, but is not healthy.
    Running,
    /// The container is running and healthy.
    Serving,
}

/// The stored record of a transfer in progress, with everything that a new manager needs to finish or undo it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The part that is shown to users.
    pub view: TransferView,
    /// The original request.
    pub request: TransferRequest,
    /// The source container's spec, which an undo restores.
    pub source: ContainerSpec,
    /// The server and address of the source container's instance.
    pub placement: Placement,
    /// The container on the target.
    pub target: ContainerSpec,
    /// Whether the source of a move was stopped, running or healthy before the move stopped it. The target must reach at least
    /// that state.
    pub activity: Activity,
    /// An instance that has left the plan but keeps its address reserved: the source once the target has replaced it, or the
    /// target after the transfer was undone.
    pub parked: Option<Placement>,
    /// The time at which the running source was stopped.
    pub stopped: Option<Timestamp>,
    /// The time at which the target was first seen running.
    pub up: Option<Timestamp>,
    /// The container's volumes that both servers can access. They are not copied.
    #[serde(default)]
    pub shared: Vec<String>,
}

impl Transfer {
    /// Whether the transfer blocks other changes to the container with this name. It locks its source and target until clean-up
    /// starts.
    pub fn locks(&self, name: &str) -> bool {
        let is_decided = matches!(self.view.state, TransferState::Cleaning | TransferState::Discarding);
        !is_decided && (self.view.container.as_str() == name || self.view.name.as_str() == name)
    }

    /// Returns the description of the files on the source server.
    pub fn source_files(&self) -> InstanceFiles {
        self.files(self.placement.id, &self.source)
    }

    /// Returns the description of the files on the target server.
    pub fn target_files(&self) -> InstanceFiles {
        self.files(self.view.id, &self.target)
    }

    fn files(&self, id: InstanceId, spec: &ContainerSpec) -> InstanceFiles {
        let containers = spec.template.containers.iter().map(|container| (container.name.clone(), container.kind)).collect_map();
        let volumes = self.source.template.volumes().map(str::to_owned).zip(spec.template.volumes().map(str::to_owned));
        InstanceFiles {
            id,
            containers,
            volumes: volumes.filter(|(name, _)| !self.shared.contains(name)).collect(),
            moves: self.view.moves,
        }
    }
}

/// Tells the agent on the source or target server which instance's files and volumes a transfer copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceFiles {
    /// The instance on this server.
    pub id: InstanceId,
    /// The name and kind of each of the instance's containers.
    pub containers: Vec<(Name, ContainerKind)>,
    /// Maps each volume's name on the source to its name on this server.
    pub volumes: std::collections::BTreeMap<String, String>,
    /// Whether this is a move. A move includes the logs, and its final copy pass waits until the source has stopped. A copy
    /// freezes the source for that pass instead.
    pub moves: bool,
}
