//! Selects the containers and volumes that a prune removes, and recognises them again later. Does no I/O.

use crate::{state::view, storage::inventory::unowned_volumes};
use api::{
    ClusterState, Error, Name, Result,
    object::{Selector, Uid},
    project::ProjectScope,
    prune::{PruneReport, PruneRequest, PrunedObject},
    report::Phase,
    view::{ContainerView, InstanceState, VolumeView},
};
use cluster::CachedState;
use plan::storage::inventory::{Inventory, PieceKind, References};
use serde::{Deserialize, Serialize};

/// The kind of a selected object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Container,
    Volume,
}

impl Kind {
    /// Returns the part of a report for objects of this kind.
    pub const fn outcomes(self, report: &mut PruneReport) -> &mut Vec<PrunedObject> {
        match self {
            Self::Container => &mut report.containers,
            Self::Volume => &mut report.volumes,
        }
    }
}

/// An object that has been selected for removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    pub kind: Kind,
    pub name: String,
    pub server: Option<Name>,
    /// Tells the object from a later one of the same name.
    pub uid: Option<Uid>,
    /// Whether the object is in the store. A volume that was created by its first mount is not.
    #[serde(default)]
    pub has_record: bool,
}

/// Returns the containers and then the volumes that a request selects. It selects nothing that has an owner.
pub fn select(cached: &CachedState, scope: ProjectScope, request: &PruneRequest) -> Vec<Candidate> {
    let (state, mut all, selector) = (&cached.state, Vec::new(), Selector::of_filters(&request.labels));
    if request.containers {
        let inventory = Inventory::new(state, References::default());
        let specs = scope.entries(&state.containers).map(|(_, spec)| spec).filter(|spec| {
            let files = inventory.container_files(spec);
            let is_spared = request.keep_container_volumes && files.kind == PieceKind::ContainerFiles { has_volumes: true };
            files.owners.is_empty() && !is_spared
        });
        let views = specs.map(|spec| view::container(state, spec));
        let stopped = views.filter(|view| view.job.is_none() && is_stopped(view) && selector.matches(&view.labels));
        all.extend(stopped.map(container));
    }
    if request.volumes {
        let is_labelled =
            |view: &VolumeView| view.record.as_ref().map_or(request.labels.is_empty(), |record| selector.matches(&record.labels));
        all.extend(unowned_volumes(cached, scope).into_iter().filter(is_labelled).map(volume));
    }
    all
}

fn container(view: ContainerView) -> Candidate {
    let uid = view.metadata.map(|metadata| metadata.uid);
    Candidate { kind: Kind::Container, name: view.name, server: view.server, uid, has_record: true }
}

fn volume(view: VolumeView) -> Candidate {
    let uid = view.metadata.map(|metadata| metadata.uid);
    Candidate { kind: Kind::Volume, name: view.name, server: view.server, uid, has_record: view.record.is_some() }
}

fn is_stopped(view: &ContainerView) -> bool {
    view.phase.map_or(view.state == InstanceState::Stopped, |phase| matches!(phase, Phase::Exited | Phase::Failed))
}

/// Rejects a prune that has selected containers or volumes, and names them.
pub fn check_no_data_is_lost(selected: &[Candidate]) -> Result<()> {
    let names = |kind: Kind| {
        let of_kind = selected.iter().filter(|candidate| candidate.kind == kind);
        of_kind.map(|candidate| candidate.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let (containers, volumes) = (names(Kind::Container), names(Kind::Volume));
    let removes = format!("this removes {containers} with their files");
    let deletes = format!("this deletes {volumes} with all data and snapshots");
    match (containers.is_empty(), volumes.is_empty()) {
        (true, true) => Ok(()),
        (false, true) => Err(Error::usage(removes).hint("to do it: roost prune --force")),
        (true, false) => Err(Error::usage(deletes).hint("to do it, add --force")),
        (false, false) => Err(Error::usage(removes).detail(deletes).hint("to do it, set force")),
    }
}

impl Candidate {
    /// Whether the object still exists. Fails if its name now belongs to another object, or if it is a container that has been
    /// started.
    pub fn is_present(&self, state: &ClusterState) -> Result<bool> {
        let (name, now) = (&self.name, self.current(state)?);
        match now {
            None => Ok(false),
            Some(now) if now.uid == self.uid => Ok(true),
            // A server may report a volume's data for a moment after the volume has been deleted.
            Some(now) if self.has_record && !now.has_record => Ok(false),
            Some(_) => Err(Error::conflict(format!("{name} was created again after the prune had started, so it is kept"))),
        }
    }

    /// Like [`Self::is_present`], but also fails if the object is gone.
    pub fn require_present(&self, state: &ClusterState) -> Result<()> {
        if self.is_present(state)? { Ok(()) } else { Err(Error::not_found(format!("{} no longer exists", self.name))) }
    }

    /// Returns the object that has this one's name now.
    fn current(&self, state: &ClusterState) -> Result<Option<Self>> {
        match self.kind {
            Kind::Container => match state.containers.get(self.name.as_str()).map(|spec| view::container(state, spec)) {
                Some(view) if !is_stopped(&view) => Err(Error::conflict(format!("container {} is no longer stopped", self.name))),
                view => Ok(view.map(container)),
            },
            Kind::Volume => {
                let mut views = admit::volume::views_named(state, &self.name).into_iter();
                // Without a record, volumes of one name on different servers are unrelated.
                let is_same = |view: &VolumeView| view.server == self.server || (self.has_record && view.record.is_some());
                Ok(views.find(is_same).map(volume))
            }
        }
    }

    /// Returns the report's entry for a removal with this summary or error.
    pub fn outcome(&self, removal: Result<Vec<String>>) -> PrunedObject {
        let (summary, error) = removal.map_or_else(|error| (Vec::new(), Some(error)), |summary| (summary, None));
        PrunedObject { name: self.name.clone(), server: self.server.clone(), summary, error }
    }

    /// Returns the report's entry for an object that no longer exists.
    pub fn gone(&self) -> PrunedObject {
        self.outcome(Ok(vec![match self.kind {
            Kind::Container => format!("remove container {}", self.name),
            Kind::Volume => format!("delete volume {}", self.name),
        }]))
    }
}
