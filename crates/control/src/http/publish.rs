//! Ports of containers and jobs, changed while they run.

use super::{
    Answer, containers,
    write::{Decision, Trying, change},
};
use crate::records;
use crate::{
    Control,
    admit::publish::{self, Wish},
    ports,
    world::World,
};
use api::{Error, Target, key, noun::Record, path, spec::JobSpec, view::Changed};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::post,
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use wire::server::Body;

/// Publish a port of a container or job, or publish it no longer.
#[derive(Deserialize, JsonSchema)]
pub struct Publishing {
    /// The port.
    port: api::spec::PublishedPort,
    /// Publish it no longer.
    #[serde(default)]
    remove: bool,
}

pub fn routes() -> Router<Control> {
    Router::new().route(&format!("{}/{{target}}/publish", path::CONTAINERS), post(handle))
}

async fn handle(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(trying): Query<Trying>,
    Body(Publishing { port, remove }): Body<Publishing>,
) -> Answer<Changed> {
    if port.count == 0 {
        return Err(Error::usage("a port range has a count of at least 1").into());
    }
    if !remove {
        ports::look(&control, &[port], None).await;
    }
    let target: Target = target.parse()?;
    let wish = Wish { port, remove };
    let changed = change(&control, trying.dry_run, |world| {
        match (world.snapshot.records.managed(&target.name), whole_job(world, &target)) {
            (Some(record), _) => {
                let fresh = managed(world, record, &target, wish)?;
                let decision = decision(wish, &format!("{} {target}", record.spec.kind().word()), fresh == **record);
                if decision.unchanged {
                    Ok(decision)
                } else {
                    Ok(decision.and(records::revise(&control, world, &fresh.name, fresh.spec)?))
                }
            }
            (None, Some(spec)) => {
                let fresh = publish::job(&world.snapshot, spec, wish)?;
                let decision = decision(wish, &format!("job {target}"), fresh == **spec);
                if fresh == **spec { Ok(decision) } else { decision.put(world, key::of(key::JOBS, &spec.name), &fresh) }
            }
            (None, None) => {
                let spec = containers::lone(world, &target)?;
                let fresh = publish::container(&world.snapshot, &spec, wish)?;
                let decision = decision(wish, &format!("container {target}"), fresh == *spec);
                if fresh == *spec { Ok(decision) } else { decision.put(world, key::of(key::CONTAINERS, &spec.name), &fresh) }
            }
        }
    });
    Ok(Json(changed.await?))
}

/// A managed service with the port, or without it.
fn managed(world: &World, record: &Record, target: &Target, wish: Wish) -> api::Result<Record> {
    if target.server.is_some() || target.slot.is_some() {
        crate::proxy::resolve(&world.snapshot, target)?;
    }
    let mut fresh = record.clone();
    let ports = fresh
        .spec
        .ports()
        .ok_or_else(|| Error::usage(format!("{target} has no ports of its own: all ports of its holder answer at it")))?;
    wish.apply(ports);
    if wish.remove && fresh == *record {
        return Err(Error::not_found(format!("{} does not lead to {target}", wish.port.host_ports().describe())));
    }
    Ok(fresh)
}

/// The job that is meant, unless it is one of its instances, or a container with the same name.
pub fn whole_job<'a>(world: &'a World, target: &Target) -> Option<&'a Arc<JobSpec>> {
    let whole = target.slot.is_none() && target.server.is_none() && !world.snapshot.containers.contains_key(&target.name);
    world.snapshot.jobs.get(&target.name).filter(|_| whole)
}

fn decision(wish: Wish, whose: &str, same: bool) -> Decision {
    match (same, wish.remove) {
        (true, _) => Decision::unchanged(format!("{whose} needs no change")),
        (false, true) => Decision::saying(format!("unpublish a port of {whose}")),
        (false, false) => Decision::saying(format!("publish a port of {whose}")),
    }
}
