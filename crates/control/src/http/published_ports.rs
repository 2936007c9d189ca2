//! The route that publishes and unpublishes ports of running containers and jobs.

use super::{
    JsonResult, containers,
    write::{Decision, DryRun, change},
};
use crate::{
    Control,
    admit::published_ports::{self, Request},
    host_ports, resource_records,
    state_cache::CachedState,
};
use api::{Error, Target, cluster::store_key, path, resource::Record, spec::JobSpec, view::ChangeSummary};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::post,
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use wire::server::Body;

/// A request to publish or unpublish a port of a container or job.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Publishing")]
pub struct PublishPortRequest {
    /// The port or port range.
    port: api::spec::PublishedPort,
    /// Unpublish the port instead of publishing it.
    #[serde(default)]
    remove: bool,
}

pub fn routes() -> Router<Control> {
    Router::new().route(&format!("{}/{{target}}/publish", path::CONTAINERS), post(handle))
}

async fn handle(
    State(control): State<Control>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(PublishPortRequest { port, remove }): Body<PublishPortRequest>,
) -> JsonResult<ChangeSummary> {
    if port.count == 0 {
        return Err(Error::usage("a port range has a count of at least 1").into());
    }
    if !remove {
        host_ports::refresh(&control, &[port], None).await;
    }
    let target: Target = target.parse()?;
    let request = Request { port, remove };
    let changed = change(&control, query.dry_run, |cached| {
        match (cached.state.records.managed(&target.name), whole_job(cached, &target)) {
            (Some(record), _) => {
                let fresh = apply_to_managed(cached, record, &target, request)?;
                let decision = decision(request, &format!("{} {target}", record.spec.kind().as_str()), fresh == **record);
                if decision.unchanged {
                    Ok(decision)
                } else {
                    Ok(decision.and(resource_records::upsert(&control, cached, &fresh.name, fresh.spec)?))
                }
            }
            (None, Some(spec)) => {
                let fresh = published_ports::job(&cached.state, spec, request)?;
                let decision = decision(request, &format!("job {target}"), fresh == **spec);
                if fresh == **spec {
                    Ok(decision)
                } else {
                    decision.put(cached, store_key::for_name(store_key::JOBS, &spec.name), &fresh)
                }
            }
            (None, None) => {
                let spec = containers::find_standalone(cached, &target)?;
                let fresh = published_ports::container(&cached.state, &spec, request)?;
                let decision = decision(request, &format!("container {target}"), fresh == *spec);
                if fresh == *spec {
                    Ok(decision)
                } else {
                    decision.put(cached, store_key::for_name(store_key::CONTAINERS, &spec.name), &fresh)
                }
            }
        }
    });
    Ok(Json(changed.await?))
}

/// Returns a managed service's record with the port published or unpublished.
fn apply_to_managed(cached: &CachedState, record: &Record, target: &Target, request: Request) -> api::Result<Record> {
    if target.server.is_some() || target.slot.is_some() {
        crate::proxy::resolve(&cached.state, target)?;
    }
    let mut fresh = record.clone();
    let ports = fresh
        .spec
        .ports()
        .ok_or_else(|| Error::usage(format!("{target} has no ports of its own: all ports of its holder answer at it")))?;
    request.apply(ports);
    if request.remove && fresh == *record {
        return Err(Error::not_found(format!("{} is not published for {target}", request.port.host_ports().describe())));
    }
    Ok(fresh)
}

/// Returns the job that a target names as a whole. Returns `None` if the target names one instance, or if a container has the
/// same name.
pub fn whole_job<'a>(cached: &'a CachedState, target: &Target) -> Option<&'a Arc<JobSpec>> {
    let whole = target.slot.is_none() && target.server.is_none() && !cached.state.containers.contains_key(&target.name);
    cached.state.jobs.get(&target.name).filter(|_| whole)
}

fn decision(request: Request, owner: &str, is_unchanged: bool) -> Decision {
    match (is_unchanged, request.remove) {
        (true, _) => Decision::unchanged(format!("{owner} needs no change")),
        (false, true) => Decision::with_summary(format!("unpublish a port of {owner}")),
        (false, false) => Decision::with_summary(format!("publish a port of {owner}")),
    }
}
