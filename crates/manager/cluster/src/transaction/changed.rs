//! Finds the objects that a transaction changes, and their content before and after.

use super::{Transaction, projects::object_of};
use crate::CachedState;
use api::{
    json::to_value,
    object::{ObjectKind, ObjectRef},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Transaction {
    /// Returns the objects that are written or deleted, or whose metadata is. Their content may be the same as before.
    pub(super) fn written_objects(&self) -> BTreeSet<ObjectRef> {
        self.writes.keys().filter_map(|key| object_of(key)).collect()
    }

    /// Returns an object before and after the transaction. It is null where it does not exist.
    pub(super) fn versions(&self, object: &ObjectRef) -> [Value; 2] {
        [&self.base, &self.staged].map(|cached| {
            let Some(metadata) = cached.state.metadata.get(&object.path()) else { return Value::Null };
            let mut value = content(cached, object).filter(Value::is_object).unwrap_or_default();
            let owner = metadata.owner.as_ref().map(ObjectRef::path);
            value["metadata"] = json!({"labels": metadata.labels, "annotations": metadata.annotations, "owner": owner});
            value
        })
    }
}

fn content(cached: &CachedState, object: &ObjectRef) -> Option<Value> {
    let (state, name) = (&cached.state, object.name.as_str());
    let value = match object.kind {
        ObjectKind::Cluster => to_value(&state.cluster),
        ObjectKind::Server => to_value(state.servers.get(name)?),
        ObjectKind::Job => to_value(state.jobs.get(name)?),
        ObjectKind::Container => to_value(state.containers.get(name)?),
        ObjectKind::Image => to_value(state.images.get(name)?),
        ObjectKind::Volume => to_value(state.volumes.get(name)?),
        ObjectKind::App => to_value(state.apps.get(name)?),
        ObjectKind::Site => to_value(state.site_entries(name).first()?.1),
        ObjectKind::Stack => to_value(cached.stacks.get(name)?),
        ObjectKind::Project => to_value(state.projects.get(state.projects.id_of(name)?)?),
        ObjectKind::Other(kind) => to_value(state.records.get(kind, &object.parsed_name()?)?.without_history()),
        ObjectKind::User => {
            let user = state.users.get(name)?;
            let project = |id| state.projects.name_of(id).map_or_else(|| format!("{id}"), str::to_owned);
            let roles: Value = user.roles.iter().map(|(id, role)| (project(*id), role.word())).collect();
            Ok(json!({"cluster_role": user.cluster_role, "roles": roles, "external": user.external}))
        }
        ObjectKind::Token => {
            let token = cached.api_tokens.iter().find(|(hash, _)| hash.starts_with(name))?.1;
            Ok(json!({"role": token.grant.role, "user": token.grant.user, "stack": token.stack.then_some(true)}))
        }
        ObjectKind::Operation => return None,
    };
    value.ok()
}
