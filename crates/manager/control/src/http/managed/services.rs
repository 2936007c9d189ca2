//! The routes for services and checks: those that running containers and jobs offer, and external ones.

use crate::http::{
    Acting, ApiState, JsonResult,
    query::DryRun,
    scoped::{Named, NamedBody, NamedTarget},
};
use api::{
    Name, path,
    project::ObjectNames as _,
    spec::OfferChange,
    view::{ChangeSummary, PublishRequest, ServiceKind, ServiceView},
};
use axum::{
    Router,
    extract::Query,
    routing::{delete, get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::discovery::service_catalogue::ServiceCatalogue;
use wire::server::{Body, Json};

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
    Body(mut request): Body<PublishRequest>,
) -> JsonResult<ChangeSummary> {
    request.name = request.name.qualified(actor.scope)?;
    Ok(Json(catalogue.publish(&actor, &request).await?))
}

async fn withdraw(
    Acting { subject: catalogue, actor }: Acting<ServiceCatalogue>,
    Named(name): Named<Name>,
    Query(query): Query<WithdrawQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(catalogue.withdraw(&actor, &name, query.kind).await?))
}

async fn offer(
    Acting { subject: catalogue, actor }: Acting<ServiceCatalogue>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    NamedBody(change): NamedBody<OfferChange>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(catalogue.offer(&actor, &target, &change, query.dry_run).await?))
}
