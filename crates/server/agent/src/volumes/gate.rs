//! Decides, without side effects, whether the state of a pod's volumes allows it to run.

use model::{
    InstanceId, Name, Span,
    assignment::Assignment,
    spec::PodTemplate,
    volume::{
        AssignedVolume, Role,
        lease::{HolderLease, TakeoverTimer},
        shared_storage::{MountState, SourceReport},
    },
};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// This server's view of its volumes, leases and shared mounts, which decides whether pods may use them.
#[derive(Default)]
pub struct VolumeGate {
    pub volumes: BTreeMap<String, VolumeState>,
    /// The volume write leases that this server holds, keyed by [`lease_name`]. Each has the latest time at which a pod may still
    /// start under it.
    pub tenures: BTreeMap<String, (HolderLease, Instant)>,
    /// The volumes, and the data directories within volumes, that an operation has locked for exclusive use.
    pub claims: BTreeSet<String>,
    /// The pods that must not run, because their files are being copied into a new volume.
    pub donors: BTreeSet<InstanceId>,
    /// The latest status of each share and pool.
    pub sources: BTreeMap<Name, SourceReport>,
    /// The manager's reason, if it has refused this machine as a clone. No pod runs then.
    pub refusal: Option<String>,
    /// Whether pods with volumes wait for the manager's first assignment, which shows whether the disk has gone back.
    pub awaits_manager: bool,
    /// Until when an earlier agent may have promised not to take over a database, on the boot clock.
    pub inherited_promise: u64,
}

#[derive(Default)]
pub struct VolumeState {
    /// The volume assignment that the files on disk currently match.
    pub applied: Option<AssignedVolume>,
    /// The error that prevents the latest assignment from being applied to the volume.
    pub failure: Option<String>,
    /// Why the last scheduled snapshot failed.
    pub warning: Option<String>,
    /// The restriction on pods during a snapshot or a restore.
    pub block: Option<Block>,
    promise: Option<TakeoverTimer>,
}

impl VolumeState {
    /// Returns the timer that keeps this server from taking over the volume while the write lease of the server with the live
    /// data may be valid. Creates the timer if there is none.
    pub fn promise(&mut self, now: u64, lease: Span) -> &mut TakeoverTimer {
        self.promise.get_or_insert(TakeoverTimer::new(now, lease))
    }

    /// Returns the volume's epoch, which increases whenever another server takes it over, if this server holds the live data and
    /// has it in place.
    pub fn held_epoch(&self) -> Option<u64> {
        self.applied.as_ref().filter(|settled| settled.role == Role::Holder).map(|settled| settled.epoch)
    }
}

/// A restriction that a volume places on the pods that mount it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Block {
    /// The pod may not start, but may keep running.
    Start,
    /// The pod may not run. It is stopped, and restarted later.
    Run,
}

/// Returns the name of a volume's write lease, if it has one. A pod is restarted when the leases that it needs differ from those
/// it was started with.
pub fn lease_name(name: &str, volume: &AssignedVolume) -> Option<String> {
    volume.lease.map(|lease| format!("{name}@{}-{}", volume.epoch, lease.0))
}

/// Returns the names of the volume write leases that a pod needs.
pub fn leases(assignment: &Assignment, template: &PodTemplate) -> BTreeSet<String> {
    let own = |name: &str| lease_name(name, assignment.volumes.get(name)?);
    template.volumes().filter_map(|name| primary_lease(assignment, name).or_else(|| own(name))).collect()
}

/// Returns the name of a volume's lease, if the volume has the primary of a database with automatic fail-over.
pub fn primary_lease(assignment: &Assignment, name: &str) -> Option<String> {
    lease_name(name, &assignment.database_lease(name).filter(|told| told.volume.role == Role::Holder)?.volume)
}

impl VolumeGate {
    pub fn volume_mut(&mut self, name: &str) -> &mut VolumeState {
        self.volumes.entry(name.to_owned()).or_default()
    }

    /// Returns the strictest restriction (on starting or on running) that a pod's volumes place on it, and the reason.
    pub fn block(&self, assignment: &Assignment, template: &PodTemplate, now: Instant) -> Option<(Block, String)> {
        let lacks_lease = |name: &&str| primary_lease(assignment, name).is_some_and(|lease| !self.may_start_under(&lease, now));
        let waiting =
            template.volumes().filter(lacks_lease).map(|name| (Block::Start, format!("volume {name} waits for its lease")));
        template.volumes().filter_map(|name| self.volume_block(name, assignment.volumes.get(name), now)).chain(waiting).max()
    }

    fn may_start_under(&self, lease: &str, now: Instant) -> bool {
        self.tenures.get(lease).is_some_and(|(_, until)| now < *until)
    }

    /// Returns whether a change to a share or pool has not been applied yet.
    pub fn has_pending_changes(&self, assignment: &Assignment) -> bool {
        // A share or pool whose removal has failed is reported with the default version, so it does not count as pending.
        self.sources
            .iter()
            .any(|(name, seen)| assignment.shared.get(name).map(|told| told.changed).unwrap_or_default() != seen.changed)
    }

    /// Returns why the volumes of a share or pool cannot be accessed now, or `None` if they can.
    pub fn unavailable_reason(&self, source: &Name) -> Option<String> {
        match self.sources.get(source).map(|seen| &seen.mount) {
            Some(MountState::Ready(_)) => None,
            Some(MountState::Failed(why)) => Some(format!("waits for {source}: {why}")),
            _ => Some(format!("waits for {source}, which is not mounted here")),
        }
    }

    fn volume_block(&self, name: &str, told: Option<&AssignedVolume>, now: Instant) -> Option<(Block, String)> {
        let state = self.volumes.get(name);
        let because = |block, why: &str| Some((block, format!("volume {name} {why}")));
        if let Some(why) = told.and_then(|told| self.unavailable_reason(told.storage.source.as_ref()?)) {
            return because(Block::Start, &why);
        }
        let is_valid = |lease: String| self.may_start_under(&lease, now);
        match (told.filter(|told| told.role != Role::Shared), state.and_then(|state| state.block)) {
            (_, Some(Block::Run)) => because(Block::Run, "is being restored"),
            (Some(told), _) if told.role != Role::Holder => because(Block::Run, "is not on this server"),
            (Some(told), _) if told.pause.is_some() => because(Block::Run, "is being moved"),
            (_, Some(Block::Start)) => because(Block::Start, "is being copied"),
            _ if self.awaits_manager => because(Block::Start, "waits for the manager to confirm its generation"),
            (Some(told), _) if state.and_then(VolumeState::held_epoch) != Some(told.epoch) => {
                let failure = state.and_then(|state| state.failure.clone());
                failure.map(|why| (Block::Start, why)).or_else(|| because(Block::Start, "is not ready yet"))
            }
            (Some(told), _) if !lease_name(name, told).is_none_or(is_valid) => because(Block::Start, "waits for its lease"),
            _ => None,
        }
    }
}
