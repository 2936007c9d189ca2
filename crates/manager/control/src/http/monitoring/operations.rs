//! The routes that list, show, follow and cancel operations.

use crate::http::{
    ApiState, JsonResult,
    openapi::operation::{Operation, PathParameter, delete, get},
    query::StrictDryRun,
    watch::watch,
};
use admit::Actor;
use api::{
    operation::{OperationKind, OperationState, OperationView, PATH},
    view::ChangeSummary,
};
use axum::{
    Extension, Router,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing,
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::state::{
    operations::{OperationAccess, OperationFilter},
    scoped::ScopedCluster,
};
use wire::server::{ApiError, Json, ndjson};

const ONE: &str = "/v1/operations/{id}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "list_operations", "List the operations in progress and the last ones that have ended")
        .query::<OperationListQuery>()
        .json_response::<Vec<OperationView>>()
        .lines::<Vec<OperationView>>(),
    get(ONE, "show_operation", "Show, follow or wait for an operation")
        .query::<OperationQuery>()
        .json_response::<OperationView>()
        .lines::<OperationView>(),
    delete(ONE, "cancel_operation", "Cancel an operation, which is then undone")
        .query::<StrictDryRun>()
        .json_response::<ChangeSummary>(),
];

/// The path parameters of these routes.
pub const PATH_PARAMETERS: &[PathParameter] =
    &[PathParameter::new::<String>(ONE, "The operation's id, or its first characters.")];

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, routing::get(list)).route(ONE, routing::get(show).delete(cancel))
}

/// The query parameters of the list of operations.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OperationListQuery {
    /// Return only operations of this kind.
    #[serde(default)]
    kind: Option<OperationKind>,
    /// Return only operations in this state.
    #[serde(default)]
    state: Option<OperationState>,
    /// Return only operations on this object, given as `web` or `job/web`.
    #[serde(default)]
    target: Option<String>,
    /// Stream NDJSON with one line whenever the result changes, instead of sending a single response.
    #[serde(default)]
    watch: bool,
}

/// The query parameters for reading one operation.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OperationQuery {
    /// Stream NDJSON with one line now and after each change. The last line has the ended operation.
    #[serde(default)]
    watch: bool,
    /// Respond only when the operation has ended. The status is 200 even if the operation has failed.
    #[serde(default)]
    wait: bool,
}

async fn list(
    State(operations): State<OperationAccess>,
    cluster: ScopedCluster,
    Extension(actor): Extension<Actor>,
    Query(query): Query<OperationListQuery>,
) -> Result<Response, ApiError> {
    let filter = OperationFilter { kind: query.kind, state: query.state, target: query.target };
    let now = operations.list(&actor, &filter)?;
    Ok(if query.watch { watch(&cluster, move |_| operations.list(&actor, &filter).ok()) } else { Json(now).into_response() })
}

async fn show(
    State(operations): State<OperationAccess>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
    Query(query): Query<OperationQuery>,
) -> Result<Response, ApiError> {
    if query.watch {
        return Ok(ndjson(operations.follow(&actor, &id)?));
    }
    let view = if query.wait { operations.wait(&actor, &id).await } else { operations.get(&actor, &id) };
    Ok(Json(view?).into_response())
}

async fn cancel(
    State(operations): State<OperationAccess>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
    Query(query): Query<StrictDryRun>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(operations.cancel(&actor, &id, query.dry_run).await?))
}
