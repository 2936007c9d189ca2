//! The routes for the web console's settings, sign-in codes and sessions.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, delete, get, patch, post},
};
use api::{
    cluster::console::{
        CODES_PATH, ConsoleCode, ConsoleCodeRequest, ConsoleLogin, ConsoleLoginMethods, ConsolePatch, ConsoleSession,
        ConsoleToken, LOGIN_PATH, PATH, SESSION_PATH,
    },
    view::ChangeSummary,
};
use axum::{Extension, Router, extract::State, routing};
use service::access::tokens::{Tokens, usage::Bearer};
use wire::server::{Body, Json};

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    patch(PATH, "change_console", "Change where the web console is served")
        .request_body::<ConsolePatch>()
        .json_response::<ChangeSummary>(),
    post(CODES_PATH, "create_console_code", "Create a sign-in code")
        .request_body::<ConsoleCodeRequest>()
        .json_response::<ConsoleCode>(),
    get(SESSION_PATH, "show_console_session", "Show the caller's role in each project").json_response::<ConsoleSession>(),
    delete(SESSION_PATH, "end_console_session", "Sign out of the web console").json_response::<ChangeSummary>(),
    get(LOGIN_PATH, "show_login_methods", "Show the ways to sign in").json_response::<ConsoleLoginMethods>(),
    post(LOGIN_PATH, "redeem_console_code", "Exchange a code for a session")
        .request_body::<ConsoleLogin>()
        .json_response::<ConsoleToken>(),
];

type Presented = Option<Extension<Bearer>>;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PATH, routing::patch(change))
        .route(CODES_PATH, routing::post(create_code))
        .route(SESSION_PATH, routing::get(show).delete(end))
        .route(LOGIN_PATH, routing::get(methods).post(redeem))
}

async fn change(tokens: Acting<Tokens>, Body(request): Body<ConsolePatch>) -> JsonResult<ChangeSummary> {
    Ok(Json(tokens.subject.change_console(&tokens.actor, &request).await?))
}

async fn create_code(
    tokens: Acting<Tokens>,
    bearer: Presented,
    Body(request): Body<ConsoleCodeRequest>,
) -> JsonResult<ConsoleCode> {
    Ok(Json(tokens.subject.create_code(&tokens.actor, bearer.as_deref(), request.read_only).await?))
}

async fn show(tokens: Acting<Tokens>, bearer: Presented) -> JsonResult<ConsoleSession> {
    Ok(Json(tokens.subject.describe_session(&tokens.actor, bearer.as_deref())?))
}

async fn end(tokens: Acting<Tokens>, bearer: Presented) -> JsonResult<ChangeSummary> {
    Ok(Json(tokens.subject.end_session(&tokens.actor, bearer.as_deref()).await?))
}

async fn methods(State(tokens): State<Tokens>) -> Json<ConsoleLoginMethods> {
    Json(tokens.login_methods())
}

async fn redeem(State(tokens): State<Tokens>, Body(request): Body<ConsoleLogin>) -> JsonResult<ConsoleToken> {
    Ok(Json(tokens.redeem_code(&request.code).await?))
}
