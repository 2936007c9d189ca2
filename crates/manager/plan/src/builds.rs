//! Chooses the server of a build.
//!
//! The build cache is local to a server. Each image therefore has a usual server, and is built elsewhere only if that one lacks
//! room and another has clearly more.

use api::{
    ClusterState, Name,
    cluster::server::{Liveness, ServerSpec},
    image::{
        Platform,
        build::{BuildRequest, SERVER_APT_SECRET},
    },
    network::isolation,
    project::ProjectId,
    spec::NetworkMode,
};
use std::cmp::Reverse;

/// The free memory, in bytes, that is enough for nearly every build. More is no reason to give up a cache.
const AMPLE_MEMORY: u64 = 4 << 30;
/// The free disk space, in bytes, that a server needs to take a build from its usual server.
const MIN_FREE_DISK: u64 = 2 << 30;
/// The processor use, in per cent, from which a server has no time for a build, which yields to its workloads.
const BUSY_PERCENT: u64 = 90;
/// The processor use, in per cent, up to which a server takes the builds of a busy one.
const CALM_PERCENT: u64 = 50;

/// What a server has left for a build, according to its last report.
#[derive(Clone, Copy, Debug)]
struct Room {
    memory: u64,
    disk: u64,
    cpu_percent: u64,
}

impl Room {
    fn of(state: &ClusterState, server: &ServerSpec) -> Option<Self> {
        let usage = &state.reports.get(&server.name)?.usage;
        Some(Self {
            memory: server.facts.memory.0.saturating_sub(usage.memory.0),
            disk: usage.disk_free.0,
            cpu_percent: u64::from(usage.cpu_milli) * 100 / u64::from(server.facts.cpu.0.max(1)),
        })
    }

    /// Whether a build gains enough here to do without the cache of its usual server.
    fn is_clearly_more_than(self, usual: Self) -> bool {
        let is_busy = |room: Self| room.cpu_percent >= BUSY_PERCENT;
        let has_memory = usual.memory < AMPLE_MEMORY && self.memory > usual.memory * 2 && (is_busy(usual) || !is_busy(self));
        let has_time = is_busy(usual) && self.cpu_percent <= CALM_PERCENT && self.memory >= usual.memory.min(AMPLE_MEMORY) / 2;
        self.disk >= MIN_FREE_DISK && (has_memory || has_time)
    }
}

/// Chooses the server for a build whose client has named none. Servers that are reserved for builds come first. Without one, the
/// usual server is that of the `manager`. `request` has the stored name of the image.
pub fn choose_server<'a>(state: &'a ClusterState, manager: &'a Name, request: &BuildRequest) -> &'a Name {
    // A user who asks for the server's network means the services of one particular server.
    let Some(own) = state.servers.get(manager).filter(|_| request.commands.network != NetworkMode::Host) else { return manager };
    let mut able: Vec<&ServerSpec> =
        state.servers.values().map(AsRef::as_ref).filter(|server| can_build(state, server, own, request)).collect();
    let usual = if able.iter().any(|server| server.is_reserved_for_builds()) {
        able.retain(|server| server.is_reserved_for_builds());
        able.get(repository_number(&request.name) % able.len())
    } else {
        able.iter().find(|server| server.name == *manager)
    };
    let usual_room = usual.and_then(|server| Room::of(state, server));
    let rooms = able.iter().filter_map(|server| Some((server, Room::of(state, server)?)));
    let better = rooms.filter(|(_, room)| usual.is_none() || usual_room.is_some_and(|usual| room.is_clearly_more_than(usual)));
    // Among servers with ample room the choice is stable, so that the next build finds this one's cache.
    let rank = |room: Room| (room.cpu_percent < BUSY_PERCENT, room.memory.min(AMPLE_MEMORY));
    let best = better.max_by_key(|(server, room)| (rank(*room), Reverse(server.number))).map(|(server, _)| server);
    best.or(usual).map_or(manager, |server| &server.name)
}

/// Whether a server can build the same image as the manager's server, `own`. A worker is not trusted with secrets and images.
fn can_build(state: &ClusterState, server: &ServerSpec, own: &ServerSpec, request: &BuildRequest) -> bool {
    let is_working = state.liveness(&server.name) == Liveness::Alive && state.disk_problem(&server.name).is_none();
    // Only an administrator knows whether another server's apt settings reach the same mirrors.
    let uses_apt_settings = request.secrets.keys().any(|id| id.starts_with(SERVER_APT_SECRET));
    let has_settings = !uses_apt_settings || server.is_reserved_for_builds() && server.facts.os == own.facts.os;
    let is_open = server.name == own.name || server.is_schedulable() && !server.worker && has_settings;
    let architecture = |spec: &ServerSpec| Platform::from_server(&spec.facts).map(|platform| platform.architecture().to_owned());
    let isolates = ProjectId::of(&request.name).is_default() || server.facts.features.iter().any(|own| own == isolation::FEATURE);
    is_working && is_open && isolates && architecture(server) == architecture(own)
}

/// Returns a number that is the same for all tags of an image.
fn repository_number(image: &str) -> usize {
    image.rsplit_once(':').map_or(image, |(repository, _)| repository).bytes().map(usize::from).sum()
}
