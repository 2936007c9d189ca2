//! The routes behind the identity sockets of pods, and the public keys of their tokens.

use crate::http::{
    ApiState, JsonResult,
    openapi::operation::{Operation, get, post},
};
use api::identity::{
    AGENT_SIGN_IN_PATH, AGENT_TOKEN_PATH, IdentityKeys, IdentityRequest, IdentityToken, KEYS_PATH, SiteVerdict, SiteVisit,
};
use api::spec::service_account::{AGENT_TOKENS_PATH, AccountTokens, AccountTokensRequest};
use axum::{Router, extract::State, routing};
use service::access::tokens::Tokens;
use wire::{
    identity::Principal,
    server::{Body, Json},
};

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(KEYS_PATH, "identity_keys", "Get the keys that verify the tokens of instances").json_response::<IdentityKeys>(),
    post(AGENT_TOKEN_PATH, "agent_identity", "Sign a token for an instance of the calling server")
        .request_body::<IdentityRequest>()
        .json_response::<IdentityToken>(),
    post(AGENT_TOKENS_PATH, "agent_account_tokens", "Sign the service account tokens of an instance of the calling server")
        .request_body::<AccountTokensRequest>()
        .json_response::<AccountTokens>(),
    post(AGENT_SIGN_IN_PATH, "agent_site_visit", "Check the visitor of a site on the calling server")
        .request_body::<SiteVisit>()
        .json_response::<SiteVerdict>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(KEYS_PATH, routing::get(keys))
        .route(AGENT_TOKEN_PATH, routing::post(issue))
        .route(AGENT_TOKENS_PATH, routing::post(issue_for_account))
        .route(AGENT_SIGN_IN_PATH, routing::post(check_visit))
}

async fn keys(State(tokens): State<Tokens>) -> JsonResult<IdentityKeys> {
    Ok(Json(tokens.identities.public_keys().await?))
}

async fn issue(State(tokens): State<Tokens>, who: Principal, Body(request): Body<IdentityRequest>) -> JsonResult<IdentityToken> {
    Ok(Json(tokens.identities.issue(&who, &request).await?))
}

async fn issue_for_account(
    State(tokens): State<Tokens>,
    who: Principal,
    Body(request): Body<AccountTokensRequest>,
) -> JsonResult<AccountTokens> {
    Ok(Json(tokens.accounts.for_instance(&who, request.instance).await?))
}

async fn check_visit(State(tokens): State<Tokens>, who: Principal, Body(visit): Body<SiteVisit>) -> JsonResult<SiteVerdict> {
    Ok(Json(tokens.identities.check_visit(&who, &visit, &tokens.usage)?))
}
