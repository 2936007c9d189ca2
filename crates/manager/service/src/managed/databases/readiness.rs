//! Waits until the containers of a database instance have applied its stored spec.
//!
//! A healthy container proves nothing, because it was healthy before the change too. Its agent acknowledges an assignment only
//! after the container's script has applied the new files or has failed to, so a container is judged only after that.

use super::{Databases, find_db};
use crate::state::{records, view};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::server::Liveness,
    resource::{Db, Kind, Record, ResourceContainer},
    view::InstanceState,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest wait for an instance. It is long because an image and a replica's data may have to be copied.
const READY_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a [`Readiness::Blocked`] may last. A busy server can stop reporting briefly, and an agent retries a failed delivery.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between two evaluations of an instance that is not ready.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// What a user must know about a change that is stored but not in effect.
pub const KEPT: &str = "the change is kept, and takes effect as soon as it can";

/// Identifies an instance in an operation's data, so that the operation never acts on a later instance of the same name.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRef {
    pub name: Name,
    created: Timestamp,
}

impl InstanceRef {
    pub fn find(state: &ClusterState, name: &Name) -> Result<Self> {
        Ok(Self { name: name.clone(), created: records::find(state, Kind::Db, name)?.created })
    }

    /// Returns the instance's spec. Fails if the instance has been deleted.
    pub fn spec<'a>(&self, state: &'a ClusterState) -> Result<&'a Db> {
        if Self::find(state, &self.name)? != *self {
            return Err(Error::conflict(format!("db {} was replaced meanwhile", self.name)));
        }
        find_db(state, &self.name)
    }
}

/// The containers that a wait needs. A replica that is not needed counts only while it serves, because it reads the spec again
/// when it starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needed {
    /// The primary, for a change of users or clients. Such a change does not wait for a primary that cannot be placed.
    Access,
    Primary,
    All,
}

enum Readiness {
    Ready,
    Starting,
    /// The change cannot be applied now, but that may pass.
    Blocked(Error),
    Failed(Error),
}

/// Judges an instance whose live servers have acknowledged its spec.
fn readiness(state: &ClusterState, record: &Record, needed: Needed) -> Readiness {
    let runs = view::record_containers(state, record);
    if runs.iter().all(|one| one.name != record.name) {
        return Readiness::Starting;
    }
    let is_alive = |one: &ResourceContainer| one.server.as_ref().is_some_and(|server| state.liveness(server) == Liveness::Alive);
    let counted = runs.iter().filter(|one| one.name == record.name || needed == Needed::All || one.serves && is_alive(one));
    let mut all = counted.map(|one| container_readiness(state, one, needed));
    all.find(|one| !matches!(one, Readiness::Ready)).unwrap_or(Readiness::Ready)
}

fn container_readiness(state: &ClusterState, container: &ResourceContainer, needed: Needed) -> Readiness {
    let name = &container.name;
    let why = container.message.clone().unwrap_or_else(|| container.state.to_string());
    let not_applied = || Error::failed(format!("{name}: {why}")).detail(KEPT).hint(format!("see: roost why {name}"));
    let is_down = matches!(container.state, InstanceState::Failed | InstanceState::BackOff | InstanceState::Unhealthy);
    match container.server.as_ref().map(|server| state.liveness(server)) {
        Some(Liveness::Lost | Liveness::AgentAway) => {
            Readiness::Blocked(Error::unreachable(format!("the server of {name} does not answer: {KEPT}")))
        }
        None if needed == Needed::Access && container.message.is_some() => Readiness::Blocked(not_applied()),
        None | Some(Liveness::Unknown) => Readiness::Starting,
        Some(Liveness::Alive) if is_down && needed == Needed::Access => Readiness::Failed(not_applied()),
        Some(Liveness::Alive) if is_down => {
            Readiness::Failed(Error::not_placed(format!("{name} does not start: {why}")).hint(format!("see: roost logs {name}")))
        }
        Some(Liveness::Alive) if !container.serves => Readiness::Starting,
        Some(Liveness::Alive) if view::undelivered(state, name).next().is_some() => Readiness::Blocked(not_applied()),
        Some(Liveness::Alive) => Readiness::Ready,
    }
}

impl Databases {
    /// Waits until the needed containers run with a spec that is at least as new as the one stored now, or the instance is
    /// stopped. An error of the kind `NotPlaced` means that a container does not start.
    pub(super) async fn wait_until_applied(&self, instance: &InstanceRef, needed: Needed) -> Result<()> {
        let (name, mut blocked_since) = (&instance.name, None);
        let applied = async {
            loop {
                match self.readiness_once_acknowledged(instance, needed).await? {
                    Readiness::Ready => return Ok(()),
                    Readiness::Failed(error) => return Err(error),
                    Readiness::Starting => blocked_since = None,
                    Readiness::Blocked(error) => {
                        if blocked_since.get_or_insert_with(base::env::timer).elapsed() >= BLOCKED_TIMEOUT {
                            return Err(error);
                        }
                    }
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(READY_TIMEOUT, applied).await.unwrap_or_else(|_| {
            let error = Error::not_placed(format!("{name} has not applied the change after {} s", READY_TIMEOUT.as_secs()));
            Err(error.hint(format!("see: roost why {name}")))
        })
    }

    async fn readiness_once_acknowledged(&self, instance: &InstanceRef, needed: Needed) -> Result<Readiness> {
        let db = instance.spec(&self.cluster.state())?.clone();
        if let Some(replica) = &db.replica {
            self.agents.wait_for_server(replica).await;
        }
        if db.stopped {
            return Ok(Readiness::Ready);
        }
        let state = self.agents.wait_for_server(&db.server).await;
        Ok(readiness(&state, &*records::find(&state, Kind::Db, &instance.name)?, needed))
    }
}
