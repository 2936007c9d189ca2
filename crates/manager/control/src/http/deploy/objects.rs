//! The routes for the metadata of objects of any kind, and for the change feed.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{self, Operation, PathParameter},
    query::StrictDryRun,
};
use api::{
    Reason,
    object::{CHANGES_PATH, ChangeSet, MetadataPatch, ObjectKind, ObjectList, ObjectMeta, ObjectRef, PATH, Selector},
    project::{ObjectNames as _, ProjectScope},
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Path, Query},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::state::objects::{Objects, is_per_project};
use wire::server::{ApiError, Body, Json, ndjson_results};

const ONE: &str = "/v1/objects/{kind}/{name}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    operation::get(PATH, "list_objects", "List the metadata of stored objects")
        .query::<ObjectQuery>()
        .json_response::<ObjectList>(),
    operation::get(ONE, "show_object", "Show an object's metadata").json_response::<ObjectMeta>(),
    operation::patch(ONE, "patch_object", "Change an object's labels and annotations")
        .query::<StrictDryRun>()
        .request_body::<MetadataPatch>()
        .json_response::<ChangeSummary>(),
    operation::get(CHANGES_PATH, "watch_changes", "Stream the changes to objects after a revision")
        .query::<ChangesQuery>()
        .lines::<ChangeSet>(),
];

/// The path parameters of these routes.
pub const PATH_PARAMETERS: &[PathParameter] = &[
    PathParameter::new::<ObjectKind>("/v1/objects/{kind}", "The object's kind."),
    PathParameter::new::<String>(ONE, "The object's name. Its `/` and `:` are written `%2F` and `%3A`."),
];

pub fn routes() -> Router<ApiState> {
    Router::new().route(PATH, get(list)).route(ONE, get(show).patch(patch)).route(CHANGES_PATH, get(changes))
}

/// The query parameters of the list of objects.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ObjectQuery {
    /// Return only objects of these kinds, separated by commas. Default: all kinds that the caller may list.
    #[serde(default)]
    kind: String,
    /// Return only objects with these labels: `key=value`, `key!=value`, `key` or `!key`, separated by commas.
    #[serde(default)]
    selector: String,
    /// Return only objects whose name contains this text.
    #[serde(default)]
    q: String,
    /// Skip this many of the matching objects, which are ordered by kind and name.
    #[serde(default)]
    offset: usize,
    /// The maximum number of objects.
    #[serde(default)]
    limit: Option<usize>,
}

/// The query parameters of the change feed.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ChangesQuery {
    /// The revision of a list of objects, or of the last line that was received. The status is 410 if it is too old.
    from: u64,
    /// Report only objects of these kinds, separated by commas. Default: all kinds that the caller may list.
    #[serde(default)]
    kind: String,
}

fn parse_kinds(list: &str) -> api::Result<Vec<ObjectKind>> {
    list.split(',').filter(|word| !word.is_empty()).map(str::parse).collect()
}

/// Parses the kind and name in a path. The kind is not extracted as an enum, whose error would not list the kinds.
fn parse_object(scope: ProjectScope, kind: &str, name: String) -> api::Result<ObjectRef> {
    let kind: ObjectKind = kind.parse()?;
    Ok(ObjectRef::new(kind, if is_per_project(kind) { name.qualified(scope)? } else { name }))
}

async fn list(Acting { subject: objects, actor }: Acting<Objects>, Query(query): Query<ObjectQuery>) -> JsonResult<ObjectList> {
    let search = service::state::objects::Search { text: &query.q, offset: query.offset, limit: query.limit };
    Ok(Json(objects.search(&actor, &parse_kinds(&query.kind)?, &query.selector.parse::<Selector>()?, &search)?))
}

async fn show(
    Acting { subject: objects, actor }: Acting<Objects>,
    Path((kind, name)): Path<(String, String)>,
) -> JsonResult<ObjectMeta> {
    Ok(Json(objects.get(&actor, &parse_object(actor.scope, &kind, name)?)?))
}

async fn patch(
    Acting { subject: objects, actor }: Acting<Objects>,
    Path((kind, name)): Path<(String, String)>,
    Query(query): Query<StrictDryRun>,
    Body(patch): Body<MetadataPatch>,
) -> JsonResult<ChangeSummary> {
    let object = parse_object(actor.scope, &kind, name)?;
    Ok(Json(objects.patch(&actor, &object, &patch, query.dry_run).await?))
}

async fn changes(
    Acting { subject: objects, actor }: Acting<Objects>,
    Query(query): Query<ChangesQuery>,
) -> Result<Response, ApiError> {
    match objects.changes(&actor, query.from, &parse_kinds(&query.kind)?) {
        Ok(lines) => Ok(ndjson_results(lines)),
        Err(error) if error.reason == Some(Reason::RevisionTooOld) => Ok((StatusCode::GONE, Json(error)).into_response()),
        Err(error) => Err(ApiError(error)),
    }
}
