//! The routes that are proxied to the agent that runs a container: exec, attach, logs, files and signals.

use super::{Acting, ApiState};
use api::{
    Error, path,
    stream::{CALLER_HEADER, LogQuery},
};
use axum::{
    Json, Router,
    extract::{Path, Query, Request, State},
    http::Uri,
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::instances::{Destination, Instances, SIGKILL};
use wire::{identity::Principal, server::ApiError};

pub fn routes() -> Router<ApiState> {
    let one = format!("{}/{{target}}", path::CONTAINERS);
    Router::new()
        .route(&format!("{one}/exec"), post(|s, p, r| forward_if_running(s, p, r, "exec")))
        .route(&format!("{one}/attach"), post(|s, p, r| forward_if_running(s, p, r, "attach")))
        .route(&format!("{one}/logs"), get(logs))
        .route(&format!("{one}/archive"), get(|s, p, r| forward(s, p, r, "archive")).put(|s, p, r| forward(s, p, r, "archive")))
        .route(&format!("{one}/size"), get(|s, p, r| forward(s, p, r, "size")))
        .route(&format!("{one}/diff"), get(|s, p, r| forward(s, p, r, "diff")))
        .route(&format!("{one}/kill"), post(kill))
}

async fn forward_if_running(
    State(instances): State<Instances>,
    Path(target): Path<String>,
    request: Request,
    action: &'static str,
) -> Result<Response, ApiError> {
    send(&instances, instances.locate_running(&target.parse()?, action)?, request).await
}

async fn forward(
    State(instances): State<Instances>,
    Path(target): Path<String>,
    request: Request,
    action: &'static str,
) -> Result<Response, ApiError> {
    send(&instances, instances.locate(&target.parse()?, action)?, request).await
}

async fn logs(
    State(instances): State<Instances>,
    Path(target): Path<String>,
    Query(query): Query<LogQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    send(&instances, instances.locate_logs(&target.parse()?, &query).await?, request).await
}

/// Forwards a request with its query to an agent, and returns the agent's response.
async fn send(instances: &Instances, destination: Destination, mut request: Request) -> Result<Response, ApiError> {
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    let uri = format!("{}{query}", destination.path);
    *request.uri_mut() = uri.parse::<Uri>().map_err(|_| Error::usage(format!("{uri:?} is not a path")))?;
    let who = request.extensions().get::<Principal>().unwrap_or(&Principal::Anonymous).to_string();
    if let Ok(caller) = who.parse() {
        request.headers_mut().insert(CALLER_HEADER, caller);
    }
    let response = instances.agent(&destination)?.forward(request).await;
    Ok(response.map_err(|error| instances.explain_failure(&destination.server, error))?)
}

/// The query parameters for sending a signal.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Kill")]
pub struct KillQuery {
    /// The signal's number, from 1 to 64. Default: 9.
    #[serde(default)]
    signal: Option<i32>,
}

async fn kill(
    Acting { subject: instances, actor }: Acting<Instances>,
    Path(target): Path<String>,
    Query(query): Query<KillQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let (target, signal) = (target.parse()?, query.signal.unwrap_or(SIGKILL));
    let stays_down = instances.prepare_signal(&actor, &target, signal).await?;
    let answer = async { send(&instances, instances.locate(&target, &format!("signal/{signal}"))?, request).await }.await;
    // If the container was marked as stopped, its agent may have killed it before the signal arrived and so rejected the signal.
    // Ignore the agent's response in that case.
    if stays_down { Ok(Json(()).into_response()) } else { answer }
}
