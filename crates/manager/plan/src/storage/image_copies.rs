//! Decides which images to replicate to which servers, so that losing a server does not lose an image.
//!
//! An image from a registry can be pulled again, but one that was built, imported, bootstrapped or committed from a container
//! exists nowhere else.

use api::{
    ClusterState, Name,
    cluster::server::{Liveness, ServerSpec},
    image::ImageRecord,
    report::Report,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The number of servers that should have each image, if that many can run it. The image then survives the loss of two servers at
/// once.
pub const IMAGE_COPIES: usize = 3;
/// The disk space that an image needs, packed and unpacked together, as a multiple of its compressed size. Base system images
/// need a factor of 4.5.
const UNPACK_FACTOR: u64 = 6;
/// The maximum number of source servers returned to an agent that needs an image. If all of them fail, the agent asks again.
const HOLDERS_MAX: usize = 4;
/// The disk space, in bytes, that must stay free on a server after it receives an automatic copy.
const MIN_FREE_BYTES: u64 = 1 << 30;

/// An image, and the server that should fetch a copy of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageCopy {
    /// One of the image's names.
    pub image: String,
    /// The digest of the image's manifest (`sha256:…`).
    pub digest: String,
    /// The server that should fetch the image.
    pub server: Name,
}

/// Returns the image copy to make next. It picks the image that is on the fewest servers, and the newest one in a tie. The pairs
/// of digest and server in `backing_off` failed recently and are skipped.
///
/// Returns `None` while the liveness of any server is unknown. A lost server may come back, so its copy still counts while two
/// other servers have one.
pub fn next_copy(state: &ClusterState, backing_off: &BTreeSet<(String, Name)>) -> Option<ImageCopy> {
    if has_unknown_server(state) {
        return None;
    }
    let holders = holders(state);
    let records = state.images.values();
    let copies = records.filter_map(|record| missing_copy(state, record, holders.get(record.digest.as_str())?, backing_off));
    copies.min_by_key(|(urgency, _)| *urgency).map(|(_, copy)| copy)
}

/// Returns the servers from which `requester` can fetch an image. Servers with a higher number than the requester come first,
/// which spreads the load. Workers come last.
pub fn holders_for(state: &ClusterState, digest: &str, requester: &ServerSpec) -> Vec<Name> {
    let has = |name: &Name| state.reports.get(name).is_some_and(|report| report.images.iter().any(|image| image == digest));
    let able = |name: &Name| *name != requester.name && state.liveness(name) == Liveness::Alive && has(name);
    let mut holders: Vec<_> = state.servers.values().filter(|server| able(&server.name)).collect();
    holders.sort_by_key(|server| (server.worker, server.number < requester.number, server.number));
    holders.into_iter().take(HOLDERS_MAX).map(|server| server.name.clone()).collect()
}

/// Whether replication of an image is finished: it has all the copies that [`next_copy`] would create, or no more can be created
/// now. Returns `false` while no server has reported the image.
pub fn is_replicated(state: &ClusterState, record: &ImageRecord) -> bool {
    let done = |holders: &Holders<'_>| missing_copy(state, record, holders, &BTreeSet::new()).is_none();
    has_unknown_server(state) || holders(state).get(record.digest.as_str()).is_some_and(done)
}

fn has_unknown_server(state: &ClusterState) -> bool {
    state.servers.keys().any(|server| state.liveness(server) == Liveness::Unknown)
}

/// The servers that have one image.
#[derive(Default)]
struct Holders<'a> {
    alive: Vec<&'a Name>,
    lost: usize,
    /// Whether a worker that is not lost reports the image. It can be a source, but its report does not count as a copy.
    on_worker: bool,
}

fn holders(state: &ClusterState) -> BTreeMap<&str, Holders<'_>> {
    let mut all: BTreeMap<&str, Holders<'_>> = BTreeMap::new();
    for (server, report) in state.reports.iter().filter(|(server, _)| state.servers.contains_key(*server)) {
        let is_worker = state.servers.get(server).is_some_and(|spec| spec.worker);
        for digest in &report.images {
            let holders = all.entry(digest).or_default();
            match state.liveness(server) {
                liveness if is_worker => holders.on_worker |= liveness != Liveness::Lost,
                Liveness::Lost => holders.lost += 1,
                _ => holders.alive.push(server),
            }
        }
    }
    all
}

type Urgency = (usize, Reverse<api::Timestamp>);

fn missing_copy(
    state: &ClusterState,
    record: &ImageRecord,
    holders: &Holders<'_>,
    backing_off: &BTreeSet<(String, Name)>,
) -> Option<(Urgency, ImageCopy)> {
    let alive = holders.alive.len();
    let lost_count = alive + 1 >= IMAGE_COPIES && alive + holders.lost >= IMAGE_COPIES;
    if record.unusable.is_some() || (alive == 0 && !holders.on_worker) || alive >= IMAGE_COPIES || lost_count {
        return None;
    }
    let free =
        |report: &Report| report.usage.disk_free.0.checked_sub(record.size.0.saturating_mul(UNPACK_FACTOR) + MIN_FREE_BYTES);
    let candidates = state.servers.values().filter(|server| !server.draining && !holders.alive.contains(&&server.name));
    let able = candidates.filter(|server| !server.worker && crate::runs_image(server, record)).filter_map(|server| {
        let report: &Arc<Report> = state.reports.get(&server.name)?;
        let there = state.liveness(&server.name) == Liveness::Alive && report.disk_problem().is_none();
        let tried = backing_off.contains(&(record.digest.clone(), server.name.clone()));
        (there && !tried).then_some((free(report)?, Reverse(server.number), &server.name))
    });
    let (_, _, server) = able.max()?;
    let copy = ImageCopy { image: record.name.clone(), digest: record.digest.clone(), server: server.clone() };
    Some(((alive, Reverse(record.created)), copy))
}
