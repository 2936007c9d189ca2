//! The verb that each request to the Kubernetes API requires, and the projects in which the caller must have it.

use super::{actor::Actor, roles::no_project, table::Verb};
use api::{
    ClusterState, Error, Result, Timestamp,
    project::{ProjectId, ProjectScope},
    resource::manifest::Manifest,
};
use kubeobject::{
    Kind,
    path::Target,
    rbac::{self, Attributes},
    resource::Origin,
};
use serde_json::{Value, json};

/// The scope of a request for a namespace that does not exist, or in which the caller has no role. It has no objects.
pub const NO_NAMESPACE: ProjectScope = ProjectScope::One(ProjectId::NONE);
/// The namespace that manifests use without creating it. An administrator's first object in it creates its project.
pub const SYSTEM_NAMESPACE: &str = "kube-system";

/// Returns the verb that reading a kind requires.
pub fn read_verb(kind: Kind) -> Verb {
    match kind {
        Kind::Secret | Kind::ConfigMap => Verb::Secrets,
        // Custom resources can hold passwords.
        Kind::Custom(_) if kind.preferred().is_namespaced => Verb::Secrets,
        Kind::Custom(_) => Verb::Administer,
        Kind::CustomResourceDefinition => Verb::List,
        Kind::Namespace | Kind::Node | Kind::NodeMetrics | Kind::StorageClass | Kind::IngressClass => Verb::List,
        _ if kind.preferred().is_namespaced => Verb::List,
        _ => Verb::Inspect,
    }
}

/// Returns the verb that a request requires. Discovery has no target. A request without a row is for administrators only.
pub fn verb(method: &str, target: Option<&Target>) -> Verb {
    let method = if method == "HEAD" { "GET" } else { method };
    let Some(target) = target else { return if method == "GET" { Verb::Identify } else { Verb::Administer } };
    match (method, target.resource.kind, target.subresource.as_deref()) {
        (_, Kind::TokenReview | Kind::SubjectAccessReview, _) => Verb::Administer,
        ("POST", Kind::LocalSubjectAccessReview, None) if target.namespace.is_some() => Verb::Deploy,
        ("POST", _, None) if target.resource.origin == Origin::Review => Verb::Identify,
        ("GET", kind, None | Some("status" | "scale" | "ephemeralcontainers")) => read_verb(kind),
        _ if target.namespace.is_none() => Verb::Administer,
        ("GET", Kind::Pod, Some("log")) => Verb::Logs,
        ("GET" | "POST", Kind::Pod, Some("exec" | "attach" | "portforward")) => Verb::Exec,
        ("PUT" | "PATCH", Kind::Pod, Some("ephemeralcontainers")) => Verb::Deploy,
        ("POST", Kind::Pod, Some("eviction")) => Verb::Operate,
        ("DELETE", Kind::Pod, None) if target.name.is_some() => Verb::Operate,
        ("PUT" | "PATCH", kind, Some("scale")) if kind.is_scalable() && !kind.is_custom() => Verb::Operate,
        ("PUT" | "PATCH", Kind::Custom(_), Some("scale")) | ("PUT" | "PATCH", _, Some("status")) => Verb::Deploy,
        ("POST", Kind::ServiceAccount, Some("token")) => Verb::Deploy,
        (_, Kind::Pod | Kind::Service, Some("proxy")) => Verb::Exec,
        ("POST" | "PUT" | "PATCH" | "DELETE", _, None) => Verb::Deploy,
        _ => Verb::Administer,
    }
}

/// Parses a path without the cluster state, for the audit log. A ConfigMap stands for any resource that is not built in.
pub(super) fn outline(path: &str) -> Option<Target> {
    Target::parse(path).or_else(|| {
        let parts: Vec<_> = path.strip_prefix("/apis/")?.split_terminator('/').skip(2).collect();
        let (namespace, rest) = match parts.strip_prefix(&["watch"]).unwrap_or(&parts) {
            ["namespaces", namespace, _, rest @ ..] => (Some((*namespace).to_owned()), rest),
            all => (None, all.get(1..)?),
        };
        let [name, subresource] = [0, 1].map(|index| rest.get(index).map(|part| (*part).to_owned()));
        Some(Target { namespace, name, subresource, ..Target::parse("/api/v1/configmaps")? })
    })
}

/// Returns a caller's `username` and `groups`, as reviews and webhooks get them.
pub fn user_info(actor: &Actor) -> Value {
    let groups = match actor.account() {
        Some(account) => json!(rbac::account_groups(&account.namespace)),
        None => json!([format!("roost:{}", actor.role.local()), "system:authenticated"]),
    };
    json!({"username": actor.user.as_deref().map_or_else(|| actor.to_string(), api::user::shown_name), "groups": groups})
}

/// Returns the actor in each project of its scope in which it may now read a kind. A service account may read what its request
/// is about.
pub fn readers(state: &ClusterState, actor: &Actor, kind: Kind, now: Timestamp) -> Vec<Actor> {
    let projects = if let ProjectScope::One(project) = actor.scope { vec![project] } else { project_ids(state).collect() };
    let request = actor.account().map(|account| account.allowed_request(state));
    let reader = |id: ProjectId| {
        let (there, verb) = match request {
            Some(allowed) => (actor.with_request_role(state, ProjectScope::One(id), allowed), Verb::List),
            None => (actor.in_project(state, id, now).ok()?, read_verb(kind)),
        };
        there.may(verb).is_ok().then_some(there)
    };
    projects.into_iter().filter_map(reader).collect()
}

fn project_ids(state: &ClusterState) -> impl Iterator<Item = ProjectId> {
    std::iter::once(ProjectId::DEFAULT).chain(state.projects.all().map(|project| project.id).filter(|id| !id.is_default()))
}

/// Authorises the request of a service account, and returns the account in the request's scope.
pub fn admit_account(state: &ClusterState, credential: &Actor, target: &Target, asked: &Attributes) -> Result<Actor> {
    let mut actor = credential.for_request(state, asked)?;
    if asked.is_for(Kind::Namespace) && state.projects.id_of(&asked.name).is_none() {
        actor.may_create(state)?;
    }
    match target.namespace.as_deref().filter(|_| actor.scope == ProjectScope::All) {
        // A list or a watch finds its projects by itself, also one that is created later.
        Some(_) if asked.is_read() && target.name.is_none() => {}
        // Controllers keep their Leases there.
        Some(SYSTEM_NAMESPACE) if asked.verb == "create" && asked.subresource.is_empty() => actor.scope = NO_NAMESPACE,
        Some(missing) => return Err(no_project(missing)),
        None => check_token_request(state, &actor, target)?,
    }
    Ok(actor)
}

fn check_token_request(state: &ClusterState, actor: &Actor, target: &Target) -> Result<()> {
    let account = target.name.as_deref().filter(|_| target.subresource.as_deref() == Some("token"));
    account.map_or(Ok(()), |name| actor.may_use_account(state, actor.scope.project(), name))
}

/// Returns the credential in each project in which it has a role: the default one, and then the others by name.
pub fn in_each_project(state: &ClusterState, credential: &Actor, now: Timestamp) -> impl Iterator<Item = Actor> {
    project_ids(state).filter_map(move |id| credential.in_project(state, id, now).ok())
}

/// A request to the Kubernetes API, or the question of an access review.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub method: &'a str,
    pub target: Option<&'a Target>,
}

impl Request<'_> {
    /// Checks that a credential has the request's verb, and returns it in the request's scope.
    pub fn authorise(self, state: &ClusterState, credential: &Actor, now: Timestamp) -> Result<Actor> {
        if let Some(target) = self.target.filter(|_| credential.account().is_some()) {
            return admit_account(state, credential, target, &Attributes::of(self.method, target));
        }
        let verb = verb(self.method, self.target);
        if let Some(target) = self.target
            && let Some(namespace) = &target.namespace
        {
            let project = state.projects.id_of(namespace).ok_or_else(|| no_project(namespace))?;
            let actor = credential.in_project(state, project, now)?;
            // Nothing replaces a Pod that has a manifest of its own, so its deletion is not a restart.
            actor.may(if verb == Verb::Operate && is_stored_pod(state, project, target) { Verb::Deploy } else { verb })?;
            check_token_request(state, &actor, target)?;
            return Ok(actor);
        }
        let actor = credential.in_scope(state, ProjectScope::All, now)?;
        // A list of all namespaces has those that the caller may read.
        if let Err(error) = actor.may(verb)
            && !in_each_project(state, credential, now).any(|there| there.may(verb).is_ok())
        {
            return Err(error);
        }
        if verb == Verb::Inspect && !actor.sees_all_names(state) {
            return Err(Error::not_allowed("only administrators and auditors may read this, because it covers all projects"));
        }
        Ok(actor)
    }

    /// Like [`Self::authorise`], but also passes the requests that clients expect an answer to without the right or the project.
    pub fn admit(self, state: &ClusterState, credential: &Actor, now: Timestamp) -> Result<Actor> {
        let mut actor = credential.in_scope(state, ProjectScope::All, now)?;
        let (error, target) = match (self.authorise(state, credential, now), self.target) {
            (Err(error), Some(target)) if target.subresource.is_none() => (error, target),
            // Clients expect status 404 for a kind whose definition is missing.
            (Err(_), None) => return Ok(actor),
            (result, _) => return result,
        };
        let may_create = matches!(self.method, "POST" | "PATCH");
        let passes = if error.kind == api::Kind::NotFound {
            actor.scope = NO_NAMESPACE;
            let is_list = self.method == "GET" && target.name.is_none();
            is_list || may_create && actor.is_admin() && target.namespace.as_deref() == Some(SYSTEM_NAMESPACE)
        } else {
            // Helm and many manifests declare their namespace. The service accepts that from a deployer if it changes nothing.
            may_create
                && target.resource.kind == Kind::Namespace
                && in_each_project(state, credential, now).any(|there| there.may(Verb::Deploy).is_ok())
        };
        if passes { Ok(actor) } else { Err(error) }
    }
}

fn is_stored_pod(state: &ClusterState, project: ProjectId, target: &Target) -> bool {
    let name = Manifest::record_name(Kind::Pod.as_str(), target.name.as_deref().unwrap_or_default());
    let name = name.and_then(|name| name.stored(project));
    target.resource.kind == Kind::Pod && name.is_ok_and(|name| state.records.get(api::resource::Kind::Manifest, &name).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_a_row_is_for_administrators() {
        for (method, path, expected) in [
            ("GET", "/apis/apps/v1", Verb::Identify),
            ("POST", "/apis/apps/v1", Verb::Administer),
            ("HEAD", "/api/v1/watch/secrets", Verb::Secrets),
            ("GET", "/api/v1/namespaces/a/secrets/b/status", Verb::Secrets),
            ("GET", "/api/v1/namespaces/a/pods/b/exec/", Verb::Exec),
            ("GET", "/api/v1/namespaces/a/pods/b/proxy", Verb::Exec),
            ("PUT", "/api/v1/namespaces/a/pods/b/scale", Verb::Administer),
            ("PUT", "/api/v1/namespaces/a/pods/b/status", Verb::Deploy),
            ("DELETE", "/api/v1/namespaces/a/pods", Verb::Deploy),
            ("DELETE", "/api/v1/pods", Verb::Administer),
            ("OPTIONS", "/api/v1/namespaces/a/pods", Verb::Administer),
        ] {
            assert_eq!(verb(method, Target::parse(path).as_ref()), expected, "{method} {path}");
        }
    }
}
