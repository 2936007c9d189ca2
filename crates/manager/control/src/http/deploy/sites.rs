//! The routes that list, show, change and delete sites.

use crate::http::{
    Acting, ApiState, JsonResult,
    list::{ListQuery, Row, list_response},
    openapi::operation::{self, Operation, PathParameter},
};
use api::{
    Name,
    object::site::{DELETE_PATH, PATH, SiteChange, SiteRemoval, SiteView},
    resource::Site,
    view::ChangeSummary,
};
use axum::{
    Router,
    extract::{Path, Query},
    response::Response,
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::{
    managed::sites::{DeleteSiteQuery, PutSiteQuery, Sites},
    state::scoped::{ScopedCluster, ScopedState},
};
use wire::server::{Body, Json};

const ONE: &str = "/v1/sites/{name}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    operation::get(PATH, "list_sites", "List sites").list_response::<SiteView>(),
    operation::get(ONE, "show_site", "Show a site").query::<ShowSiteQuery>().json_response::<SiteView>(),
    operation::put(ONE, "put_site", "Create or replace a site")
        .query::<PutSiteQuery>()
        .request_body::<Site>()
        .json_response::<ChangeSummary>(),
    operation::patch(ONE, "change_site", "Create a site or one of its paths, or change some of its settings")
        .query::<PutSiteQuery>()
        .request_body::<SiteChange>()
        .json_response::<ChangeSummary>(),
    operation::delete(ONE, "delete_site", "Delete a site").query::<DeleteSiteQuery>().json_response::<ChangeSummary>(),
    operation::post(DELETE_PATH, "delete_sites", "Delete several sites or paths in one commit")
        .query::<DeleteSiteQuery>()
        .request_body::<SiteRemoval>()
        .json_response::<ChangeSummary>(),
];

/// The path parameters of these routes.
pub const PATH_PARAMETERS: &[PathParameter] = &[PathParameter::new::<String>(ONE, "The site's host name.")];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PATH, get(list))
        .route(ONE, get(show).put(put).patch(change).delete(remove))
        .route(DELETE_PATH, post(remove_several))
}

/// The query parameters for showing a site.
#[derive(Deserialize, JsonSchema)]
struct ShowSiteQuery {
    /// The web server. It is required only if several have the site.
    #[serde(default)]
    webserver: Option<Name>,
}

impl Row for SiteView {
    fn key(&self) -> String {
        format!("{}/{}", self.webserver, self.name)
    }
}

async fn list(cluster: ScopedCluster, Query(query): Query<ListQuery>) -> Response {
    list_response(&cluster, query, ScopedState::sites, |view, (host, webserver)| view.site(host, webserver))
}

async fn show(
    Acting { subject: sites, actor }: Acting<Sites>,
    Path(host): Path<String>,
    Query(query): Query<ShowSiteQuery>,
) -> JsonResult<SiteView> {
    Ok(Json(sites.show(&actor, &host, query.webserver.as_ref())?))
}

async fn put(
    Acting { subject: sites, actor }: Acting<Sites>,
    Path(host): Path<String>,
    Query(query): Query<PutSiteQuery>,
    Body(site): Body<Site>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(sites.put(&actor, &host, site, &query).await?))
}

async fn change(
    Acting { subject: sites, actor }: Acting<Sites>,
    Path(host): Path<String>,
    Query(query): Query<PutSiteQuery>,
    Body(change): Body<SiteChange>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(sites.change(&actor, &host, change, &query).await?))
}

async fn remove(
    Acting { subject: sites, actor }: Acting<Sites>,
    Path(host): Path<String>,
    Query(query): Query<DeleteSiteQuery>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(sites.remove(&actor, &[host], &query).await?))
}

async fn remove_several(
    Acting { subject: sites, actor }: Acting<Sites>,
    Query(query): Query<DeleteSiteQuery>,
    Body(removal): Body<SiteRemoval>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(sites.remove(&actor, &removal.sites, &query).await?))
}
