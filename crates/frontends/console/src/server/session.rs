//! Signing in and out. The cookie holds an API token, so the console itself stores nothing.

use super::pages;
use crate::context::{Connection, Parameters, Reply};
use api::{
    Error, Result,
    cluster::{
        console::{CODES_PATH, ConsoleCode, ConsoleLoginMethods, ConsoleToken, LOGIN_PATH, SESSION_LIFETIME, SESSION_PATH},
        sso::{DeviceLogin, DeviceLoginState, POLL_PATH, START_PATH},
    },
    reader::Reader,
};
use axum::{
    http::{HeaderMap, HeaderName, StatusCode, header},
    response::{Html, IntoResponse as _, Response},
};
use serde_json::{Value, json};
use web::render;
use wire::server::{Json, encode_for};

#[derive(Clone, Copy)]
pub struct Cookie {
    pub is_secure: bool,
}

impl Cookie {
    const fn prefix(self) -> &'static str {
        if self.is_secure { "__Host-roost=" } else { "roost=" }
    }

    pub fn read(self, headers: &HeaderMap) -> Option<String> {
        let mut all = headers.get_all(header::COOKIE).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
        let token = all.find_map(|pair| std::str::from_utf8(pair).ok()?.trim().strip_prefix(self.prefix()));
        token.filter(|token| !token.is_empty()).map(str::to_owned)
    }

    fn set(self, token: &str, seconds: u64) -> [(HeaderName, String); 1] {
        let (prefix, secure) = (self.prefix(), if self.is_secure { "; Secure" } else { "" });
        [(header::SET_COOKIE, format!("{prefix}{token}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"))]
    }
}

/// Returns the API's description of the session, or `None` if the browser has no valid one.
pub async fn find(connection: &Connection) -> Result<Option<Reply>> {
    if connection.token.is_none() {
        return Ok(None);
    }
    let reply = connection.send("GET", SESSION_PATH, &Value::Null).await?;
    match reply.content().err() {
        None => Ok(Some(reply)),
        Some(error) if error.kind == api::Kind::NotAllowed => Ok(None),
        Some(error) => Err(error),
    }
}

pub async fn page(connection: &Connection, status: StatusCode) -> Response {
    let methods = connection.send("GET", LOGIN_PATH, &Value::Null).await.and_then(|reply| reply.json::<ConsoleLoginMethods>());
    let nonce = pages::nonce();
    let html = render::sign_in(&nonce, methods.is_ok_and(|methods| methods.sso));
    (status, [(header::CONTENT_SECURITY_POLICY, render::policy(&nonce, false))], Html(html)).into_response()
}

pub async fn start_sso(connection: &Connection) -> Result<Response> {
    let login: DeviceLogin = connection.send("POST", START_PATH, &Value::Null).await?.json()?;
    let interval = login.interval.0.div_ceil(1000);
    let started = json!({"url": login.url, "code": login.code, "id": login.ticket, "interval": interval});
    Ok(encode_for(Reader::RESTRICTED, Json(started).into_response()))
}

/// Signs in with a code. A token is first exchanged for a code, and single sign-on for a token.
pub async fn sign_in(mut connection: Connection, cookie: Cookie, form: &Parameters) -> Result<Response> {
    let field = |name: &str| form.get(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
    connection.token = field("token");
    if let Some(ticket) = field("sso") {
        let state: DeviceLoginState = connection.send("POST", POLL_PATH, &json!({"ticket": ticket})).await?.json()?;
        let DeviceLoginState::Approved { token, .. } = state else { return Ok(StatusCode::ACCEPTED.into_response()) };
        connection.token = Some(token);
    }
    let code = match field("code") {
        Some(code) => code,
        None if connection.token.is_none() => return Err(Error::usage("enter a token")),
        None => connection.send("POST", CODES_PATH, &json!({})).await?.json::<ConsoleCode>()?.code,
    };
    let session: ConsoleToken = connection.send("POST", LOGIN_PATH, &json!({"code": code})).await?.json()?;
    Ok((StatusCode::NO_CONTENT, cookie.set(&session.token, SESSION_LIFETIME.0 / 1000)).into_response())
}

/// Revokes the session. The cookie is removed even if that fails, and the token then expires unused.
pub async fn sign_out(connection: &Connection, cookie: Cookie) -> Response {
    if connection.token.is_some() {
        let revoked = connection.send("DELETE", SESSION_PATH, &Value::Null).await.and_then(|reply| reply.json::<Value>());
        if let Err(error) = revoked {
            tracing::info!(%error, "a session of the console was not revoked");
        }
    }
    (StatusCode::NO_CONTENT, cookie.set("", 0)).into_response()
}
