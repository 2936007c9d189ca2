//! Finds the role that a credential has in a project, from the roles of its user and of the user's groups.

use super::{actor::Actor, docker_socket, table::Verb};
use api::{
    ClusterState, Error, Result, Timestamp,
    cluster::access::{ApiGrant, Role},
    collections::CollectMap as _,
    project::{self, ProjectId, ProjectScope},
    user::{ClusterRole, GROUP, ProjectRole, User},
};
use std::{collections::BTreeMap, sync::Arc};

/// Returns the error for a project that does not exist, or in which the caller has no role.
pub fn no_project(name: &str) -> Error {
    Error::not_found(format!("no project {name}")).hint("choose one with --project; see: roost project list")
}

/// Returns the records whose roles a user has: its own, and those of its groups until the sign-in expires.
fn holders<'a>(state: &'a ClusterState, user: &'a Arc<User>, now: Timestamp) -> Vec<&'a Arc<User>> {
    let groups = user.external.iter().filter(|identity| now < identity.expires).flat_map(|identity| &identity.groups);
    groups.filter_map(|group| state.users.get(&format!("{GROUP}{group}"))).chain([user]).collect()
}

impl Actor {
    /// Returns the actor for a person or job that has proved its identity without a stored token.
    pub fn for_user(state: &ClusterState, user: &str, scope: ProjectScope, now: Timestamp) -> Result<Self> {
        Self::token("identity".to_owned(), &ApiGrant::for_user(user, "")).in_scope(state, scope, now)
    }

    /// Returns the same credential in another project. A project in which it has no role is not found.
    pub fn in_project(&self, state: &ClusterState, project: ProjectId, now: Timestamp) -> Result<Self> {
        self.in_scope(state, ProjectScope::One(project), now)
    }

    /// Returns the same credential in the project that a request's header selects, or else in [`Self::implied_project`].
    pub fn select(&self, state: &ClusterState, header: Option<&str>, now: Timestamp) -> Result<Self> {
        // Prometheus sends no header, and monitors the whole cluster.
        let is_scraper = self.role == Role::Metrics;
        let Some(name) = header.or(is_scraper.then_some(project::ALL)) else {
            return self.in_project(state, self.implied_project(state, now), now);
        };
        if name != project::ALL {
            return self.in_project(state, state.projects.id_of(name).ok_or_else(|| no_project(name))?, now);
        }
        Some(self.in_scope(state, ProjectScope::All, now)?)
            .filter(|actor| is_scraper || actor.sees_all_projects())
            .ok_or_else(|| Error::not_allowed("only administrators and auditors may select all projects"))
    }

    /// Returns the project of a request that selects none: the only one that the credential has, or else the default one.
    pub fn implied_project(&self, state: &ClusterState, now: Timestamp) -> ProjectId {
        if let Role::Deploy(target) = self.limit.as_ref().unwrap_or(&self.role) {
            return target.project();
        }
        let user = self.user.as_ref().and_then(|name| state.users.get(name));
        let holders = user.map(|user| holders(state, user, now)).unwrap_or_default();
        let mut projects = holders.iter().flat_map(|holder| holder.roles.keys().copied());
        let only = projects.next().filter(|first| projects.all(|other| other == *first));
        only.filter(|_| holders.iter().all(|holder| holder.cluster_role.is_none())).unwrap_or(ProjectId::DEFAULT)
    }

    /// Returns the same credential with the rights that it has now in a scope. Roles in projects do not count in
    /// [`ProjectScope::All`].
    pub fn in_scope(&self, state: &ClusterState, scope: ProjectScope, now: Timestamp) -> Result<Self> {
        let mut actor = self.clone();
        actor.scope = scope;
        if let Some(account) = self.account() {
            actor = self.with_request_role(state, scope, account.allowed_request(state));
        } else if let Some(name) = &self.user {
            let no_role = || Error::not_allowed(format!("{} has no role in this cluster", api::user::shown_name(name)));
            let user = state.users.get(name).cloned().or_else(|| docker_socket::user(name, now)).ok_or_else(no_role)?;
            actor.take_roles(state, &holders(state, &user, now));
        }
        let ProjectScope::One(id) = scope else { return Ok(actor) };
        let name = state.projects.name_of(id).ok_or_else(|| no_project(&id.to_string()))?;
        let has_role = match &actor.role {
            Role::Admin | Role::Auditor | Role::Metrics => true,
            Role::Project(_) => actor.user.is_some(),
            Role::Read => id.is_default(),
            Role::Deploy(target) => id == target.project(),
            Role::User => false,
        };
        if has_role { Ok(actor) } else { Err(no_project(name)) }
    }

    fn take_roles(&mut self, state: &ClusterState, holders: &[&Arc<User>]) {
        let id = (self.scope != ProjectScope::All).then_some(self.scope.project());
        let in_cluster = holders.iter().filter_map(|holder| holder.cluster_role).max();
        let in_project = id.and_then(|id| match in_cluster {
            Some(ClusterRole::Admin) => Some(ProjectRole::Owner),
            _ => holders.iter().filter_map(|holder| holder.roles.get(&id).copied()).max(),
        });
        if let Some(limit @ Role::Deploy(_)) = &self.limit {
            self.role = if id.is_none() || in_project >= Some(ProjectRole::Deployer) { limit.clone() } else { Role::User };
            return;
        }
        let (in_cluster, in_project) = match self.limit {
            Some(Role::User) => (in_cluster, in_project),
            Some(Role::Auditor) => (in_cluster.min(Some(ClusterRole::Auditor)), None),
            Some(Role::Project(limit)) => (None, in_project.min(Some(limit))),
            _ => (None, None),
        };
        self.audits = in_cluster == Some(ClusterRole::Auditor);
        self.root_allowed = id.and_then(|id| state.projects.get(id)).is_some_and(|project| project.settings.allowed.root);
        self.role = match (in_cluster, in_project) {
            (Some(ClusterRole::Admin), _) => Role::Admin,
            (_, Some(role)) => Role::Project(role),
            (Some(ClusterRole::Auditor), None) => Role::Auditor,
            (None, None) => Role::User,
        };
    }

    /// Whether the credential still has every right that this actor has.
    pub fn is_current(&self, state: &ClusterState, now: Timestamp) -> bool {
        self.in_scope(state, self.scope, now).is_ok_and(|current| {
            current == *self || Verb::ALL.iter().all(|verb| current.may(*verb).is_ok() || self.may(*verb).is_err())
        })
    }

    /// Returns the credential's role in each project in which its user or one of the user's groups holds one.
    pub fn project_roles(&self, state: &ClusterState, now: Timestamp) -> BTreeMap<String, ProjectRole> {
        let Some(user) = self.user.as_ref().and_then(|name| state.users.get(name)) else { return BTreeMap::new() };
        let role = |id: &ProjectId| match self.in_project(state, *id, now).ok()?.role {
            Role::Project(role) => Some((state.projects.name_of(*id)?.to_owned(), role)),
            _ => None,
        };
        holders(state, user, now).into_iter().flat_map(|holder| holder.roles.keys()).filter_map(role).collect_map()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::user::ExternalIdentity;

    #[test]
    fn roles_add_up_until_the_sign_in_expires_and_a_token_only_limits_them() {
        let (now, expires, mut state) = (Timestamp(1), Timestamp(2), ClusterState::default());
        let (mut alice, mut group) = (User::new("alice", now), User::new("group:dev", now));
        alice.cluster_role = Some(ClusterRole::Auditor);
        alice.external = Some(ExternalIdentity { issuer: "i".into(), subject: "s".into(), groups: vec!["dev".into()], expires });
        group.roles.insert(ProjectId::DEFAULT, ProjectRole::Deployer);
        for user in [alice, group] {
            state.users.insert(user.name.clone(), Arc::new(user));
        }
        let actor = |role: &str, header: Option<&str>| {
            let grant = ApiGrant { role: role.parse().unwrap(), ..ApiGrant::for_user("alice", "") };
            Actor::token(String::new(), &grant).select(&state, header, now).unwrap()
        };
        let rights = |actor: Actor| [Verb::Deploy, Verb::Audit, Verb::Own, Verb::Root].map(|verb| actor.may(verb).is_ok());
        assert_eq!(rights(actor("user", None)), [true, true, false, false]);
        assert_eq!(rights(actor("user", Some("*"))), [false, true, false, false]);
        assert_eq!(rights(actor("owner", None)), [true, false, false, false]);
        assert_eq!(rights(actor("viewer", None)), [false; 4]);
        assert!(actor("user", None).is_current(&state, now) && !actor("user", None).is_current(&state, expires));
    }
}
