//! Keeps every transaction within the bounds of projects, whichever subject has staged it.

use super::{Transaction, metadata::record_of};
use api::{
    Error, Result,
    cluster::store_key,
    object::{ObjectKind, ObjectRef},
    project::{NameAction, ObjectNames, ProjectId, ProjectScope},
};
use std::{collections::BTreeSet, sync::Arc};

/// The prefixes of the keys that are not objects, and that continue with the stored name of one.
const PARTS: [&str; 9] = [
    store_key::CONTAINER_PLANS,
    store_key::JOB_PLANS,
    store_key::JOB_PLAN_PIECES,
    store_key::SCHEDULES,
    store_key::STACK_REVISIONS,
    store_key::REGISTRY_MANIFESTS,
    api::backup::KEY_PREFIX,
    api::stack::directories::KEY_PREFIX,
    api::stack::names::KEY_PREFIX,
];

/// Returns the object that a key stores, or whose metadata it stores.
pub(super) fn object_of(key: &str) -> Option<ObjectRef> {
    key.strip_prefix(store_key::METADATA).map_or_else(|| ObjectRef::of_store_key(key), ObjectRef::of_path)
}

/// Returns the project of a key, or `None` if a request in any project may write it.
fn project_of(key: &str) -> Option<ProjectId> {
    match object_of(key) {
        Some(ObjectRef { kind: ObjectKind::Operation | ObjectKind::Token | ObjectKind::User, .. }) => None,
        Some(object) => Some(ProjectId::of(&object.name)),
        None => PARTS.iter().find_map(|prefix| key.strip_prefix(prefix)).map(ProjectId::of),
    }
}

fn check_names<T: ObjectNames + Clone>(value: Option<&Arc<T>>, project: ProjectId) -> Result<()> {
    value.map_or(Ok(()), |value| T::clone(value).visit_names(NameAction::Check(project)))
}

impl Transaction {
    /// Checks the actor's scope, the references between objects, root on servers, port ranges and quotas.
    pub(super) fn check_projects(&self) -> Result<()> {
        let (before, staged) = (&self.base.state, &self.staged.state);
        let has_tenants = !staged.projects.is_empty() || !before.users.is_empty() || self.actor.deploys_stack;
        if !has_tenants && self.actor.account().is_none() && self.actor.scope.project().is_default() {
            return Ok(());
        }
        let mut changed = BTreeSet::new();
        for (key, value) in &self.writes {
            let Some(project) = project_of(key) else { continue };
            self.check_scope(key, project)?;
            if value.is_none() || key.starts_with(store_key::METADATA) {
                continue;
            }
            if !self.base.revisions.contains_key(key) {
                admit::project::check_open(staged, project)?;
            }
            // A server that joins must not be refused because a global job would run on it.
            if let Some(object) = ObjectRef::of_store_key(key).filter(|object| object.kind != ObjectKind::Server) {
                if !self.base.revisions.contains_key(key) {
                    admit::project::check_new_name(&object.name)?;
                }
                self.check_object(&object, project)?;
                changed.extend((!self.is_backup_proof(&object)).then_some(project));
            }
        }
        if changed.is_empty() {
            return Ok(());
        }
        changed.iter().try_for_each(|project| self.check_rights(*project))?;
        let after = &self.view().state;
        plan::quota::check_new_ports(before, after)?;
        changed.into_iter().try_for_each(|project| plan::quota::check(before, after, project))
    }

    /// Whether the manager writes the container of a test restore, which a quota must not refuse. Any user can set the label.
    fn is_backup_proof(&self, object: &ObjectRef) -> bool {
        let container = self.staged.state.containers.get(object.name.as_str()).filter(|_| object.kind == ObjectKind::Container);
        self.actor.scope == ProjectScope::All
            && container.is_some_and(|spec| spec.template.labels.contains_key(api::backup::PROOF_LABEL))
    }

    fn check_scope(&self, key: &str, project: ProjectId) -> Result<()> {
        match self.actor.scope {
            ProjectScope::One(own) if own != project && !self.changes_only_own_sites(key, own) => {
                tracing::warn!(key, actor = %self.actor, "a request would have changed another project");
                Err(Error::not_allowed("this would change an object outside the project"))
            }
            _ => Ok(()),
        }
    }

    /// Whether a key belongs to a shared resource in which all other projects keep their sites.
    fn changes_only_own_sites(&self, key: &str, own: ProjectId) -> bool {
        let versions = object_of(key).and_then(|object| record_of(&self.base, &object).zip(record_of(&self.staged, &object)));
        versions.is_some_and(|(old, new)| admit::sites::keeps_other_projects(old, new, own))
    }

    fn check_object(&self, object: &ObjectRef, project: ProjectId) -> Result<()> {
        let (new, name) = (&self.staged.state, object.name.as_str());
        match object.kind {
            ObjectKind::Job => check_names(new.jobs.get(name), project),
            ObjectKind::Container => check_names(new.containers.get(name), project),
            ObjectKind::Volume => check_names(new.volumes.get(name), project),
            ObjectKind::Other(kind) => check_names(object.parsed_name().and_then(|name| new.records.get(kind, &name)), project),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Cluster, sample};
    use admit::Actor;
    use api::{
        Kind, Timestamp,
        project::{Project, ProjectId, ProjectScope, ProjectSettings},
        spec::JobSpec,
    };
    use serde_json::json;

    /// Stores a job that mounts a volume, without the checks of any subject.
    async fn put(cluster: &Cluster, scope: ProjectScope, name: &str, volume: &str) -> Result<(), Kind> {
        let image = json!({"name": ProjectId::of(name).prefix() + "web"});
        let main = json!({"name": "main", "image": image, "mounts": [{"source": volume, "target": "/data"}]});
        let job = json!({"name": name, "count": 1, "revision": 1, "created": 9, "template": {"containers": [main]}});
        let (job, mut actor) = (api::json::from_value::<JobSpec>(job).unwrap(), Actor::ROOT);
        actor.scope = scope;
        cluster.transact(&actor, false, |txn| txn.put(&job)).await.map(drop).map_err(|error| error.kind)
    }

    #[tokio::test]
    async fn a_transaction_cannot_cross_projects() {
        let (cluster, id, settings) = (sample::cluster().await, ProjectId::from_random([0, 0, 1]), ProjectSettings::default());
        let mut shop = Project { name: "shop".parse().unwrap(), id, created: Timestamp(1), settings, deleting: false };
        cluster.transact(&Actor::ROOT, false, |txn| txn.put(&shop)).await.unwrap();
        let (inside, all) = (ProjectScope::One(id), ProjectScope::All);
        assert_eq!(put(&cluster, inside, "0p000001--a", "0p000001--v").await, Ok(()));
        assert_eq!(cluster.state().metadata["job/0p000001--a"].project, "shop");
        assert_eq!(put(&cluster, inside, "a", "v").await, Err(Kind::NotAllowed));
        assert_eq!(put(&cluster, all, "0p000001--a", "v").await, Err(Kind::NotFound));
        assert_eq!(put(&cluster, all, "a", "0p000001--v").await, Err(Kind::NotFound));
        assert_eq!(put(&cluster, all, "0p000002--a", "0p000002--v").await, Err(Kind::NotFound));
        assert_eq!(put(&cluster, all, "0p000001", "v").await, Err(Kind::Usage));
        assert_eq!(put(&cluster, inside, "0p000001--0p000002", "0p000001--v").await, Err(Kind::Usage));
        assert_eq!(put(&cluster, all, "0p000001-a", "v").await, Ok(()));
        shop.deleting = true;
        cluster.transact(&Actor::ROOT, false, |txn| txn.put(&shop)).await.unwrap();
        assert_eq!(put(&cluster, inside, "0p000001--b", "0p000001--v").await, Err(Kind::Conflict));
    }
}
