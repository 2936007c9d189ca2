//! The route that publishes and unpublishes ports of running containers and jobs.

use crate::http::{Acting, ApiState, JsonResult, query::DryRun, scoped::NamedTarget};
use admit::published_ports::Request;
use api::{path, view::ChangeSummary};
use axum::{Router, extract::Query, routing::post};
use schemars::JsonSchema;
use serde::Deserialize;
use service::workloads::containers::Containers;
use wire::server::{Body, Json};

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

pub fn routes() -> Router<ApiState> {
    Router::new().route(&format!("{}/{{target}}/publish", path::CONTAINERS), post(handle))
}

async fn handle(
    Acting { subject: containers, actor }: Acting<Containers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    Body(PublishPortRequest { port, remove }): Body<PublishPortRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(containers.publish(&actor, &target, Request { port, remove }, query.dry_run).await?))
}
