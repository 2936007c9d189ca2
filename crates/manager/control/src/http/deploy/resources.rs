//! The generic routes that list, show, put and delete every kind of resource in [`api::resource`].

use crate::http::{
    Acting, ApiState, JsonResult,
    list::{ListQuery, list_response},
    openapi::operation::{Operation, PathParameter, delete, get, put},
    watch::{WatchQuery, watch},
};
use admit::Actor;
use api::{
    Name, path,
    resource::{Kind, RecordView},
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
use service::{
    managed::provision::Provisioner,
    state::{
        resources::{PutOptions, PutRequest, ResourceId, Resources},
        scoped::ScopedCluster,
    },
};
use wire::server::{ApiError, Body, Json};

macro_rules! describe {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        /// The OpenAPI operations for every kind of resource.
        pub const OPERATIONS: &[Operation] = &[$(
            get(concat!("/v1/", $many), concat!("list_", $many), concat!("List ", $many)).list_response::<RecordView>(),
            get(concat!("/v1/", $many, "/{name}"), concat!("show_", stringify!($word)), concat!("Show a ", stringify!($word))).watch_response::<RecordView>(),
            put(concat!("/v1/", $many, "/{name}"), concat!("put_", stringify!($word)), concat!("Create or update a ", stringify!($word), ": ", $about))
                .query::<PutOptions>().request_body::<api::resource::$noun>().json_response::<ChangeSummary>(),
            delete(concat!("/v1/", $many, "/{name}"), concat!("delete_", stringify!($word)), concat!("Delete a ", stringify!($word)))
                .query::<DeleteResourceQuery>().json_response::<ChangeSummary>(),
        )*];

        /// The path parameters of the resource routes.
        pub const PATH_PARAMETERS: &[PathParameter] = &[$(PathParameter::new::<Name>(concat!("/v1/", $many, "/{name}"), concat!("The ", stringify!($word), ".")),)*];
    };
}
api::resources!(describe);

/// The query parameters for deleting a resource.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[schemars(rename = "Deleting")]
pub struct DeleteResourceQuery {
    /// For a share or pool: also delete the records of its volumes.
    #[serde(default)]
    force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

/// Returns the routes for every kind of resource.
pub fn routes() -> Router<ApiState> {
    Kind::ALL.iter().fold(Router::new(), |router, kind| {
        let (kind, all) = (*kind, path::resources(*kind));
        // The handlers turn this name into the stored one.
        let id = move |Path(name)| ResourceId { kind, name };
        let one = routing::get(move |cluster, acting, name, query| show(cluster, acting, id(name), query))
            .put(move |resources, actor, name, Query(options): Query<PutOptions>, Body(spec): Body<serde_json::Value>| {
                replace(resources, actor, PutRequest { id: id(name), spec, options })
            })
            .delete(move |resources, actor, name, query| remove(resources, actor, id(name), query));
        router.route(&all, routing::get(move |cluster, query| list(kind, cluster, query))).route(&format!("{all}/{{name}}"), one)
    })
}

async fn list(kind: Kind, cluster: ScopedCluster, Query(query): Query<ListQuery>) -> Response {
    list_response(&cluster, query, move |view| view.resources(kind), |view, (_, one)| Some(view.resource(one)))
}

async fn show(
    cluster: ScopedCluster,
    Acting { subject: resources, actor }: Acting<Resources>,
    id: ResourceId,
    Query(query): Query<WatchQuery>,
) -> Result<Response, ApiError> {
    let id = resources.identify(id.kind, id.name, actor.scope)?;
    let now = resources.show(&id, actor.scope)?;
    Ok(if query.watch { watch(&cluster, move |view| view.find_resource(&id)) } else { Json(now).into_response() })
}

async fn replace(
    State(resources): State<Resources>,
    Acting { subject: provisioner, actor }: Acting<Provisioner>,
    request: PutRequest,
) -> JsonResult<ChangeSummary> {
    let id = resources.identify(request.id.kind, request.id.name.clone(), actor.scope)?;
    Ok(Json(provisioner.put(&actor, PutRequest { id, ..request }).await?))
}

async fn remove(
    State(resources): State<Resources>,
    Extension(actor): Extension<Actor>,
    id: ResourceId,
    Query(query): Query<DeleteResourceQuery>,
) -> JsonResult<ChangeSummary> {
    let id = ResourceId::new(id.kind, id.name, actor.scope)?;
    Ok(Json(resources.remove(&actor, &id, query.force, query.dry_run).await?))
}
