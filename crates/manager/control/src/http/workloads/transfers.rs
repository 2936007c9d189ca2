//! The routes that move and copy containers.

use crate::http::{
    Acting, ApiState, JsonResult,
    query::DryRun,
    scoped::{InScope, NamedBody, NamedTarget},
    watch::{WatchQuery, watch},
};
use admit::Actor;
use api::{
    cluster::transfer::{TransferAccepted, TransferRequest},
    path,
    view::ChangeSummary,
};
use axum::{
    Extension, Router,
    extract::{Path, Query, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use service::{state::scoped::ScopedCluster, workloads::transfers::Transfers};
use wire::server::{ApiError, Json};

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(&format!("{}/{{target}}/transfer", path::CONTAINERS), post(start))
        .route(path::TRANSFERS, get(list))
        .route(&format!("{}/{{id}}", path::TRANSFERS), get(show).delete(cancel))
}

async fn start(
    Acting { subject: transfers, actor }: Acting<Transfers>,
    NamedTarget(target): NamedTarget,
    Query(query): Query<DryRun>,
    NamedBody(mut request): NamedBody<TransferRequest>,
) -> JsonResult<TransferAccepted> {
    query.merge_into(&mut request.dry_run);
    Ok(Json(transfers.begin(&actor, &target, request).await?))
}

async fn list(
    State(transfers): State<Transfers>,
    cluster: ScopedCluster,
    InScope(scope): InScope,
    Query(query): Query<WatchQuery>,
) -> Response {
    if query.watch {
        return watch(&cluster, move |_| Some(transfers.list(scope)));
    }
    Json(transfers.list(scope)).into_response()
}

async fn show(
    State(transfers): State<Transfers>,
    InScope(scope): InScope,
    Path(id): Path<String>,
    Query(query): Query<WatchQuery>,
) -> Result<Response, ApiError> {
    let view = transfers.get_in(scope, &id)?;
    Ok(if query.watch { wire::server::ndjson(transfers.follow(&id)) } else { Json(view).into_response() })
}

async fn cancel(
    State(transfers): State<Transfers>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(transfers.cancel(&actor, &id, query.dry_run).await?))
}
