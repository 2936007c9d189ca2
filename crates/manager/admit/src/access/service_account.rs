//! Service accounts as actors, and which callers may act as one.
//!
//! An account has no role of its own. For a request that its bindings allow, it has the role of a deployer, so quotas and the
//! permission for root apply to it as they do to people.

use super::{
    actor::{Actor, Caller},
    bindings::{self, Account},
};
use api::{
    ClusterState, Error, Result,
    cluster::access::Role,
    project::{ProjectId, ProjectScope},
    user::ProjectRole,
};
use kubeobject::{
    Kind,
    rbac::{self, Attributes, Subject},
};
use std::sync::Arc;

impl Actor {
    /// Returns the credential of a service account. It has no rights before [`Self::for_request`].
    pub fn service_account(project: ProjectId, namespace: &str, name: &str) -> Self {
        let account = Account { project, namespace: namespace.to_owned(), name: name.to_owned(), request: None };
        let mut actor = Self::admin(Caller::Token("serviceaccount".to_owned()));
        (actor.role, actor.user, actor.account) = (Role::User, Some(account.user()), Some(Arc::new(account)));
        actor
    }

    pub fn account(&self) -> Option<&Account> {
        self.account.as_deref()
    }

    /// Returns the credential of the service account that an administrator names with `kubectl --as`.
    pub fn impersonate(&self, state: &ClusterState, user: &str) -> Result<Self> {
        let named = rbac::parse_account(user).filter(|_| self.is_admin());
        let (namespace, name) = named.ok_or_else(|| {
            Error::not_allowed("impersonation is only for administrators, as system:serviceaccount:NAMESPACE:NAME without groups")
        })?;
        let mut actor = Self::service_account(state.projects.id_of(namespace).unwrap_or(ProjectId::NONE), namespace, name);
        actor.caller = self.caller.clone();
        Ok(actor)
    }

    /// Checks that a service account's bindings allow a request, and returns the account with the role for it. In a namespace
    /// that does not exist, it has no role.
    pub fn for_request(&self, state: &ClusterState, request: &Attributes) -> Result<Self> {
        let account = self.account().filter(|account| account.allows(state, request));
        let account = account.ok_or_else(|| Error::not_allowed(request.refusal(&self.to_string())))?;
        let mut actor = self.clone();
        actor.account = Some(Arc::new(Account { request: Some(request.clone()), ..account.clone() }));
        let scope = state.projects.id_of(&request.namespace).map_or(ProjectScope::All, ProjectScope::One);
        Ok(actor.with_request_role(state, scope, Some(request)))
    }

    /// Returns a service account with the role that an allowed request gives it in a scope.
    pub(super) fn with_request_role(&self, state: &ClusterState, scope: ProjectScope, allowed: Option<&Attributes>) -> Self {
        let (project, namespace) = match scope {
            ProjectScope::One(id) => (Some(id), state.projects.name_of(id)),
            ProjectScope::All => (self.account().map(|account| account.project), None),
        };
        let mut actor = self.clone();
        actor.scope = scope;
        actor.root_allowed = project.and_then(|id| state.projects.get(id)).is_some_and(|own| own.settings.allowed.root);
        actor.role = match allowed.filter(|request| request.namespace.is_empty() || namespace == Some(&request.namespace)) {
            // Only this role changes projects and servers, and these requests reach neither their quotas nor their permissions.
            Some(request) if !request.is_read() && (request.is_for(Kind::Namespace) || request.is_for(Kind::Node)) => Role::Admin,
            Some(_) => Role::Project(ProjectRole::Deployer),
            None => Role::User,
        };
        actor
    }

    /// Checks that a service account whose patch or update creates an object also has the verb `create`.
    pub fn may_create(&self, state: &ClusterState) -> Result<()> {
        match self.account().and_then(|account| account.request.as_ref()) {
            Some(request) if request.subresource.is_empty() && matches!(request.verb.as_str(), "patch" | "update") => {
                self.for_request(state, &Attributes { verb: "create".to_owned(), ..request.clone() }).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Whether the caller is a service account that has been allowed to change an object without a namespace.
    pub fn writes_cluster_wide(&self) -> bool {
        let request = self.account().and_then(|account| account.request.as_ref());
        self.role != Role::User && request.is_some_and(|request| request.namespace.is_empty() && !request.is_read())
    }

    /// Whether only administrators control the caller. That holds for an account with rights outside its project, and for one
    /// that has all its bindings from such callers, in a project whose pods no user may enter.
    pub fn acts_for_administrators(&self, state: &ClusterState) -> bool {
        let Some(Account { project, namespace, name, .. }) = self.account() else { return self.is_admin() };
        let own = || bindings::naming(state, &Subject::including(namespace, name), namespace);
        bindings::outside(state, namespace, name).is_some()
            || state.users.values().all(|user| user.roles.get(project) < Some(&ProjectRole::Operator))
                && own().iter().all(|binding| binding.by_administrator)
    }

    /// Checks that the caller gains no rights from the token of a service account, as it could by controlling one of its pods.
    pub fn may_use_account(&self, state: &ClusterState, project: ProjectId, name: &str) -> Result<()> {
        let Some(namespace) = state.projects.name_of(project).filter(|_| !self.is_admin()) else { return Ok(()) };
        let deploys = matches!(self.role, Role::Project(own) if own >= ProjectRole::Deployer);
        let subjects = [Subject::Account(namespace, name), Subject::Namespace(namespace)];
        let (needed, place) = if bindings::outside(state, namespace, name).is_some() && !self.acts_for_administrators(state) {
            ("an administrator", "outside")
        } else if !deploys && !bindings::naming(state, &subjects, namespace).is_empty() {
            ("a deployer", "in")
        } else {
            return Ok(());
        };
        Err(Error::not_allowed(format!("this needs {needed}, because service account {name} has rights {place} the project")))
    }
}
