//! Finds the rights that Kubernetes' roles and bindings give to service accounts.

use api::{ClusterState, project::ProjectId, resource::Manifest};
use kubeobject::{
    Kind,
    rbac::{self, Attributes, Subject, items},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The built-in roles that every account has.
const COMMON_ROLES: [&str; 2] = ["system:basic-user", "system:discovery"];

/// A service account that calls the Kubernetes API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub project: ProjectId,
    pub namespace: String,
    pub name: String,
    /// The request that it makes. The account has a role only while its bindings allow this.
    pub(super) request: Option<Attributes>,
}

impl Account {
    pub fn user(&self) -> String {
        rbac::account_user(&self.namespace, &self.name)
    }

    /// Returns the account's rules in a namespace, or for the empty name in the whole cluster.
    pub fn rules<'a>(&self, state: &'a ClusterState, namespace: &str) -> Vec<&'a Value> {
        // A new project with the same name has other accounts.
        if state.projects.id_of(&self.namespace).unwrap_or(ProjectId::NONE) != self.project {
            return Vec::new();
        }
        rules(state, &Subject::including(&self.namespace, &self.name), namespace)
    }

    pub fn allows(&self, state: &ClusterState, asked: &Attributes) -> bool {
        self.rules(state, &asked.namespace).into_iter().any(|rule| asked.matches(rule))
    }

    /// Returns the account's request, if that is still allowed.
    pub(super) fn allowed_request(&self, state: &ClusterState) -> Option<&Attributes> {
        self.request.as_ref().filter(|request| self.allows(state, request))
    }
}

/// Returns the effective bindings of any of these subjects in a namespace, or for the empty name the ClusterRoleBindings.
pub(super) fn naming<'a>(state: &'a ClusterState, subjects: &[Subject<'_>], namespace: &str) -> Vec<&'a Manifest> {
    let (project, kind) = match state.projects.id_of(namespace) {
        _ if namespace.is_empty() => (ProjectId::DEFAULT, Kind::ClusterRoleBinding),
        Some(project) => (project, Kind::RoleBinding),
        None => return Vec::new(),
    };
    let is_named = |one: &Value| matches!(Subject::of(one, namespace), own if own != Subject::People && subjects.contains(&own));
    let all = Manifest::all(state, project, kind.as_str()).map(|(_, binding)| binding);
    all.filter(|binding| binding.grants && items(&binding.document["subjects"]).iter().any(is_named)).collect()
}

/// Returns the rules of these subjects in a namespace, or for the empty name in the whole cluster.
pub fn rules<'a>(state: &'a ClusterState, subjects: &[Subject<'_>], namespace: &str) -> Vec<&'a Value> {
    let mut bindings = naming(state, subjects, "");
    if !namespace.is_empty() {
        bindings.extend(naming(state, subjects, namespace));
    }
    let common = COMMON_ROLES.into_iter().filter_map(built_in_role).flat_map(|role| items(&role["rules"]));
    let mut all: Vec<&Value> = common.collect();
    for binding in bindings {
        all.extend(role_rules(state, &binding.document["roleRef"], namespace).unwrap_or_default());
    }
    all
}

fn built_in_role<'a>(name: &str) -> Option<&'a Value> {
    rbac::built_in_roles().iter().find(|role| role["metadata"]["name"] == name)
}

/// Returns the rules of the role that a binding in a namespace refers to, if that role is in effect.
pub(super) fn role_rules<'a>(state: &'a ClusterState, reference: &Value, namespace: &str) -> Option<Vec<&'a Value>> {
    let (kind, name) = (reference["kind"].as_str()?, reference["name"].as_str()?);
    let is_local = kind == Kind::Role.as_str();
    let project = if is_local { state.projects.id_of(namespace)? } else { ProjectId::DEFAULT };
    let role = match Manifest::find(state, project, kind, name) {
        Some(stored) => stored.grants.then_some(&*stored.document)?,
        None => built_in_role(name).filter(|_| !is_local)?,
    };
    if role["aggregationRule"].is_null() {
        return Some(items(&role["rules"]).iter().collect());
    }
    let stored = Manifest::all(state, project, kind).filter(|(_, one)| one.grants).map(|(_, one)| &*one.document);
    Some(rbac::aggregated_rules(role, stored.chain(rbac::built_in_roles()).collect()))
}

/// Returns a binding that gives an account rights outside its namespace, other than those that every account has.
pub(super) fn outside<'a>(state: &'a ClusterState, namespace: &str, name: &str) -> Option<&'a Manifest> {
    let subjects = [Subject::Account(namespace, name), Subject::Namespace(namespace)];
    let places = ["", api::project::DEFAULT].into_iter().chain(state.projects.all().map(|project| project.name.as_str()));
    places.filter(|place| *place != namespace).find_map(|place| naming(state, &subjects, place).pop())
}
