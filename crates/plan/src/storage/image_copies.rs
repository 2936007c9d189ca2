//! Which server should have an image that it has not, so that losing a server loses no image.
//!
//! What a registry has can be pulled again; what was built, imported, bootstrapped or made of a container is nowhere else.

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

/// Servers that shall have each image, if so many can run it: two may go at once.
pub const IMAGE_COPIES: usize = 3;
/// An image that is compressed needs so many times its size, unpacked and packed together (base systems need 4.5 times).
const UNPACK_FACTOR: u64 = 6;
/// Servers that are named to one which needs an image: when none of them gives it, it asks again.
const HOLDERS_MAX: usize = 4;
/// What stays free on a server that is given a copy nobody asked for.
const MIN_FREE_BYTES: u64 = 1 << 30;

/// An image, and the server that is to fetch it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageCopy {
    /// One of its names.
    pub image: String,
    /// `sha256:…` of the manifest.
    pub digest: String,
    /// Where it is to be.
    pub server: Name,
}

/// The most urgent copy that is missing: of the images on the fewest servers, the newest. None of `resting` (digest and server),
/// which did not work a moment ago.
///
/// Nothing as long as it is not known of a server whether it is there. A lost server may come back, and keeps its copy in the count
/// while two others have one.
pub fn next_copy(state: &ClusterState, backing_off: &BTreeSet<(String, Name)>) -> Option<ImageCopy> {
    if has_unknown_server(state) {
        return None;
    }
    let holders = holders(state);
    let records = state.images.values();
    let copies = records.filter_map(|record| missing_copy(state, record, holders.get(record.digest.as_str())?, backing_off));
    copies.min_by_key(|(urgency, _)| *urgency).map(|(_, copy)| copy)
}

/// Who can give an image to a server that needs it. Those after it come first, so that not everybody asks the same one.
pub fn holders_for(state: &ClusterState, digest: &str, requester: &ServerSpec) -> Vec<Name> {
    let has = |name: &Name| state.reports.get(name).is_some_and(|report| report.images.iter().any(|image| image == digest));
    let able = |name: &Name| *name != requester.name && state.liveness(name) == Liveness::Alive && has(name);
    let mut holders: Vec<_> = state.servers.values().filter(|server| able(&server.name)).collect();
    holders.sort_by_key(|server| (server.number < requester.number, server.number));
    holders.into_iter().take(HOLDERS_MAX).map(|server| server.name.clone()).collect()
}

/// Whether nothing is to be waited for: an image is where [`next_copy`] would have it, or cannot be brought there now. Not yet while
/// no server says that it has it.
pub fn is_replicated(state: &ClusterState, record: &ImageRecord) -> bool {
    let done = |holders: &Holders<'_>| missing_copy(state, record, holders, &BTreeSet::new()).is_none();
    has_unknown_server(state) || holders(state).get(record.digest.as_str()).is_some_and(done)
}

fn has_unknown_server(state: &ClusterState) -> bool {
    state.servers.keys().any(|server| state.liveness(server) == Liveness::Unknown)
}

/// Servers that have each image, by digest.
#[derive(Default)]
struct Holders<'a> {
    alive: Vec<&'a Name>,
    lost: usize,
}

fn holders(state: &ClusterState) -> BTreeMap<&str, Holders<'_>> {
    let mut all: BTreeMap<&str, Holders<'_>> = BTreeMap::new();
    for (server, report) in state.reports.iter().filter(|(server, _)| state.servers.contains_key(*server)) {
        for digest in &report.images {
            let holders = all.entry(digest).or_default();
            match state.liveness(server) {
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
    if record.unusable.is_some() || alive == 0 || alive >= IMAGE_COPIES || lost_count {
        return None;
    }
    let free =
        |report: &Report| report.usage.disk_free.0.checked_sub(record.size.0.saturating_mul(UNPACK_FACTOR) + MIN_FREE_BYTES);
    let candidates = state.servers.values().filter(|server| !server.draining && !holders.alive.contains(&&server.name));
    let able = candidates.filter(|server| crate::runs_image(server, record)).filter_map(|server| {
        let report: &Arc<Report> = state.reports.get(&server.name)?;
        let there = state.liveness(&server.name) == Liveness::Alive;
        let tried = backing_off.contains(&(record.digest.clone(), server.name.clone()));
        (there && !tried).then_some((free(report)?, Reverse(server.number), &server.name))
    });
    let (_, _, server) = able.max()?;
    let copy = ImageCopy { image: record.name.clone(), digest: record.digest.clone(), server: server.clone() };
    Some(((alive, Reverse(record.created)), copy))
}
