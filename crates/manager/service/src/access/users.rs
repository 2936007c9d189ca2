//! Users, and the roles of people, groups and jobs.

use crate::access::tokens::personal::tokens_of;
use admit::{Actor, Verb};
use api::{
    ClusterState, Error, Name, Result,
    cluster::access::Role,
    collections::CollectMap as _,
    project::{ObjectNames as _, ProjectId, ProjectScope},
    user::{ClusterRole, JOB, ProjectRole, User, UserView, check_name, is_person, shown_name},
    view::ChangeSummary,
};
use cluster::{Cluster, Transaction};

/// A request to grant or revoke a role in the caller's project, or in the whole cluster.
pub struct RoleChange {
    pub user: String,
    pub role: String,
    /// Whether to grant the role instead of revoking it.
    pub grant: bool,
}

/// A role with the place where it applies.
#[derive(Clone, Copy)]
enum Binding {
    Cluster(ClusterRole),
    Project(ProjectId, ProjectRole),
}

/// Adds, shows and deletes users, and changes their roles.
#[derive(Clone)]
pub struct Users {
    cluster: Cluster,
}

impl Users {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone() }
    }

    /// Lists all users, or for an owner those with a role in the project.
    pub fn list(&self, actor: &Actor) -> Vec<UserView> {
        let state = self.cluster.state();
        state.users.values().filter_map(|user| view(&state, actor, user)).collect()
    }

    pub fn show(&self, actor: &Actor, name: &str) -> Result<UserView> {
        let state = self.cluster.state();
        state.users.get(&stored_name(actor, name)?).and_then(|user| view(&state, actor, user)).ok_or_else(|| no_user(name))
    }

    /// Adds a person or a group without any role.
    pub async fn add(&self, actor: &Actor, name: &str, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Administer)?;
        check_name(name)?;
        let added = self.cluster.transact(actor, dry_run, |txn| {
            if txn.state().users.contains_key(name) {
                return Err(Error::conflict(format!("user {name} exists already")));
            }
            txn.note(format!("add user {name}"));
            txn.put(&User::new(name, txn.now()))
        });
        added.await
    }

    /// Deletes a user with their tokens, so that a later user of the same name does not make them valid again.
    pub async fn delete(&self, actor: &Actor, name: &str, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Administer)?;
        let stored = stored_name(actor, name)?;
        let deleted = self.cluster.transact(actor, dry_run, |txn| {
            let cached = txn.cached();
            let user: &User = cached.state.users.get(&stored).ok_or_else(|| no_user(name))?;
            txn.note(format!("delete user {name}"));
            txn.remove(user)?;
            tokens_of(&cached, &stored).into_iter().try_for_each(|(key, _)| txn.delete(key))
        });
        deleted.await
    }

    /// Grants a role in place of the one that the user has there, or revokes it.
    pub async fn change_role(&self, actor: &Actor, change: &RoleChange, dry_run: bool) -> Result<ChangeSummary> {
        let (stored, binding) = (stored_name(actor, &change.user)?, authorise(actor, change)?);
        self.cluster.transact(actor, dry_run, |txn| stage_role(txn, &stored, binding, change)).await
    }
}

fn no_user(name: &str) -> Error {
    Error::not_found(format!("no user {name}")).hint("see: roost user list")
}

fn stored_name(actor: &Actor, name: &str) -> Result<String> {
    match name.strip_prefix(JOB) {
        Some(job) => Ok(format!("{JOB}{}", Name::parse("job", job)?.qualified(actor.scope)?)),
        None => Ok(name.to_owned()),
    }
}

/// Returns what the caller may see of a user.
fn view(state: &ClusterState, actor: &Actor, user: &User) -> Option<UserView> {
    let sees_all = actor.sees_all_projects();
    let roles = user.roles.iter().filter(|(id, _)| sees_all || actor.scope == ProjectScope::One(**id));
    (sees_all || roles.clone().next().is_some()).then(|| UserView {
        name: shown_name(&user.name),
        created: user.created,
        cluster_role: user.cluster_role.filter(|_| sees_all),
        roles: roles.filter_map(|(id, role)| Some((state.projects.name_of(*id)?.to_owned(), *role))).collect_map(),
        external: user.external.clone().filter(|_| sees_all),
    })
}

fn authorise(actor: &Actor, change: &RoleChange) -> Result<Binding> {
    actor.may(Verb::Own)?;
    let word = &change.role;
    let role = match (word.parse::<Role>(), actor.scope) {
        (Ok(Role::Project(role)), ProjectScope::One(project)) => return Ok(Binding::Project(project, role)),
        (Ok(Role::Project(_)), ProjectScope::All) => return Err(Error::usage(format!("the role {word} needs one project"))),
        (Ok(Role::Admin), _) => ClusterRole::Admin,
        (Ok(Role::Auditor), _) => ClusterRole::Auditor,
        _ => {
            return Err(Error::usage(format!("{word:?} is not a role: use viewer, operator, deployer, owner, auditor or admin")));
        }
    };
    actor.may(Verb::Administer)?;
    if change.user.starts_with(JOB) {
        return Err(Error::usage("a job can only have a role in its own project"));
    }
    // Ignoring the project would give the user more rights than the administrator intended.
    if change.grant && !actor.scope.project().is_default() {
        return Err(Error::usage(format!("the role {word} applies to the whole cluster, and cannot be limited to a project"))
            .hint("grant the role owner, or add --project default"));
    }
    Ok(Binding::Cluster(role))
}

/// Checks that a name without a record may get a role. Groups and jobs need not be added first.
fn check_new_holder(state: &ClusterState, stored: &str) -> Result<()> {
    match stored.strip_prefix(JOB) {
        Some(job) if state.jobs.contains_key(job) => admit::references::check_not_owned(state, job),
        Some(job) => Err(Error::not_found(format!("no job {job}"))),
        None if is_person(stored) => Err(no_user(stored).hint(format!("an administrator adds one: roost user add {stored}"))),
        None => check_name(stored),
    }
}

fn stage_role(txn: &mut Transaction, stored: &str, binding: Binding, change: &RoleChange) -> Result<()> {
    let (state, RoleChange { user: name, role: word, grant }) = (txn.state(), change);
    let mut user = match state.users.get(stored) {
        Some(user) => User::clone(user),
        None => check_new_holder(&state, stored).map(|()| User::new(stored, txn.now()))?,
    };
    let (was_held, place) = match binding {
        Binding::Cluster(role) => {
            (std::mem::replace(&mut user.cluster_role, grant.then_some(role)) == Some(role), "the cluster".to_owned())
        }
        Binding::Project(id, role) => {
            let project = state.projects.name_of(id).ok_or_else(|| Error::not_found("the project has been deleted"))?;
            let former = if *grant { user.roles.insert(id, role) } else { user.roles.remove(&id) };
            (former == Some(role), format!("project {project}"))
        }
    };
    match (*grant, was_held) {
        (true, true) => return Ok(()),
        (false, false) => return Err(Error::not_found(format!("{name} does not have the role {word} in {place}"))),
        (true, false) => txn.note(format!("grant {name} the role {word} in {place}")),
        (false, true) => txn.note(format!("revoke the role {word} of {name} in {place}")),
    }
    if is_person(stored) || user.cluster_role.is_some() || !user.roles.is_empty() { txn.put(&user) } else { txn.remove(&user) }
}
