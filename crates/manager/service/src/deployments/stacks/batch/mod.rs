//! Stores the objects of `POST /v1/apply` as a change without an owner: it has no revision, removes nothing and awaits nothing.

#[cfg(test)]
mod tests;

use super::{
    Stacks,
    change::{Change, Owner, Purpose},
    item::{self, Item, ItemSpec},
    prepare::involves_servers,
};
use crate::state::resources::ResourceId;
use admit::{Actor, Verb};
use api::{
    Error, Name, Result,
    object::{ApplyObject, ApplyRequest, ObjectKind},
    project::{ObjectNames, ProjectId},
    resource::Kind,
    stack::{StackObject, StackRequest},
    view::ChangeSummary,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

/// The maximum number of objects in one request. They are admitted one after the other while other transactions wait.
const MAX_OBJECTS: usize = 100;

impl Stacks {
    /// Creates or updates the resources and sites of a request, and creates its jobs and containers. If one object is rejected, nothing is
    /// stored, and the error names that object.
    pub async fn apply_objects(&self, actor: &Actor, request: ApplyRequest, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Deploy)?;
        let items = parse_all(request.qualified(actor.scope)?.objects)?;
        // Preparing a resource may initialise a repository or a directory, which must not happen for a request that is invalid.
        if !dry_run && items.len() > 1 && items.iter().any(|item| involves_servers(item.object.kind)) {
            Box::pin(self.store(actor, &items, true)).await?;
        }
        let changed = Box::pin(self.store(actor, &items, dry_run)).await?;
        for item in &items {
            if let (ItemSpec::NewContainer(spec), false) = (&item.spec, dry_run) {
                self.cluster.wait_until_planned(&spec.name).await;
            }
        }
        Ok(changed)
    }

    async fn store(&self, actor: &Actor, items: &[Item], dry_run: bool) -> Result<ChangeSummary> {
        let options = StackRequest::default();
        let mut change = Change::new(Owner::None, &options, Purpose::Apply);
        self.prepare(actor, &mut change, items.to_vec(), dry_run).await?;
        let _blocker = self.images.block_pruning().await;
        let stage =
            |txn: &mut cluster::Transaction| crate::kubernetes::manifests::in_batch(|| self.stage_items(txn, &change)).map(drop);
        self.resources.manifests.with_webhooks(|| self.cluster.transact(actor, dry_run, stage)).await
    }
}

fn parse_all(objects: Vec<ApplyObject>) -> Result<Vec<Item>> {
    if objects.len() > MAX_OBJECTS {
        return Err(Error::usage(format!("the request has {} objects, and the limit is {MAX_OBJECTS}", objects.len())));
    }
    let listed = |one: ApplyObject| StackObject {
        labels: one.labels,
        annotations: one.annotations,
        ..StackObject::new(one.kind, one.name.as_str(), one.spec)
    };
    item::parse_each(&Vec::from_iter(objects.into_iter().map(listed)), parse_spec).map(item::in_order_of_use)
}

/// Parses a spec in the form that the route of its kind takes.
fn parse_spec(StackObject { kind, name, spec, .. }: &StackObject) -> Result<ItemSpec> {
    let (project, local) = ProjectId::split(name);
    if *kind == ObjectKind::Site {
        super::sites::check_host(local)?;
        return item::parse_strictly(project, spec).map(ItemSpec::WholeSite);
    }
    let name = api::project::LocalName::parse(kind.as_str(), local)?.stored(project)?;
    match *kind {
        // Servers claim the directories before the commit, which a later object could still prevent.
        ObjectKind::Other(Kind::Pool | Kind::Share) => {
            Err(Error::usage("shares and pools cannot be applied").hint("create it first, with its own PUT route"))
        }
        ObjectKind::Other(kind) => item::parse_resource(ResourceId { kind, name }, spec.clone()),
        ObjectKind::Job => parse_workload(&name, spec.clone()).map(ItemSpec::NewJob),
        ObjectKind::Container => {
            // Admission sets the time of creation.
            let spec = item::with_field(item::with_field(spec.clone(), "power", json!("on")), "created", json!(0));
            parse_workload(&name, spec).map(ItemSpec::NewContainer)
        }
        _ => Err(Error::usage("only jobs, containers, sites and resources can be applied")),
    }
}

fn parse_workload<T: DeserializeOwned + Serialize + ObjectNames>(name: &Name, spec: Value) -> Result<Box<T>> {
    let spec = item::with_field(spec, "name", json!(name));
    if !spec.is_object() {
        return Err(Error::usage("the spec must be a JSON object"));
    }
    if spec["name"] != name.as_str() && spec["name"] != name.local() {
        return Err(Error::usage("the spec has another name than the object: leave it out"));
    }
    if spec["dry_run"] == true {
        return Err(Error::usage("a dry run applies to the whole request: set dry_run in the query, not in a spec"));
    }
    item::parse_strictly(name.project(), &spec)
}
