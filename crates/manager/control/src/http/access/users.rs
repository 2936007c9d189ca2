//! The routes that add, show and delete users, and that grant and revoke their roles.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, PathParameter, delete, get, put},
    query::DryRun,
};
use api::{
    user::{PATH, UserView},
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Path, Query},
    routing,
};
use serde::Deserialize;
use service::access::users::{RoleChange, Users};
use wire::server::Json;

const ONE: &str = "/v1/users/{name}";
const ROLE: &str = "/v1/users/{name}/roles/{role}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "list_users", "List users, and the groups and jobs that have roles").json_response::<Vec<UserView>>(),
    get(ONE, "show_user", "Show a user's roles").json_response::<UserView>(),
    put(ONE, "add_user", "Add a user without any role").query::<DryRun>().json_response::<ChangeSummary>(),
    delete(ONE, "delete_user", "Delete a user and their tokens").query::<DryRun>().json_response::<ChangeSummary>(),
    put(ROLE, "grant_role", "Grant a role").query::<DryRun>().json_response::<ChangeSummary>(),
    delete(ROLE, "revoke_role", "Revoke a role").query::<DryRun>().json_response::<ChangeSummary>(),
];

/// The parameters in the paths of these routes.
pub const PATH_PARAMETERS: &[PathParameter] = &[
    PathParameter::new::<String>(ONE, "A person's name, `group:NAME` or `job:NAME`."),
    PathParameter::new::<String>(ROLE, "`viewer`, `operator`, `deployer` or `owner` in the project, or `auditor` or `admin`."),
];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PATH, routing::get(list))
        .route(ONE, routing::get(show).put(add).delete(remove))
        .route(ROLE, routing::put(change_role::<true>).delete(change_role::<false>))
}

async fn list(users: Acting<Users>) -> Json<Vec<UserView>> {
    Json(users.subject.list(&users.actor))
}

async fn show(users: Acting<Users>, Path(name): Path<String>) -> JsonResult<UserView> {
    Ok(Json(users.subject.show(&users.actor, &name)?))
}

async fn add(users: Acting<Users>, Path(name): Path<String>, Query(query): Query<DryRun>) -> JsonResult<ChangeSummary> {
    Ok(Json(users.subject.add(&users.actor, &name, query.dry_run).await?))
}

async fn remove(users: Acting<Users>, Path(name): Path<String>, Query(query): Query<DryRun>) -> JsonResult<ChangeSummary> {
    Ok(Json(users.subject.delete(&users.actor, &name, query.dry_run).await?))
}

#[derive(Deserialize)]
struct RolePath {
    name: String,
    role: String,
}

async fn change_role<const GRANT: bool>(
    users: Acting<Users>,
    Path(path): Path<RolePath>,
    Query(query): Query<DryRun>,
) -> JsonResult<ChangeSummary> {
    let change = RoleChange { user: path.name, role: path.role, grant: GRANT };
    Ok(Json(users.subject.change_role(&users.actor, &change, query.dry_run).await?))
}
