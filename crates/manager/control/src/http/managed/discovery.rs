//! The routes of service discovery: submitting commands and following changes.

use crate::http::{
    ApiState,
    openapi::operation::{self, Operation, PathParameter},
    scoped::InScope,
};
use admit::access::calling_server;
use api::{Error, path, project::ProjectId, reader::content::UserText, resource::endpoint::PROJECT_ROUTE};
use axum::{
    Router,
    extract::{FromRequestParts, Path, Query},
    http::request::Parts,
    response::{IntoResponse, Response},
    routing::post,
};
use discovery::{Batch, Command, Outcome};
use futures_util::StreamExt as _;
use schemars::JsonSchema;
use serde::Deserialize;
use service::discovery::Partition;
use wire::{
    identity::Principal,
    server::{ApiError, Body, Json},
};

/// The OpenAPI operations of the routes for agents.
pub const OPERATIONS: &[Operation] = &[
    operation::post(PROJECT_ROUTE, "agent_change_discovery", "Relay the commands of a project's endpoint on the calling server")
        .request_body::<Vec<Command>>()
        .json_response::<Vec<Outcome>>(),
    operation::get(PROJECT_ROUTE, "agent_follow_discovery", "Stream a project's discovery state to its endpoint")
        .query::<FollowDiscoveryQuery>()
        .lines::<Batch>(),
];

/// The parameters in the paths of these routes.
pub const PATH_PARAMETERS: &[PathParameter] = &[PathParameter::new::<u32>("/v1/agent/projects/{project}", "The project's id.")];

pub fn routes() -> Router<ApiState> {
    Router::new().route(path::DISCOVERY, post(submit).get(follow)).route(PROJECT_ROUTE, post(submit).get(follow))
}

/// The query parameters for following discovery changes.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Seen")]
pub struct FollowDiscoveryQuery {
    /// The index of the last change that the caller has received, or 0 if none.
    #[serde(default)]
    after: u64,
}

/// The partition of the project that a request names in its path or its header.
struct Selected(Partition);

impl FromRequestParts<ApiState> for Selected {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &ApiState) -> Result<Self, ApiError> {
        let peer = parts.extensions.get::<Principal>().cloned().unwrap_or(Principal::Anonymous);
        if parts.uri.path() != path::DISCOVERY {
            let server = calling_server(&api.cluster.state(), &peer)?.name.clone();
            let project = Path::<ProjectId>::from_request_parts(parts, api).await;
            let Path(project) = project.map_err(|_| Error::usage("the id of a project is a number"))?;
            return Ok(Self(api.discovery.for_server(&server, project)?));
        }
        let project = InScope::from_request_parts(parts, api).await?.0.project();
        // An agent of an earlier release passes on the headers of its endpoints.
        if !project.is_default() && matches!(peer, Principal::Server { .. }) {
            return Err(ApiError(Error::not_allowed("a server's certificate selects no project on this route: use a token")));
        }
        Ok(Self(api.discovery.of(project)?))
    }
}

async fn submit(Selected(partition): Selected, Body(commands): Body<Vec<Command>>) -> Result<Response, ApiError> {
    let outcomes = partition.submit(commands).await?;
    Ok(Json(UserText(outcomes)).into_response())
}

async fn follow(Selected(partition): Selected, Query(seen): Query<FollowDiscoveryQuery>) -> Response {
    wire::server::ndjson(partition.feed().follow(seen.after).map(UserText))
}
