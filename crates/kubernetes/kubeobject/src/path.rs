//! The paths of the Kubernetes API.

use crate::{custom::Definition, resource::Resource};

/// Whether a path belongs to the Kubernetes API.
pub fn is_kubernetes(path: &str) -> bool {
    matches!(path.split('/').nth(1), Some("api" | "apis" | "version" | "openapi" | "healthz" | "livez" | "readyz"))
}

/// What a path names: a collection, an object, or a subresource of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub resource: &'static Resource,
    /// The namespace. It is absent for all namespaces, and for kinds that have none.
    pub namespace: Option<String>,
    pub name: Option<String>,
    pub subresource: Option<String>,
    /// Whether the path has the old `watch` prefix.
    pub watch: bool,
    /// The definition of a custom kind.
    pub definition: Option<Definition>,
    /// What follows the subresource `proxy`, exactly as it was sent. It is empty or starts with a slash.
    pub rest: String,
}

impl Target {
    /// Parses a path. Returns `None` for discovery, and for resources that are not built in.
    pub fn parse(path: &str) -> Option<Self> {
        Self::resolve(path, &|_| None)
    }

    /// Parses a path that may name a custom resource. `find` returns the definition with a name.
    pub fn resolve(path: &str, find: &dyn Fn(&str) -> Option<Definition>) -> Option<Self> {
        let (path, proxied) = split_proxied(path);
        let parts: Vec<&str> = path.strip_prefix('/')?.trim_end_matches('/').split('/').collect();
        let (group, version, rest) = match parts.as_slice() {
            all if all.contains(&"") => return None,
            ["api", version, rest @ ..] => ("", *version, rest),
            ["apis", group, version, rest @ ..] => (*group, *version, rest),
            _ => return None,
        };
        let watch = rest.first() == Some(&"watch");
        let (namespace, rest) = match &rest[usize::from(watch)..] {
            ["namespaces", namespace, rest @ ..] if !matches!(rest, [] | ["status"]) => (Some((*namespace).to_owned()), rest),
            rest => (None, rest),
        };
        let plural = *rest.first().filter(|_| rest.len() <= 3)?;
        let built_in = Resource::all().find(|one| one.plural == plural && one.group() == group && one.version() == version);
        let definition = if built_in.is_some() || plural.contains('.') { None } else { find(&format!("{plural}.{group}")) };
        let resource = built_in.or_else(|| definition.as_ref()?.resource(version))?;
        // The names of RBAC objects contain colons, which some clients escape.
        let part = |index: usize| rest.get(index).map(|part| part.replace("%3A", ":"));
        let is_in_scope = if namespace.is_some() { resource.is_namespaced } else { !resource.is_namespaced || rest.len() == 1 };
        is_in_scope.then(|| Self {
            resource,
            namespace,
            name: part(1),
            subresource: part(2),
            watch,
            definition,
            rest: proxied.to_owned(),
        })
    }
}

/// Splits a path after `/api/v1/namespaces/<namespace>/<plural>/<name>/proxy`.
fn split_proxied(path: &str) -> (&str, &str) {
    let split = path.match_indices('/').nth(7).map(|(end, _)| path.split_at(end));
    split.filter(|(own, _)| own.starts_with("/api/v1/namespaces/") && own.ends_with("/proxy")).unwrap_or((path, ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::Kind;

    #[test]
    fn a_path_has_a_namespace_only_where_its_kind_does() {
        let scale = Target::parse("/apis/extensions/v1beta1/namespaces/shop/deployments/web/scale").unwrap();
        assert_eq!(
            (scale.resource.kind, scale.namespace.as_deref(), scale.subresource.as_deref()),
            (Kind::Deployment, Some("shop"), Some("scale"))
        );
        let namespace = Target::parse("/api/v1/namespaces/shop").unwrap();
        assert_eq!((namespace.namespace, namespace.name.as_deref()), (None, Some("shop")));
        for path in ["/api/v1", "/api/v1/pods/web", "/api/v1/namespaces/shop/nodes", "/api/v1/namespaces//pods", "/apis//v1/pods"]
        {
            assert_eq!(Target::parse(path), None, "{path}");
        }
    }
}
