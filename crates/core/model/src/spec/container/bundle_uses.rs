//! Lists and validates a template's uses of bundles.

use super::bundles::{BundleMount, BundleRef, BundleSource, MOUNTS_MAX, Variable};
use crate::project::{PROJECT_NAME_MAX, fitting_name};
use crate::spec::{
    ContainerTemplate, PodTemplate, limits,
    service_account::{AUTHORITY_CONFIG, TokenFile},
};

impl PodTemplate {
    /// Whether the server itself fills this bundle with the cluster's CA, so that no stored config is read.
    pub fn is_authority(&self, bundle: &BundleRef) -> bool {
        let is_named = |name: &str| fitting_name(AUTHORITY_CONFIG, PROJECT_NAME_MAX).is_ok_and(|own| own.as_str() == name);
        self.service_account.is_some() && matches!(bundle, BundleRef::Config(name) if is_named(name.local()))
    }

    /// Returns the bundles that are stored configs and secrets, with repetitions.
    pub fn stored_bundles(&self) -> impl Iterator<Item = &BundleRef> {
        self.bundles().filter(|bundle| !self.is_authority(bundle))
    }

    /// Returns the service account tokens in the bundle mounts, with repetitions.
    pub fn token_files(&self) -> impl Iterator<Item = &TokenFile> {
        self.containers.iter().flat_map(|container| &container.bundle_mounts).flat_map(|mount| &mount.tokens)
    }

    /// Returns the bundles that the containers read, with repetitions.
    pub fn bundles(&self) -> impl Iterator<Item = &BundleRef> {
        self.containers.iter().flat_map(|container| {
            let mounted = container.bundle_mounts.iter().flat_map(BundleMount::bundles);
            container.variables.iter().filter_map(Variable::bundle).chain(mounted)
        })
    }
}

impl ContainerTemplate {
    /// Lets the container start without any of its bundles.
    pub fn make_bundles_optional(&mut self) {
        for variable in &mut self.variables {
            if let Variable::Key { optional, .. } | Variable::Bundle { optional, .. } = variable {
                *optional = true;
            }
        }
        for source in self.bundle_mounts.iter_mut().flat_map(|mount| &mut mount.sources) {
            if let BundleSource::Keys { optional, .. } = source {
                *optional = true;
            }
        }
    }

    /// Returns one error message for each variable and bundle mount that has a problem.
    pub(crate) fn validate_bundles(&self) -> Vec<String> {
        let is_large = self.variables.len() > limits::ENV_ENTRIES || self.bundle_mounts.len() > MOUNTS_MAX;
        let size = is_large.then(|| format!("use at most {} variables and {MOUNTS_MAX} bundle mounts", limits::ENV_ENTRIES));
        let tokens: usize = self.bundle_mounts.iter().map(|mount| mount.tokens.len()).sum();
        let size =
            size.or_else(|| (tokens > TokenFile::COUNT_MAX).then(|| format!("use at most {} tokens", TokenFile::COUNT_MAX)));
        let mounts = self.bundle_mounts.iter().filter_map(BundleMount::problem);
        let all = self.variables.iter().filter_map(Variable::problem).chain(mounts).chain(size);
        all.map(|why| format!("container {}: {why}", self.name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn problems(field: &str, value: Value) -> usize {
        let container = json!({"name": "main", "image": {"name": "web"}, field: [value]});
        crate::json::from_value::<ContainerTemplate>(container).unwrap().validate_bundles().len()
    }

    #[test]
    fn paths_stay_inside_their_mount() {
        let file = |path: &str| json!({"target": "/a/", "sources": [{"text": {"path": path, "text": ""}}]});
        assert_eq!(problems("bundle_mounts", file("./b/..c")), 0);
        for bad in ["", ".", "/b", "../b", "b/../../c", "..data", "./..data/b"] {
            assert_eq!(problems("bundle_mounts", file(bad)), 1, "{bad}");
            assert_eq!(problems("bundle_mounts", json!({"target": "/a", "subpath": bad})), 1, "{bad}");
        }
        for bad in [json!({"target": "a"}), json!({"target": "/"}), json!({"target": "/a", "mode": 0o4755})] {
            assert_eq!(problems("bundle_mounts", bad), 1);
        }
    }

    #[test]
    fn only_a_prefix_may_be_empty() {
        assert_eq!(problems("variables", json!({"bundle": {"bundle": {"config": "app"}}})), 0);
        assert_eq!(problems("variables", json!({"text": {"name": "", "value": "a"}})), 1);
        assert_eq!(problems("variables", json!({"fact": {"name": "A=B", "fact": "name"}})), 1);
    }
}
