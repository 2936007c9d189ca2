//! The routes that apply, undo, confirm, compare, export and delete stacks.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, PathParameter, delete, get, post, put},
    query::StrictDryRun,
    scoped::{Named, NamedBody},
};
use api::{
    Name,
    stack::{
        DiffQuery, EXPORT_PATH, ObjectChange, PATH, RunPlacement, RunPlacementRequest, SourceQuery, StackDeleteQuery,
        StackDownPlan, StackDownRequest, StackObject, StackPlan, StackPowerRequest, StackPowerResult, StackRequest, StackSource,
        StackView, UndoRequest,
        directories::{DirectoriesQuery, DirectoriesView, DirectoryList},
        names::{StackNames, StackNamesView},
    },
    view::ChangeSummary,
};
use axum::{Router, extract::Query, routing};
use service::deployments::stacks::Stacks;
use wire::server::{Body, Json};

const ONE: &str = "/v1/stacks/{name}";
const UNDO: &str = "/v1/stacks/{name}/undo";
const CONFIRM: &str = "/v1/stacks/{name}/confirm";
const POWER: &str = "/v1/stacks/{name}/power";
const DOWN: &str = "/v1/stacks/{name}/down";
const PLACEMENT: &str = "/v1/stacks/{name}/placement";
const DIFF: &str = "/v1/stacks/{name}/diff";
const DIRECTORIES: &str = "/v1/stacks/{name}/directories";
const NAMES: &str = "/v1/stacks/{name}/names";
const SOURCE: &str = "/v1/stacks/{name}/source";
const EXPORT: &str = "/v1/stacks/{name}/export";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "list_stacks", "List stacks").json_response::<Vec<StackView>>(),
    get(EXPORT_PATH, "export_cluster", "Export every object that a stack could hold")
        .query::<StackExportQuery>()
        .json_response::<Vec<StackObject>>(),
    get(ONE, "show_stack", "Show a stack with its revisions and objects").json_response::<StackView>(),
    put(ONE, "apply_stack", "Make a stack equal to a list of objects")
        .query::<StrictDryRun>()
        .request_body::<StackRequest>()
        .json_response::<StackPlan>(),
    delete(ONE, "delete_stack", "Delete a stack and its objects").query::<StackDeleteQuery>().json_response::<StackPlan>(),
    post(UNDO, "undo_stack", "Return a stack to an earlier revision")
        .query::<StrictDryRun>()
        .request_body::<UndoRequest>()
        .json_response::<StackPlan>(),
    post(CONFIRM, "confirm_stack", "Confirm a revision, so that it is not undone").json_response::<ChangeSummary>(),
    post(POWER, "power_stack", "Stop, start, restart, freeze or thaw jobs of a stack")
        .query::<StrictDryRun>()
        .request_body::<StackPowerRequest>()
        .json_response::<StackPowerResult>(),
    post(DOWN, "remove_stack_services", "Remove services of a Compose project, and its stack with the last one")
        .query::<StrictDryRun>()
        .request_body::<StackDownRequest>()
        .json_response::<StackDownPlan>(),
    post(PLACEMENT, "place_stack_run", "Find the server for a one-off container of a Compose service")
        .request_body::<RunPlacementRequest>()
        .json_response::<RunPlacement>(),
    get(DIFF, "diff_stack", "Compare two revisions, or one with the current objects")
        .query::<DiffQuery>()
        .json_response::<Vec<ObjectChange>>(),
    get(DIRECTORIES, "show_stack_directories", "Show where the relative directories of a stack are")
        .query::<DirectoriesQuery>()
        .json_response::<DirectoriesView>(),
    post(DIRECTORIES, "record_stack_directories", "Record where relative directories of a stack are")
        .request_body::<DirectoryList>()
        .json_response::<ChangeSummary>(),
    get(NAMES, "show_stack_names", "Show the names that a stack has, and those that are taken").json_response::<StackNamesView>(),
    post(NAMES, "reserve_stack_names", "Reserve names for the objects of a stack")
        .request_body::<StackNames>()
        .json_response::<ChangeSummary>(),
    get(SOURCE, "show_stack_source", "Show the files from which a revision was made")
        .query::<SourceQuery>()
        .json_response::<StackSource>(),
    get(EXPORT, "export_stack", "Export the objects of a stack").query::<StackExportQuery>().json_response::<Vec<StackObject>>(),
];

/// The path parameters of these routes.
pub const PATH_PARAMETERS: &[PathParameter] = &[PathParameter::new::<Name>(ONE, "The stack.")];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PATH, routing::get(list))
        .route(EXPORT_PATH, routing::get(export_all))
        .route(ONE, routing::get(show).put(apply).delete(remove))
        .route(UNDO, routing::post(undo))
        .route(CONFIRM, routing::post(confirm))
        .route(POWER, routing::post(power))
        .route(DOWN, routing::post(down))
        .route(PLACEMENT, routing::post(place_run))
        .route(DIFF, routing::get(diff))
        .route(DIRECTORIES, routing::get(directories).post(record_directories))
        .route(NAMES, routing::get(names).post(reserve_names))
        .route(SOURCE, routing::get(source))
        .route(EXPORT, routing::get(export))
}

async fn list(Acting { subject, actor }: Acting<Stacks>) -> Json<Vec<StackView>> {
    Json(subject.list(&actor).await)
}

async fn show(Acting { subject, actor }: Acting<Stacks>, Named(name): Named<Name>) -> JsonResult<StackView> {
    Ok(Json(subject.show(&actor, &name).await?))
}

async fn apply(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<StackRequest>,
) -> JsonResult<StackPlan> {
    Ok(Json(subject.apply(&actor, &name, request, query.dry_run).await?))
}

async fn remove(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<StackDeleteQuery>,
) -> JsonResult<StackPlan> {
    Ok(Json(subject.delete(&actor, &name, query).await?))
}

async fn undo(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<UndoRequest>,
) -> JsonResult<StackPlan> {
    Ok(Json(subject.restore(&actor, &name, &request, query.dry_run).await?))
}

async fn confirm(Acting { subject, actor }: Acting<Stacks>, Named(name): Named<Name>) -> JsonResult<ChangeSummary> {
    Ok(Json(subject.confirm(&actor, &name).await?))
}

async fn power(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<StackPowerRequest>,
) -> JsonResult<StackPowerResult> {
    Ok(Json(subject.power(&actor, &name, request, query.dry_run).await?))
}

async fn down(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<StrictDryRun>,
    NamedBody(request): NamedBody<StackDownRequest>,
) -> JsonResult<StackDownPlan> {
    Ok(Json(subject.down(&actor, &name, &request, query.dry_run).await?))
}

async fn place_run(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    NamedBody(request): NamedBody<RunPlacementRequest>,
) -> JsonResult<RunPlacement> {
    Ok(Json(subject.place_run(&actor, &name, &request).await?))
}

async fn diff(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<DiffQuery>,
) -> JsonResult<Vec<ObjectChange>> {
    Ok(Json(subject.diff(&actor, &name, query).await?))
}

async fn source(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<SourceQuery>,
) -> JsonResult<StackSource> {
    Ok(Json(subject.source(&actor, &name, query).await?))
}

async fn directories(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<DirectoriesQuery>,
) -> JsonResult<DirectoriesView> {
    Ok(Json(subject.directories(&actor, &name, &query).await?))
}

async fn record_directories(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Body(request): Body<DirectoryList>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(subject.record_directories(&actor, &name, &request).await?))
}

async fn names(Acting { subject, actor }: Acting<Stacks>, Named(name): Named<Name>) -> JsonResult<StackNamesView> {
    Ok(Json(subject.names(&actor, &name)))
}

async fn reserve_names(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Body(request): Body<StackNames>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(subject.reserve_names(&actor, &name, &request).await?))
}

/// The query parameters for an export.
#[derive(serde::Deserialize, schemars::JsonSchema)]
struct StackExportQuery {
    /// Leave out the default images of managed services, whose names differ between releases.
    #[serde(default)]
    omit_defaults: bool,
}

impl StackExportQuery {
    fn applied_to(&self, mut objects: Vec<StackObject>) -> Vec<StackObject> {
        objects.iter_mut().for_each(|object| *object = object.with_local_names());
        if self.omit_defaults {
            service::images::defaults::omit(&mut objects);
        }
        objects
    }
}

async fn export(
    Acting { subject, actor }: Acting<Stacks>,
    Named(name): Named<Name>,
    Query(query): Query<StackExportQuery>,
) -> JsonResult<Vec<StackObject>> {
    Ok(Json(query.applied_to(subject.export(&actor, &name).await?)))
}

async fn export_all(
    Acting { subject, actor }: Acting<Stacks>,
    Query(query): Query<StackExportQuery>,
) -> JsonResult<Vec<StackObject>> {
    Ok(Json(query.applied_to(subject.export_all(&actor)?)))
}
