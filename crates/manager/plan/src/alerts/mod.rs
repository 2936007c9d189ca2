//! Decides which alerts fire. [`detect`] lists what is wrong at one moment, [`report`] groups that by its causes, and [`Tracker`]
//! turns what lasts into alerts.

mod data;
mod dependencies;
mod disks;
mod incidents;
mod overload;
mod paths;
mod planned;
mod service_probes;
mod shared_storage;
mod sites;
mod standbys;
mod tracker;
mod undone_work;
mod updates;
mod workloads;
mod writes;

pub use disks::{DiskSample, DiskTrend};
pub use incidents::report;
pub use service_probes::{CommitOutcome, CommitTests, Measured, report_split_addresses, vrrp_containers};
pub use sites::probe_targets;
pub use standbys::{StandbyGaps, strict_replicas};
pub use tracker::{AlertRecord, Tracker};

use api::{
    ClusterState, Name, Timestamp,
    alert::{AlertSettings, Condition},
    backup::BackupView,
    network::{connectivity::Outcome, request_chain::Status},
    object::{ObjectKind, ObjectRef},
    project::ProjectId,
    resource::frontend::https::CertificateView,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddrV4,
};

/// Identifies a problem. At most one alert fires for each key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AlertKey {
    pub condition: Condition,
    pub project: ProjectId,
    pub object: ObjectRef,
}

impl AlertKey {
    fn new(condition: Condition, object: ObjectRef) -> Self {
        Self { condition, project: ProjectId::of(&object.name), object }
    }

    /// Returns the key under which a project is told about a lost server.
    fn lost_server(server: &Name, project: ProjectId) -> Self {
        Self { condition: Condition::ServerLost, project, object: ObjectRef::new(ObjectKind::Server, server) }
    }
}

/// A problem at one moment.
#[derive(Clone, Debug, Default)]
pub struct Symptom {
    pub summary: String,
    pub cause: String,
    pub next_command: String,
    /// The job or container whose explanation completes the cause. Explaining is slow, so it waits until the alert fires.
    pub workload: Option<Name>,
    /// The problem that this one follows from.
    pub root: Option<AlertKey>,
    /// When the problem began, if a check has seen it before the alerts did.
    pub since: Option<Timestamp>,
    /// Effects that have no condition of their own.
    pub consequences: Vec<String>,
    /// The objects that have those effects.
    pub affected: Vec<ObjectRef>,
    /// How the title of an effect names this problem together with its own cause. By default, a title names the deepest cause.
    pub as_cause: Option<String>,
    /// The database whose replica `next_command` promotes. That command is then the one of the whole incident.
    pub promote: Option<Name>,
}

impl Symptom {
    fn new(summary: String, cause: String, next_command: String) -> Self {
        Self { summary, cause, next_command, ..Self::default() }
    }
}

/// All problems at one moment.
#[derive(Debug, Default)]
pub struct Detection {
    pub symptoms: BTreeMap<AlertKey, Symptom>,
    /// What could not be checked. Such an alert neither fires nor resolves.
    pub unknown: BTreeSet<AlertKey>,
    /// The problems that a silence covers. The caller of [`Tracker::step`] adds them.
    pub silenced: BTreeSet<AlertKey>,
}

/// The measurements that are not part of the cluster state.
#[derive(Default)]
pub struct Observations {
    pub backups: Vec<BackupView>,
    pub certificates: Vec<CertificateView>,
    pub disks: BTreeMap<ObjectRef, DiskTrend>,
    pub measured: Measured,
    /// Whether backends accept connections, by web server.
    pub probes: BTreeMap<Name, BTreeMap<SocketAddrV4, Outcome>>,
    /// The status of each database's replica, if it answered.
    pub replicas: BTreeMap<Name, Status>,
    /// The responses, and the errors among them, of the last five minutes by the stored name of the site.
    pub responses: BTreeMap<String, (u64, u64)>,
    /// The results of the checks for updates.
    pub updates: std::sync::Arc<crate::updates::Findings>,
}

/// What [`detect`] decides from.
pub struct Inputs<'a> {
    pub state: &'a ClusterState,
    pub observed: &'a Observations,
    pub settings: &'a dyn Fn(ProjectId) -> AlertSettings,
    /// The alerts that fire. Their thresholds are lower, so that a value near a threshold does not fire repeatedly.
    pub firing: &'a BTreeSet<AlertKey>,
    /// The time on the cluster's clock.
    pub now: Timestamp,
    /// The time on the machine's clock, which certificates are compared with.
    pub wall: Timestamp,
}

impl Inputs<'_> {
    /// Returns the key of the server's alert in a project, if the server does not respond.
    fn lost(&self, server: &Name, project: ProjectId) -> Option<AlertKey> {
        self.state.outage(server).is_some().then(|| AlertKey::lost_server(server, project))
    }
}

/// Lists everything that is wrong now.
pub fn detect(inputs: &Inputs<'_>) -> Detection {
    let mut found = Detection::default();
    workloads::detect(inputs, &mut found);
    paths::detect(inputs, &mut found);
    sites::detect(inputs, &mut found);
    disks::detect(inputs, &mut found);
    data::detect(inputs, &mut found);
    writes::detect(inputs, &mut found);
    shared_storage::detect(inputs, &mut found);
    undone_work::detect(inputs, &mut found);
    updates::detect(inputs, &mut found);
    // These steps read what all detectors have found.
    overload::detect(inputs, &mut found);
    dependencies::link(inputs, &mut found);
    workloads::add_lost_servers(inputs, &mut found);
    planned::hold_back(inputs.state, &mut found);
    found
}
