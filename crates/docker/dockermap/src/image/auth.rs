//! Registry credentials. No error quotes them, so the decoder's own messages are never passed on.

use crate::fields::{self, Table, Verdict::*};
use api::{
    Error, Result,
    collections::CollectMap as _,
    image::registry::external::{HUB, RegistryConnection, canonical_name},
    view::{Login, LoginRequest},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::Value;
use std::collections::BTreeMap;

pub const FIELDS: Table = &[
    ("username password auth serveraddress identitytoken", Works),
    ("email", Differs("it is not used, as in Docker")),
    ("registrytoken", Refused("use a password or an identity token")),
];

fn invalid() -> Error {
    Error::usage("the registry credentials are not valid: send a JSON object in Base64")
}

/// Decodes either alphabet of Base64, with or without padding. Clients differ in both.
fn from_base64(text: &str) -> Result<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_")).map_err(|_| invalid())
}

fn from_header(header: Option<&str>) -> Result<Value> {
    // Java's client sends `null` without encoding it.
    let Some(text) = header.filter(|text| !["", "null", "{}"].contains(text)) else { return Ok(Value::Null) };
    serde_json::from_slice(&from_base64(text)?).map_err(|_| invalid())
}

fn to_login(config: &Value) -> Result<Option<Login>> {
    if !config.is_object() {
        return Ok(None);
    }
    let config = fields::decode::<Value>(config.to_string().as_bytes(), FIELDS)?.value;
    let text = |key: &str| config[key].as_str().unwrap_or_default();
    let pair = String::from_utf8(from_base64(text("auth"))?).map_err(|_| invalid())?;
    let (user, password) = match (text("identitytoken"), text("username")) {
        ("", "") => pair.split_once(':').unwrap_or_default(),
        ("", user) => (user, text("password")),
        (token, _) => (Login::IDENTITY_TOKEN_USER, token),
    };
    Ok((!user.is_empty()).then(|| Login { user: user.to_owned(), password: password.to_owned() }))
}

/// Reads the header `X-Registry-Auth`. As in Docker, one that cannot be decoded means an anonymous request.
pub fn login(header: Option<&str>) -> Result<Option<Login>> {
    to_login(&from_header(header).unwrap_or_default())
}

/// Reads the header `X-Registry-Config`. It has all of a user's logins, so one that cannot be used does not fail the build.
pub fn logins(header: Option<&str>) -> BTreeMap<String, Login> {
    let configs = from_header(header).unwrap_or_default();
    let entries = configs.as_object().into_iter().flatten();
    entries
        .filter_map(|(address, config)| Some((canonical_name(address).ok()?.to_owned(), to_login(config).ok()??)))
        .collect_map()
}

/// Converts the body of `POST /auth`.
pub fn login_request(body: &Value) -> Result<LoginRequest> {
    let address = body["serveraddress"].as_str().filter(|address| !address.is_empty()).unwrap_or(HUB);
    let registry =
        canonical_name(address).map_err(|_| Error::usage("serveraddress must be a host, as in registry.example:5000"))?;
    let login = to_login(body)?.ok_or_else(|| Error::usage("a login needs a username and a password"))?;
    Ok(LoginRequest { registry: registry.to_owned(), insecure: false, login, connection: RegistryConnection::default() })
}
