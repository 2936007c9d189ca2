//! The routes for services and checks: those that running containers and jobs offer, and external ones.

use super::{Acting, ApiState, JsonResult, query::DryRun};
use api::{
    Name, Target, path,
    spec::OfferChange,
    view::{ChangeSummary, PublishRequest, ServiceKind, ServiceView},
};
use axum::{
    Json, Router,
    extract::{Path, Query},
    routing::{delete, get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::service_catalogue::ServiceCatalogue;
use wire::server::Body;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::SERVICES, get(list).post(publish))
        .route(&format!("{}/{{name}}", path::SERVICES), delete(withdraw))
        .route(&format!("{}/{{target}}/offers", path::CONTAINERS), post(offer))
}

/// The query parameters for deregistering a service or check.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Withdrawing")]
pub struct WithdrawQuery {
    /// Whether the name refers to a service or a check.
    kind: ServiceKind,
}

async fn list(Acting { subject: catalogue, actor }: Acting<ServiceCatalogue>) -> Json<Vec<ServiceView>> {
    Json(catalogue.list(&actor))
}

async fn publish(
    Acting { subject: catalogue, actor }: Acting<ServiceCatalogue>,
    Body(request): Body<PublishRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(catalogue.publish(&actor, &request).await?))
}

async fn withdraw(
    Acting { subject: catalogue, actor }: Acting<ServiceCatalogue>,
    Path(name): Path<Name>,
    Query(query): Query<WithdrawQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(catalogue.withdraw(&actor, &name, query.kind).await?))
}

async fn offer(
    Acting { subject: catalogue, actor }: Acting<ServiceCatalogue>,
    Path(target): Path<String>,
    Query(query): Query<DryRun>,
    Body(change): Body<OfferChange>,
) -> JsonResult<ChangeSummary> {
    let target: Target = target.parse()?;
    Ok(Json(catalogue.offer(&actor, &target, &change, query.dry_run).await?))
}
