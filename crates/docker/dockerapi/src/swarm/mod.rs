//! Swarm's routes: services, tasks, nodes, secrets and configs.

mod files;
mod nodes;
mod services;
mod tasks;

pub use nodes::info;

use crate::{
    call::Call,
    route::{Route, route},
};
use api::{Error, Result, object::ObjectMeta};
use dockermap::swarm::{FileSpec, NodeSpec, ServiceSpec};

const NO_LOCK: &str = "the cluster has no unlock key";

pub const ROUTES: &[Route] = &[
    route!("GET /swarm", nodes::swarm).note("it has no join tokens, so use `roost swarm join-token`"),
    Route::refused("POST /swarm/init", "this node is already part of a swarm, which is the Roost cluster"),
    Route::refused("POST /swarm/join", "on the new server, run `roost swarm join`"),
    Route::refused("POST /swarm/leave", "on the server, run `roost swarm leave`"),
    Route::refused("POST /swarm/update", "the cluster has none of these settings"),
    Route::refused("GET /swarm/unlockkey", NO_LOCK),
    Route::refused("POST /swarm/unlock", NO_LOCK),
    route!("GET /nodes", nodes::list),
    route!("GET /nodes/{id}", nodes::inspect),
    route!("POST /nodes/{id}/update", nodes::update).note("it needs an administrator").body(NodeSpec::FIELDS),
    route!("DELETE /nodes/{id}", nodes::remove).note("it needs an administrator"),
    route!("GET /services", services::list).note("every job is a service"),
    route!("POST /services/create", services::create).body(ServiceSpec::FIELDS),
    route!("GET /services/{id}", services::inspect),
    route!("POST /services/{id}/update", services::update)
        .note("the image's tag is looked up again in the cluster, and a job mode runs again only if its tasks change")
        .body(ServiceSpec::FIELDS),
    route!("DELETE /services/{id}", services::remove).note("it waits for the tasks to stop, and refuses a job of a Roost stack"),
    route!("GET /services/{id}/logs", tasks::service_logs),
    route!("GET /tasks", tasks::list).note("replaced tasks are not listed"),
    route!("GET /tasks/{id}", tasks::inspect),
    route!("GET /tasks/{id}/logs", tasks::logs),
    route!("GET /secrets", files::list),
    route!("POST /secrets/create", files::create).body(FileSpec::FIELDS),
    route!("GET /secrets/{id}", files::inspect),
    route!("POST /secrets/{id}/update", files::update).body(FileSpec::FIELDS),
    route!("DELETE /secrets/{id}", files::remove),
    route!("GET /configs", files::list),
    route!("POST /configs/create", files::create).body(FileSpec::FIELDS),
    route!("GET /configs/{id}", files::inspect),
    route!("POST /configs/{id}/update", files::update).body(FileSpec::FIELDS),
    route!("DELETE /configs/{id}", files::remove),
];

/// Returns the error for an update that is based on an old version. Clients look for these words, and try again.
fn out_of_sequence() -> Error {
    Error::conflict("update out of sequence")
}

fn check_version(call: &Call, metadata: &ObjectMeta) -> Result<()> {
    let version: u64 = call.number("version")?.ok_or_else(|| Error::usage("an update needs the parameter version"))?;
    if version == metadata.revision { Ok(()) } else { Err(out_of_sequence()) }
}

/// Refuses a request for a part of one of Roost's stacks or apps.
fn check_unowned(metadata: &ObjectMeta) -> Result<()> {
    let refused = |owner| Error::conflict(format!("{} {} belongs to {owner}: change it there", metadata.kind, metadata.name));
    metadata.owner.as_ref().map(refused).map_or(Ok(()), Err)
}

fn metadata_path(metadata: &ObjectMeta) -> String {
    format!("{}/{}/{}", api::object::PATH, metadata.kind, metadata.name)
}
