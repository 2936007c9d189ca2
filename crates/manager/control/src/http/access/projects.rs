//! The routes of projects.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, delete, get, put},
    query::StrictDryRun,
};
use api::{
    Name,
    project::{ISOLATION_PATH, Isolation, PATH, ProjectRequest, ProjectView},
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Path, Query},
    routing,
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::access::projects::Projects;
use wire::server::{Body, Json};

const ONE: &str = "/v1/projects/{name}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "list_projects", "List the caller's projects with their usage").json_response::<Vec<ProjectView>>(),
    get(ONE, "show_project", "Show a project with its usage").json_response::<ProjectView>(),
    put(ONE, "put_project", "Create a project, or replace its settings")
        .query::<StrictDryRun>()
        .request_body::<ProjectRequest>()
        .json_response::<ChangeSummary>(),
    delete(ONE, "delete_project", "Start to delete a project").query::<ProjectRemoval>().json_response::<ChangeSummary>(),
    get(ISOLATION_PATH, "show_project_isolation", "Show whether projects are isolated from each other")
        .json_response::<Isolation>(),
    put(ISOLATION_PATH, "set_project_isolation", "Turn the network isolation of projects on or off")
        .query::<StrictDryRun>()
        .request_body::<Isolation>()
        .json_response::<ChangeSummary>(),
];

/// The query parameters of a project's deletion.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ProjectRemoval {
    /// Delete the project's objects and their data too.
    #[serde(default)]
    force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PATH, routing::get(list))
        .route(ONE, routing::get(show).put(set).delete(remove))
        .route(ISOLATION_PATH, routing::get(isolation).put(set_isolation))
}

async fn isolation(projects: Acting<Projects>) -> Json<Isolation> {
    Json(projects.subject.isolation())
}

async fn set_isolation(
    projects: Acting<Projects>,
    Query(query): Query<StrictDryRun>,
    Body(wanted): Body<Isolation>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(projects.subject.set_isolation(&projects.actor, wanted, query.dry_run).await?))
}

async fn list(Acting { subject: projects, actor }: Acting<Projects>) -> JsonResult<Vec<ProjectView>> {
    Ok(Json(projects.list(&actor)?))
}

async fn show(Acting { subject: projects, actor }: Acting<Projects>, Path(name): Path<Name>) -> JsonResult<ProjectView> {
    Ok(Json(projects.show(&actor, &name)?))
}

async fn set(
    Acting { subject: projects, actor }: Acting<Projects>,
    Path(name): Path<Name>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<ProjectRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(projects.put(&actor, &name, &request, query.dry_run).await?))
}

async fn remove(
    Acting { subject: projects, actor }: Acting<Projects>,
    Path(name): Path<Name>,
    Query(query): Query<ProjectRemoval>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(projects.delete(&actor, &name, query.force, query.dry_run).await?))
}
