//! The ledger: this server's last assignment and its per-pod records, stored on disk.
//!
//! The [`journal`] holds the assignment, and each `pods/<id>.json` holds a [`PodRecord`]. After a power cut the manager resends
//! whatever was lost.
//!
//! `pods/<id>.started` is a copy of a task's record. It is flushed before the task starts, so that a power cut does not repeat it.
//!
//! *Invariant:* an assignment is rejected if it has an older generation, or the same generation with different content.

mod file;
mod journal;
mod stamps;

pub use file::LedgerError;

use crate::files::projected::FileVersions;
use base::disk;
use driver::runtime::{PodState, PodStatus};
use file::{TEMP_EXTENSION, load, remove, store, store_small};
use journal::Journal;
use model::{
    assignment::Assignment,
    primitives::{
        name::{InstanceId, Name},
        quantity::Span,
    },
    report::Crash,
    spec::{ContainerKind, Limits, default_grace},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
    sync::Arc,
};

/// Extension of the copy of a task's record that is flushed before the task starts, and never rewritten.
const STARTED_EXTENSION: &str = "started";

/// The reason why an assignment is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignmentRejected {
    /// The assignment is older than the current one.
    #[error("assignment of generation {offered} refused: this server already has generation {held}")]
    Older {
        /// The generation of the rejected assignment.
        offered: u64,
        /// The generation of the current assignment.
        held: u64,
    },
    /// The assignment has the current generation but different content.
    #[error("assignment of generation {0} refused: it differs from the one that this server received under the same generation")]
    Different(u64),
    /// The assignment is for another server.
    #[error("assignment for server {offered} refused: this is server {own}")]
    WrongServer {
        /// The server that the assignment is for.
        offered: Name,
        /// The name of this server.
        own: Name,
    },
    /// A pod refers to a template that the assignment does not contain.
    #[error("assignment refused: {0} refers to template {1:?}, which is not in it")]
    NoTemplate(String, String),
}

/// The state of a pod that the agent saves on disk, because it cannot be observed through the drivers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodRecord {
    /// The pod's name as shown to users.
    pub display: String,
    /// The kind of container, which selects the runtime.
    pub kind: ContainerKind,
    /// The grace period for stopping the pod.
    pub grace: Span,
    /// The number of requested restarts (`PodAssignment::restarts`) when the pod was last started. A higher number in the
    /// assignment is a new request. If this is `None`, no request counts as new.
    pub asked: Option<u32>,
    /// The number of times the pod has been started.
    pub starts: u32,
    /// The value of `starts` before the last start that a user requested. Later restarts were caused by the restart policy.
    #[serde(default)]
    pub asked_at: u32,
    /// Whether the agent stopped the pod in order to restart it, for example after a failed probe. The pod is then started again
    /// regardless of its restart policy.
    #[serde(default)]
    pub revived: bool,
    /// Whether the last run was cut short, as by a shutdown of the server. Its exit code then says nothing about the program's
    /// work, and counts as unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
    /// Whether the pod was healthy when its health last changed. After an agent restart, this keeps a healthy pod in DNS and
    /// routes.
    pub healthy: bool,
    /// Whether the pod was stopped deliberately.
    pub halted: bool,
    /// Whether a start was attempted and has not been confirmed to have succeeded.
    pub starting: bool,
    /// Set if the pod has failed permanently.
    pub failed: Option<Failure>,
    /// The versions of the pod's projected files. If they are unknown (`None`), the assigned versions are assumed.
    #[serde(default)]
    pub given: Option<FileVersions>,
    /// The resource limits applied to each container. If they are unknown (`None`), the assigned limits are assumed.
    #[serde(default)]
    pub limits: Option<Vec<Limits>>,
    /// The volumes that the pod was last started with.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
    /// The names of the volume write leases that the pod was last started with.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub leases: BTreeSet<String>,
    /// The pod's first container, whose log is shown by default. It is needed after the template has left the assignment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub main_container: Option<Name>,
    /// The job whose run the pod belongs to. That job's logs include the pod's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_of: Option<Name>,
    /// Whether the pod's files bypass the trash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disposable: bool,
    /// The latest crash since the last start that a user requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_crash: Option<Crash>,
    /// The pre-stop hooks, by container. They must also run once the pod has left the assignment.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pre_stop: BTreeMap<Name, model::spec::ContainerHook>,
    /// When the run before the latest one started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_start: Option<model::Timestamp>,
    /// Whether the run before the latest one was of a system container, and was killed before it had shut down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_killed: bool,
    /// Whether the containers of the latest run restart by themselves. An older agent starts no pod in that way.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub independent_containers: bool,
    /// Whether the containers of the latest run are separate services.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub separate_services: bool,
    /// The template's `restart_pause` in the latest run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_pause: Option<model::Span>,
    /// The exits of single containers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub containers: BTreeMap<Name, ContainerHistory>,
}

/// What a pod's record keeps about one container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerHistory {
    /// The number of exits after which only this container was to be started again.
    pub exits: u32,
    pub last_exit: model::report::ContainerExit,
}

impl PodRecord {
    /// Returns the number of automatic restarts since the last start that a user requested.
    pub const fn restarts(&self) -> u32 {
        self.starts.saturating_sub(self.asked_at).saturating_sub(1)
    }

    /// Removes from the pod's status how its run ended, if that run was interrupted.
    pub fn mask_exit(&self, status: Option<PodStatus>) -> Option<PodStatus> {
        status.map(|status| match status.state {
            PodState::Stopped if self.interrupted => {
                PodStatus { exit_code: None, oom_killed: false, message: None, turns: BTreeMap::new(), ..status }
            }
            _ => status,
        })
    }

    /// Creates the record of a pod that has never been started.
    pub const fn new(display: String, kind: ContainerKind) -> Self {
        let grace = default_grace();
        Self {
            display,
            kind,
            grace,
            asked: None,
            starts: 0,
            asked_at: 0,
            revived: false,
            interrupted: false,
            healthy: false,
            halted: false,
            starting: false,
            failed: None,
            limits: None,
            given: None,
            volumes: BTreeSet::new(),
            leases: BTreeSet::new(),
            main_container: None,
            run_of: None,
            disposable: false,
            last_crash: None,
            pre_stop: BTreeMap::new(),
            previous_start: None,
            was_killed: false,
            independent_containers: false,
            separate_services: false,
            restart_pause: None,
            containers: BTreeMap::new(),
        }
    }
}

/// Describes why a pod failed permanently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub message: String,
    /// The last lines of the container's output.
    pub last_lines: Vec<String>,
    /// The shell-style exit code (126 or 127) if the program could not be started.
    #[serde(default)]
    pub exit_code: Option<i32>,
}

/// A handle to the ledger's directory. Its methods block.
#[derive(Clone, Debug)]
pub struct Ledger {
    directory: PathBuf,
    journal: Arc<Journal>,
    pub stamps: Arc<stamps::Stamps>,
}

impl Ledger {
    /// Opens the ledger, creating its directories or migrating an older format if needed.
    pub fn open(directory: impl Into<PathBuf>) -> Result<Self, LedgerError> {
        let directory = directory.into();
        let ledger =
            Self { journal: Arc::new(Journal::new(&directory)), stamps: Arc::new(stamps::Stamps::open(&directory)?), directory };
        let pods = ledger.pods_dir();
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&pods);
        made.map_err(|source| LedgerError::Io { path: pods, source })?;
        ledger.remove_temp_files();
        ledger.journal.migrate()?;
        Ok(ledger)
    }

    /// Removes temporary files left by an agent that died while writing. Errors are ignored, because the files are harmless.
    fn remove_temp_files(&self) {
        let entries = [self.directory.clone(), self.pods_dir()].into_iter().filter_map(|directory| fs::read_dir(directory).ok());
        for path in entries.flatten().flatten().map(|entry| entry.path()) {
            if path.extension().is_some_and(|extension| extension == TEMP_EXTENSION) {
                let _ = fs::remove_file(path);
            }
        }
    }

    /// Reads the last assignment. After a power cut, the result may be an earlier one or none.
    pub fn assignment(&self) -> Result<Option<Assignment>, LedgerError> {
        self.journal.read()
    }

    /// Flushes the assignment to disk if no manager could replace it after a power cut. Without new WireGuard keys the server would
    /// be cut off, only the assignment records strays and holds, and the agent of a manager has no other list of the other managers.
    pub fn flush_if_irreplaceable(&self, written: &Assignment) -> Result<(), LedgerError> {
        let is_irreplaceable = !written.network.mesh.successors.is_empty()
            || written.sections.contains_key(model::report::strays::SECTION)
            || written.pods.values().any(|pod| pod.held.is_some())
            || written.managers.iter().any(|manager| manager.server == written.server);
        if is_irreplaceable { self.flush() } else { Ok(()) }
    }

    /// Flushes the assignment to the disk.
    pub fn flush(&self) -> Result<(), LedgerError> {
        self.journal.flush()
    }

    /// Reads the records of all pods.
    pub fn records(&self) -> Result<BTreeMap<InstanceId, PodRecord>, LedgerError> {
        let mut records = BTreeMap::new();
        let directory = self.pods_dir();
        for entry in fs::read_dir(&directory).map_err(|source| LedgerError::Io { path: directory.clone(), source })?.flatten() {
            let name = entry.file_name();
            let id = name.to_str().and_then(|name| name.strip_suffix(".json")).and_then(|id| id.parse().ok());
            if let Some(id) = id
                && let Some(record) = load(&entry.path())?
            {
                records.insert(id, record);
            }
        }
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in entries.filter(|path| path.extension().is_some_and(|extension| extension == STARTED_EXTENSION)) {
            if let Some(id) = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok())
                && let Some(started) = load::<PodRecord>(&path)?
            {
                let record = records.entry(id).or_insert(started);
                record.starts = record.starts.max(1);
            }
        }
        Ok(records)
    }

    pub fn write_assignment(&self, assignment: &Arc<Assignment>) -> Result<(), LedgerError> {
        self.journal.write(assignment)
    }

    /// Writes a pod's record. That of an interrupted pod is flushed, because it replaces one that had to survive a power cut.
    pub fn write_record(&self, id: InstanceId, record: &PodRecord) -> Result<(), LedgerError> {
        if record.interrupted { self.flush_record(id, record) } else { store_small(&self.record_path(id), record) }
    }

    /// Records durably that a pod which may run only once is about to start, so that it is not started again after a power cut.
    pub fn flush_start(&self, id: InstanceId, record: &PodRecord) -> Result<(), LedgerError> {
        let path = self.record_path(id).with_extension(STARTED_EXTENSION);
        self.store_and_flush(path, &PodRecord { starting: false, ..record.clone() })
    }

    /// Writes a pod's record so that it survives a power cut.
    pub fn flush_record(&self, id: InstanceId, record: &PodRecord) -> Result<(), LedgerError> {
        self.store_and_flush(self.record_path(id), record)
    }

    fn store_and_flush(&self, path: PathBuf, record: &PodRecord) -> Result<(), LedgerError> {
        store(&path, record)?;
        let flush = |path: PathBuf| disk::sync(&path).map_err(|source| LedgerError::Io { path, source });
        flush(path).and_then(|()| flush(self.pods_dir()))
    }

    /// Deletes a pod's record, if it exists. The assignment is flushed first, because one that still listed the pod after a power
    /// cut would start it again.
    pub fn remove_record(&self, id: InstanceId) -> Result<(), LedgerError> {
        if let Err(error) = self.flush() {
            tracing::debug!(%id, %error, "the assignment cannot be flushed");
        }
        remove(self.record_path(id).with_extension(STARTED_EXTENSION))?;
        remove(self.record_path(id))
    }

    /// Deletes the stored assignment, if it exists.
    pub fn remove_assignment(&self) -> Result<(), LedgerError> {
        self.journal.remove()
    }

    fn pods_dir(&self) -> PathBuf {
        self.directory.join("pods")
    }

    fn record_path(&self, id: InstanceId) -> PathBuf {
        self.pods_dir().join(format!("{id}.json"))
    }
}

/// Checks whether `offered` may replace the current assignment `held`. Returns `Ok(false)` if they are identical.
pub fn admit(own: &Name, held: Option<&Arc<Assignment>>, offered: &Assignment) -> Result<bool, AssignmentRejected> {
    if offered.server != *own {
        return Err(AssignmentRejected::WrongServer { offered: offered.server.clone(), own: own.clone() });
    }
    // The unchanged pods have been checked, unless a template has gone.
    let checked = held.filter(|held| held.templates.keys().all(|key| offered.templates.contains_key(key)));
    let mut unchecked = offered.changed_pods(checked.map(Arc::as_ref)).into_iter().filter_map(|id| offered.pods.get(&id));
    if let Some(pod) = unchecked.find(|pod| !offered.templates.contains_key(&pod.template)) {
        return Err(AssignmentRejected::NoTemplate(pod.display.clone(), pod.template.clone()));
    }
    match held {
        None => Ok(true),
        Some(held) if offered.generation > held.generation => Ok(true),
        Some(held) if offered.generation < held.generation => {
            Err(AssignmentRejected::Older { offered: offered.generation, held: held.generation })
        }
        Some(held) if **held == *offered => Ok(false),
        Some(_) => Err(AssignmentRejected::Different(offered.generation)),
    }
}

#[cfg(test)]
mod released_format;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use std::path::Path;

    #[test]
    fn what_was_written_is_there_for_the_next_agent() {
        let directory = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(directory.path()).unwrap();
        assert_eq!(ledger.assignment().unwrap(), None);
        let mut assignment = testing::assignment(4);
        assignment.pods.insert(InstanceId(0x2a), testing::pod("c1", 5));
        ledger.write_assignment(&Arc::new(assignment.clone())).unwrap();
        let record = PodRecord { starts: 2, ..PodRecord::new("c1".to_owned(), ContainerKind::App) };
        ledger.write_record(InstanceId(0x2a), &record).unwrap();
        let next = Ledger::open(directory.path()).unwrap();
        assert_eq!(next.assignment().unwrap(), Some(assignment));
        assert_eq!(next.records().unwrap(), BTreeMap::from([(InstanceId(0x2a), record)]));
        next.remove_record(InstanceId(0x2a)).unwrap();
        next.remove_record(InstanceId(0x2a)).unwrap();
        next.remove_assignment().unwrap();
        assert!(next.records().unwrap().is_empty() && next.assignment().unwrap().is_none());
    }

    #[test]
    fn a_torn_file_counts_as_none_and_a_newer_one_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(directory.path()).unwrap();
        fs::write(ledger.journal.path(), b"{\"version\":1,\"assi").unwrap();
        assert_eq!(ledger.assignment().unwrap(), None);
        fs::write(ledger.journal.path(), b"{\"version\":3,\"else\":1}").unwrap();
        let error = ledger.assignment().unwrap_err().to_string();
        assert!(error.ends_with("has version 3, this agent knows up to 2: use the newer agent"), "{error}");
    }

    #[test]
    fn writes_fall_back_to_in_place_and_temp_files_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(directory.path()).unwrap();
        ledger.write_assignment(&Arc::new(testing::assignment(4))).unwrap();
        // The first write of the next agent replaces the file.
        let ledger = Ledger::open(directory.path()).unwrap();
        // A directory at the temporary file's path simulates a disk with no space for another file.
        let beside = ledger.journal.path().with_extension(TEMP_EXTENSION);
        fs::create_dir(&beside).unwrap();
        ledger.write_assignment(&Arc::new(testing::assignment(5))).unwrap();
        assert_eq!(ledger.assignment().unwrap(), Some(testing::assignment(5)));
        assert!(ledger.write_record(InstanceId(1), &PodRecord::new("c1".to_owned(), ContainerKind::App)).is_ok());
        fs::remove_dir(&beside).unwrap();
        fs::write(&beside, "half").unwrap();
        fs::write(ledger.pods_dir().join("01.new"), "half").unwrap();
        Ledger::open(directory.path()).unwrap();
        let left = |directory: &Path| fs::read_dir(directory).unwrap().count();
        assert_eq!((left(directory.path()), left(&ledger.pods_dir())), (3, 1));
    }

    #[test]
    fn older_and_different_assignments_are_refused_and_the_same_is_nothing_new() {
        let own = testing::name("s1");
        let held = Arc::new(testing::assignment(5));
        let mut different = testing::assignment(5);
        different.pods.insert(InstanceId(1), testing::pod("c1", 5));
        assert_eq!(admit(&own, None, &held), Ok(true));
        assert_eq!(admit(&own, Some(&held), &testing::assignment(6)), Ok(true));
        assert_eq!(admit(&own, Some(&held), &testing::assignment(5)), Ok(false));
        assert_eq!(admit(&own, Some(&held), &different), Err(AssignmentRejected::Different(5)));
        assert_eq!(admit(&own, Some(&held), &testing::assignment(4)), Err(AssignmentRejected::Older { offered: 4, held: 5 }));
        assert!(matches!(admit(&testing::name("s2"), None, &held), Err(AssignmentRejected::WrongServer { .. })));
        let complete = Arc::new(different.clone());
        different.templates.clear();
        assert!(matches!(admit(&own, Some(&complete), &different), Err(AssignmentRejected::NoTemplate(..))));
        assert!(matches!(admit(&own, None, &different), Err(AssignmentRejected::NoTemplate(..))));
    }
}
