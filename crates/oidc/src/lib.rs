//! The client of an OpenID provider: discovery, the steps of the device flow (RFC 8628), and the verification of ID tokens.
//!
//! No type of `openidconnect` is exported, so its generic code is compiled only here. An error of the kind `Unreachable` means
//! that the same call may be repeated.

mod id_token;

pub use id_token::Person;

use api::{
    Error, Kind, Result, Span,
    cluster::sso::SsoRequest,
    error::{printable, sanitise_message},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use openidconnect::{
    HttpResponse,
    core::{CoreDeviceAuthorizationResponse, CoreJsonWebKeySet},
    http::{Request, header, request::Builder},
    url::{Host, Url, form_urlencoded},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use wire::web_request::BoundedClient;

const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The longest time that a person has to approve a sign-in, in seconds.
const MAX_WAIT: u64 = 900;

/// The parts of a provider's discovery document that the device flow needs.
#[derive(Serialize, Deserialize)]
struct Endpoints {
    issuer: String,
    #[serde(default)]
    device_authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
}

/// The state of a sign-in between two steps. A client must be able neither to read nor to change it.
#[derive(Serialize, Deserialize)]
pub struct Flow {
    endpoints: Endpoints,
    device_code: String,
}

/// A new sign-in, with the page and the code for the person.
pub struct Started {
    pub flow: Flow,
    pub url: String,
    pub code: String,
    pub interval: Span,
    pub valid: Span,
}

/// The provider's answer about a sign-in that has not failed.
pub enum Progress {
    Pending,
    SlowDown,
    Approved(Person),
}

/// The client of one provider.
pub struct Provider {
    config: SsoRequest,
    client: BoundedClient,
    /// Whether the issuer is on loopback, where plain HTTP is allowed.
    is_local: bool,
}

impl Provider {
    pub fn new(config: SsoRequest) -> Result<Self> {
        let is_local = Url::parse(&config.settings.issuer).is_ok_and(|url| is_loopback(&url));
        let client = BoundedClient::new(config.settings.ca.as_deref(), !is_local).map_err(Error::failed)?;
        Ok(Self { config, client, is_local })
    }

    /// Checks that the provider publishes its keys, and lets this client start a sign-in.
    pub async fn check(&self) -> Result<()> {
        let started = self.start().await?;
        self.get::<CoreJsonWebKeySet>(&started.flow.endpoints.jwks_uri).await.map(drop)
    }

    /// Starts a sign-in.
    pub async fn start(&self) -> Result<Started> {
        let endpoints = self.discover().await?;
        let scope = format!("openid {}", self.config.settings.scopes.join(" "));
        let response = self.post(&endpoints.device_authorization_endpoint, &[("scope", scope.trim())]).await?;
        let device: CoreDeviceAuthorizationResponse = parse(&response)?;
        let url = device.verification_uri_complete().map_or(device.verification_uri().as_str(), |url| url.secret().as_str());
        Ok(Started {
            flow: Flow { endpoints, device_code: device.device_code().secret().clone() },
            url: printable(url),
            code: printable(device.user_code().secret().as_str()),
            interval: Span::seconds(device.interval().as_secs().clamp(1, MAX_WAIT)),
            valid: Span::seconds(device.expires_in().as_secs().min(MAX_WAIT)),
        })
    }

    /// Asks once whether the person has approved a sign-in.
    pub async fn poll(&self, flow: &Flow) -> Result<Progress> {
        let form = [("grant_type", DEVICE_GRANT), ("device_code", flow.device_code.as_str())];
        let response = self.post(&flow.endpoints.token_endpoint, &form).await?;
        match (response.status().as_u16(), field(&response, "error").as_deref()) {
            (429, _) | (_, Some("slow_down")) => return Ok(Progress::SlowDown),
            (_, Some("authorization_pending")) => return Ok(Progress::Pending),
            (_, Some("access_denied")) => return Err(Error::not_allowed("the sign-in was denied at the identity provider")),
            (_, Some("expired_token" | "invalid_grant")) => return Err(expired()),
            _ => check_status(&response)?,
        }
        let token = field(&response, "id_token").ok_or_else(|| Error::failed("the identity provider sent no ID token"))?;
        // The keys are fetched for each sign-in, so a rotation takes effect at once. The device code is spent, so a failure is final.
        let keys = self.get(&flow.endpoints.jwks_uri).await.map_err(|error| Error { kind: Kind::Failed, ..error })?;
        id_token::verify(&token, keys, &self.config.settings).map(Progress::Approved)
    }

    async fn discover(&self) -> Result<Endpoints> {
        let issuer = &self.config.settings.issuer;
        self.check_url(issuer)?;
        let found: Endpoints = self.get(&format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))).await?;
        if found.issuer != *issuer {
            return Err(Error::failed(format!("the identity provider's issuer is {:?}, and not {issuer:?}", found.issuer)));
        }
        if found.device_authorization_endpoint.is_empty() {
            return Err(Error::failed("the identity provider does not offer the device flow"));
        }
        for url in [&found.device_authorization_endpoint, &found.token_endpoint, &found.jwks_uri] {
            self.check_url(url)?;
        }
        Ok(found)
    }

    fn check_url(&self, text: &str) -> Result<()> {
        match Url::parse(text) {
            Ok(url) if url.scheme() == "https" || (url.scheme() == "http" && self.is_local && is_loopback(&url)) => Ok(()),
            _ => Err(Error::usage(format!("the identity provider's address {text:?} is not an https:// URL"))),
        }
    }

    async fn get<T: DeserializeOwned>(&self, url: &str) -> Result<T> {
        parse(&self.send(Request::get(url), String::new()).await?)
    }

    /// Sends a form with the client's credentials (RFC 6749, 2.3.1).
    async fn post(&self, url: &str, fields: &[(&str, &str)]) -> Result<HttpResponse> {
        let SsoRequest { settings, secret } = &self.config;
        let mut request = Request::post(url).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        let mut form: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={}", escape(value))).collect();
        form.push(format!("client_id={}", escape(&settings.client_id)));
        match secret.as_deref().map(escape) {
            Some(secret) if settings.secret_in_body => form.push(format!("client_secret={secret}")),
            Some(secret) => {
                let credentials = STANDARD.encode(format!("{}:{secret}", escape(&settings.client_id)));
                request = request.header(header::AUTHORIZATION, format!("Basic {credentials}"));
            }
            None => {}
        }
        self.send(request, form.join("&")).await
    }

    async fn send(&self, request: Builder, body: String) -> Result<HttpResponse> {
        let request = request.header(header::ACCEPT, "application/json").body(body.into_bytes());
        let request =
            request.map_err(|error| Error::usage(format!("an address of the identity provider is not valid: {error}")))?;
        let sent = self.client.send(request).await;
        sent.map_err(|cause| Error::unreachable(format!("cannot communicate with the identity provider: {cause}")))
    }
}

/// Returns the error for a sign-in that can no longer be completed.
pub fn expired() -> Error {
    Error::not_allowed("this sign-in has expired, or is not valid").hint("repeat the command")
}

fn is_loopback(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    })
}

fn escape(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

fn field(response: &HttpResponse, name: &str) -> Option<String> {
    serde_json::from_slice::<Value>(response.body()).ok()?[name].as_str().map(str::to_owned)
}

/// Quotes only the error code of a failed response, because anonymous callers see the message.
fn check_status(response: &HttpResponse) -> Result<()> {
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let code = field(response, "error").map(|code| format!(": {}", sanitise_message(code))).unwrap_or_default();
    let kind = if status.is_server_error() { Kind::Unreachable } else { Kind::Failed };
    Err(Error::new(kind, format!("the identity provider answered {status}{code}")))
}

fn parse<T: DeserializeOwned>(response: &HttpResponse) -> Result<T> {
    check_status(response)?;
    serde_json::from_slice(response.body())
        .map_err(|error| Error::failed(format!("the identity provider's answer is not valid: {error}")))
}
