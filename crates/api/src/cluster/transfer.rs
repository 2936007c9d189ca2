//! Transfers: a container is moved or copied to a server, with its image, its writable layer and its volumes.

use crate::{
    Bytes, Error, InstanceId, Name, Span, Timestamp,
    plan::Placement,
    spec::{ContainerKind, ContainerSpec},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Move or copy a container.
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
    /// Start it on the target. A running container that is moved is always started.
    pub start: bool,
    /// Accept that bind mounts show the target's own files.
    pub skip_binds: bool,
    /// Most bytes of files per second. The last round is not limited.
    pub bandwidth: Option<Bytes>,
    /// How long the source may take to stop. Default: the container's own time.
    pub grace: Option<Span>,
    /// Only say what would be done.
    pub dry_run: bool,
}

/// The answer to a request for a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferAccepted {
    /// The transfer. Absent when there is nothing to do.
    pub id: Option<InstanceId>,
    /// What it does, then what will be different on the target.
    pub summary: Vec<String>,
}

/// Where a transfer stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferState {
    /// Image and files are copied while the source runs.
    Copying,
    /// The source of a move is stopped, and its last changes are copied.
    Stopping,
    /// The container starts on the target. The source is kept.
    Starting,
    /// It has succeeded. The source of a move is being removed.
    Cleaning,
    /// It has failed. The container on the target is being stopped.
    Undoing,
    /// It has failed. The source is back, and the files on the target are being removed.
    Discarding,
    /// It has succeeded.
    Done,
    /// It has failed or was cancelled, and is undone.
    Failed,
}

impl TransferState {
    /// As people read it.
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

/// How far the copying of files is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferProgress {
    /// The round, from 1. It is 0 while the image is fetched and the target lists what it has.
    pub round: u32,
    /// Bytes that were compared in this round.
    pub done: Bytes,
    /// Bytes of all files.
    pub total: Bytes,
    /// Bytes that were sent since the last interruption, without the image.
    pub sent: Bytes,
}

/// A move or a copy of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferView {
    /// Also the id of the instance on the target.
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
    /// Where it stands.
    pub state: TransferState,
    /// When it began.
    pub started: Timestamp,
    /// How far the files are.
    pub progress: TransferProgress,
    /// How often it was interrupted.
    pub interruptions: u32,
    /// How long a running container was down: from the order to stop until it was healthy on the target.
    pub down: Option<Span>,
    /// A server of the transfer that does not answer.
    pub waiting_for: Option<Name>,
    /// Why it failed.
    pub error: Option<Error>,
}

/// What a container does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    /// It does not run.
    Stopped,
    /// It runs or tries to, and is not healthy.
    Running,
    /// It runs and is healthy.
    Serving,
}

/// A transfer under way, with all that a new manager needs to finish or undo it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// What people see.
    pub view: TransferView,
    /// What was asked for.
    pub request: TransferRequest,
    /// The source as an undo restores it.
    pub source: ContainerSpec,
    /// The source's instance.
    pub placement: Placement,
    /// The container on the target.
    pub target: ContainerSpec,
    /// What the source of a move did when it was stopped. The target must do as well.
    pub activity: Activity,
    /// An instance that is in no plan and still has its address: the source after the switch, or the target after an undo.
    pub parked: Option<Placement>,
    /// Since when a container that ran is down.
    pub stopped: Option<Timestamp>,
    /// When the target was seen to run.
    pub up: Option<Timestamp>,
    /// Its volumes that both servers reach. They are not copied.
    #[serde(default)]
    pub shared: Vec<String>,
}

impl Transfer {
    /// Whether only the transfer may change the container of this name.
    pub fn locks(&self, name: &str) -> bool {
        let is_decided = matches!(self.view.state, TransferState::Cleaning | TransferState::Discarding);
        !is_decided && (self.view.container.as_str() == name || self.view.name.as_str() == name)
    }

    /// The files on the source.
    pub fn source_files(&self) -> InstanceFiles {
        self.files(self.placement.id, &self.source)
    }

    /// The files on the target.
    pub fn target_files(&self) -> InstanceFiles {
        self.files(self.view.id, &self.target)
    }

    fn files(&self, id: InstanceId, spec: &ContainerSpec) -> InstanceFiles {
        let containers = spec.template.containers.iter().map(|container| (container.name.clone(), container.kind)).collect();
        let volumes = self.source.template.volumes().map(str::to_owned).zip(spec.template.volumes().map(str::to_owned));
        InstanceFiles {
            id,
            containers,
            volumes: volumes.filter(|(name, _)| !self.shared.contains(name)).collect(),
            moves: self.view.moves,
        }
    }
}

/// To an agent: its side of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceFiles {
    /// The instance on this server.
    pub id: InstanceId,
    /// Its containers.
    pub containers: Vec<(Name, ContainerKind)>,
    /// The names of its volumes on this server, by their names on the source.
    pub volumes: std::collections::BTreeMap<String, String>,
    /// A move takes the logs along, and its last round waits until the source is stopped. A copy freezes the source for that round.
    pub moves: bool,
}
