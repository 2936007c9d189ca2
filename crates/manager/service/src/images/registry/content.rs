//! Decides which blobs a caller of the registry may use.
//!
//! All repositories share one content store, so a digest alone would give access to any blob. A request therefore sees only the
//! blobs that its project has uploaded, and those that the project's manifests refer to. For an API token that is limited to some
//! repositories, only its own uploads and these repositories count.

use super::{
    Registry, RegistryCaller,
    repositories::{pushed_manifests, tagged_images},
};
use api::{collections::Order as _, image::registry::ManifestRecord, project::ProjectId};
use cluster::CachedState;
use std::cmp::Reverse;

impl Registry {
    /// Whether there may be content that a caller must not use.
    pub fn is_confined(&self, caller: &RegistryCaller) -> bool {
        let state = self.cluster.state();
        caller.limited_token().is_some()
            || state.projects.has_others()
            || !caller.actor.protected_snapshots(&state, ProjectId::DEFAULT).is_empty()
    }

    /// Whether the records show that a caller may read a blob, mount it, or refer to it in a manifest.
    pub fn may_use_blob(&self, caller: &RegistryCaller, digest: &str) -> bool {
        let is_uploaded = || match caller.limited_token() {
            Some(bearer) => self.tokens.usage.has_uploaded(&bearer.hash, digest),
            None => self.images.uploads.contains(ProjectId::of(&caller.repository), digest),
        };
        let cached = self.cluster.cached();
        let mut manifests = readable_manifests(&cached, caller);
        !self.is_confined(caller)
            || is_uploaded()
            || manifests.any(|record| record.held.digest == digest || record.content.iter().any(|named| named == digest))
    }

    /// Whether a caller may list a manifest in an index. An uploaded blob does not count, because its references are unchecked.
    pub fn may_use_manifest(&self, caller: &RegistryCaller, digest: &str) -> bool {
        let cached = self.cluster.cached();
        let is_pushed = readable_manifests(&cached, caller).any(|record| record.held.digest == digest);
        is_pushed || self.unindexed_manifests(caller).iter().any(|known| known == digest)
    }

    /// Returns the manifests in the request's repository whose blobs no record lists, such as those of built images, newest
    /// first. The caller may use their blobs too.
    pub fn unindexed_manifests(&self, caller: &RegistryCaller) -> Vec<String> {
        if caller.limited_token().is_some() {
            return Vec::new();
        }
        let (cached, name) = (self.cluster.cached(), &caller.repository);
        let tagged = tagged_images(&cached, name).map(|(_, image)| (image.created, &image.digest));
        let tagged = tagged.filter(|(_, digest)| !cached.manifests.contains_key(&format!("{name}@{digest}")));
        let pushed = pushed_manifests(&cached, name).filter(|record| record.content.is_empty());
        let mut all: Vec<_> = tagged.chain(pushed.map(|record| (record.pushed, &record.held.digest))).collect();
        all.order_by_key(|(created, _)| Reverse(*created));
        all.into_iter().map(|(_, digest)| digest.clone()).collect()
    }

    /// Records that a caller has uploaded content, so that it may use that content from now on.
    pub fn record_upload(&self, caller: &RegistryCaller, digest: &str) {
        self.images.uploads.record(ProjectId::of(&caller.repository), digest);
        if let Some(bearer) = caller.limited_token() {
            self.tokens.usage.record_upload(&bearer.hash, digest);
        }
    }
}

fn readable_manifests<'a>(cached: &'a CachedState, caller: &'a RegistryCaller) -> impl Iterator<Item = &'a ManifestRecord> {
    let is_limited = caller.limited_token().is_some();
    let is_readable = move |key: &str| !is_limited || key.split_once('@').is_some_and(|(name, _)| caller.actor.owns(name));
    ProjectId::of(&caller.repository)
        .entries(&cached.manifests)
        .filter(move |(key, _)| is_readable(key))
        .map(|(_, record)| &**record)
}
