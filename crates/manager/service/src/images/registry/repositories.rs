//! Finds the registry's repositories, tags, manifests and referrers among the cluster's records.

use super::Registry;
use api::image::{
    ImageRecord,
    registry::{Code, HeldManifest, ManifestRecord, OciError, is_repository, is_tag, route::Reference},
};
use api::project::{ProjectId, Projects};
use cluster::CachedState;
use std::{collections::BTreeSet, sync::Arc};

impl Registry {
    /// Returns the tags of a repository, in order.
    pub fn tags(&self, name: &str) -> Result<Vec<String>, OciError> {
        let cached = self.cluster.cached();
        if !repositories(&cached, ProjectId::of(name)).contains(name) {
            return Err(OciError::new(Code::NameUnknown, format!("there is no repository {name}")));
        }
        Ok(tagged_images(&cached, name).map(|(tag, _)| tag.to_owned()).collect())
    }

    /// Returns the manifests of a repository whose subject is `digest`, optionally only those of one artifact type.
    pub fn referrers(&self, name: &str, digest: &str, artifact_type: Option<&str>) -> Vec<HeldManifest> {
        let cached = self.cluster.cached();
        let wanted = |held: &&HeldManifest| {
            held.subject.as_deref() == Some(digest)
                && artifact_type.is_none_or(|kind| held.artifact_type.as_deref() == Some(kind))
        };
        pushed_manifests(&cached, name).map(|record| &record.held).filter(wanted).cloned().collect()
    }

    /// Resolves a tag or digest to the digest of a manifest in a repository.
    pub fn find_manifest(&self, name: &str, reference: &Reference) -> Result<String, OciError> {
        let cached = &self.cluster.cached();
        let (found, shown) = match reference {
            Reference::Tag(tag) => {
                let record = cached.state.images.get(&format!("{name}:{tag}"));
                (record.map(|record| record.target().to_owned()), tag)
            }
            Reference::Digest(digest) => {
                let is = cached.manifests.contains_key(&format!("{name}@{digest}"))
                    || tagged_images(cached, name).any(|(_, record)| record.digest == *digest || record.target() == digest);
                (is.then(|| digest.clone()), digest)
            }
        };
        let why =
            if repositories(cached, ProjectId::of(name)).contains(name) { "has nothing under" } else { "is not there, nor" };
        found.ok_or_else(|| OciError::new(Code::ManifestUnknown, format!("repository {name} {why} {shown}")))
    }

    /// Returns the digest of the image that a pull chose from an index, if the reference is the tag of such an image. Only the
    /// server that pulled it has the index.
    pub fn pulled_platform(&self, name: &str, reference: &Reference) -> Option<String> {
        let Reference::Tag(tag) = reference else { return None };
        let state = self.cluster.state();
        let record = state.images.get(&format!("{name}:{tag}"))?;
        (record.pulled.is_some() && record.index.is_some()).then(|| record.digest.clone())
    }

    /// Returns the media type with which a manifest was pushed to a repository.
    pub fn pushed_media_type(&self, name: &str, digest: &str) -> Option<String> {
        self.cluster.cached().manifests.get(&format!("{name}@{digest}")).map(|record| record.held.media_type.clone())
    }
}

/// Splits the name that a client gives a repository into its project and its name there.
pub(super) fn split_repository<'a>(projects: &Projects, name: &'a str) -> (ProjectId, &'a str) {
    let split = name.split_once('/').and_then(|(first, rest)| Some((projects.id_of(first)?, rest)));
    split.filter(|(project, _)| !project.is_default()).unwrap_or((ProjectId::DEFAULT, name))
}

/// Splits an image name into repository and tag. Returns `None` for a name that is invalid in this registry, such as one with
/// another registry's port.
fn split_name(name: &str) -> Option<(&str, &str)> {
    name.rsplit_once(':').filter(|(repository, tag)| is_repository(repository) && is_tag(tag))
}

/// Returns the stored names of a project's non-empty repositories.
pub(super) fn repositories(cached: &CachedState, project: ProjectId) -> BTreeSet<&str> {
    let tagged = project.entries(&cached.state.images).filter_map(|(name, _)| Some(split_name(name)?.0));
    tagged.chain(project.entries(&cached.manifests).filter_map(|(key, _)| Some(key.split_once('@')?.0))).collect()
}

/// Returns the images of one repository, each with its tag.
pub(super) fn tagged_images<'a>(
    cached: &'a CachedState,
    name: &str,
) -> impl Iterator<Item = (&'a str, &'a ImageRecord)> + use<'a> {
    let prefix = format!("{name}:");
    let own = cached.state.images.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix));
    own.filter_map(|(key, record)| Some((split_name(key)?.1, record.as_ref())))
}

/// Returns the manifests that were pushed to one repository.
pub(super) fn pushed_manifests<'a>(
    cached: &'a CachedState,
    name: &str,
) -> impl Iterator<Item = &'a Arc<ManifestRecord>> + use<'a> {
    let prefix = format!("{name}@");
    cached.manifests.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, record)| record)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_other_registries_are_no_repositories() {
        assert_eq!(split_name("team/web:1.0"), Some(("team/web", "1.0")));
        assert_eq!(split_name("127.0.0.1:5000/web:1"), None);
        assert_eq!(split_name("web@sha256:00"), None);
    }
}
