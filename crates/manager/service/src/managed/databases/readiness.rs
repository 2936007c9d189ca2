//! Waits until the containers of a database instance have applied its stored spec.
//!
//! A healthy container proves nothing, because it was healthy before the change too. Its agent acknowledges an assignment only
//! after the container's script has applied the new files or has failed to, so a container is judged only after that.

use super::{Databases, find_db};
use crate::state::{records, view};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    readiness::{self, BLOCKED_GRACE, DbContainer, Goal, Needed, Verdict},
    report::InstanceReport,
    resource::{Db, Kind, Record, ResourceContainer},
};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest wait for an instance. It is long because an image and a replica's data may have to be copied.
const READY_TIMEOUT: Duration = Duration::from_secs(600);
/// The interval between two evaluations of an instance that is not ready.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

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

fn report_of<'a>(state: &'a ClusterState, container: &Name) -> Option<&'a InstanceReport> {
    state.report_of(state.container_plans.get(container)?.placement.as_ref()?)
}

/// Adds the last output of the first container that does not serve and has any. A stack's rollback removes it with its log.
fn with_last_lines(state: &ClusterState, containers: &[DbContainer], mut error: Error) -> Error {
    let down = containers.iter().map(|one| &one.summary).filter(|one| !one.serves);
    let mut outputs = down.filter_map(|one| Some((&one.name, &report_of(state, &one.name)?.last_lines)));
    if let Some((name, lines)) = outputs.find(|(_, lines)| !lines.is_empty()) {
        error.details.push(format!("last lines of {name}:"));
        error.details.extend(lines.iter().map(|line| format!("  {line}")));
    }
    error
}

/// Judges an instance whose live servers have acknowledged its spec.
fn judge(state: &ClusterState, record: &Record, needed: Needed) -> Verdict {
    let observe = |summary: ResourceContainer| {
        let liveness = summary.server.as_ref().map(|server| state.liveness(server));
        let has_undelivered_files = view::undelivered(state, &summary.name).next().is_some();
        DbContainer { summary, liveness, has_undelivered_files }
    };
    let containers: Vec<DbContainer> = view::record_containers(state, record).into_iter().map(observe).collect();
    match readiness::verdict(Goal::Database { primary: &record.name, containers: &containers, needed }) {
        Verdict::Failed(error) => Verdict::Failed(with_last_lines(state, &containers, error)),
        other => other,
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
                    Verdict::Ready(_) | Verdict::Warning(_) => return Ok(()),
                    Verdict::Failed(error) => return Err(error),
                    Verdict::Pending(_) | Verdict::Tolerated { .. } => blocked_since = None,
                    Verdict::Blocked(error) => {
                        if blocked_since.get_or_insert_with(base::env::timer).elapsed() >= BLOCKED_GRACE {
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

    async fn readiness_once_acknowledged(&self, instance: &InstanceRef, needed: Needed) -> Result<Verdict> {
        let db = instance.spec(&self.cluster.state())?.clone();
        if let Some(replica) = &db.replica {
            self.agents.wait_for_server(replica).await;
        }
        if db.stopped {
            return Ok(Verdict::Ready("stopped".to_owned()));
        }
        let state = self.agents.wait_for_server(&db.server).await;
        Ok(judge(&state, &*records::find(&state, Kind::Db, &instance.name)?, needed))
    }
}
