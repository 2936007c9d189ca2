//! The client of an OpenID provider: discovery, the steps of the device flow (RFC 8628), and the verification of ID tokens.
//!
//! No type of `openidconnect` is exported, so its generic code is compiled only here. An error of the kind `Unreachable` means
//! that the same call may be repeated.

mod claims;
mod dialect;
mod id_token;
mod response;

pub use claims::Person;
pub use dialect::Dialect;

use api::{Error, Kind, Result, Span, cluster::sso::SsoRequest, error::printable};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use claims::Claims;
use dialect::Credentials;
use openidconnect::{
    HttpResponse,
    core::{CoreDeviceAuthorizationResponse, CoreJsonWebKeySet},
    http::{Request, header, request::Builder},
    url::{Host, Url, form_urlencoded},
};
use response::{check_status, field, parse};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use wire::web_request::BoundedClient;

const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The longest time that a person has to approve a sign-in, in seconds.
const MAX_WAIT: u64 = 900;

/// The parts of a provider's discovery document that the device flow needs.
#[derive(Clone, Serialize, Deserialize)]
struct Endpoints {
    issuer: String,
    #[serde(default)]
    device_authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    /// The two lists are needed only to choose a dialect, so they stay out of tickets.
    #[serde(skip_serializing)]
    scopes_supported: Option<Vec<String>>,
    #[serde(skip_serializing)]
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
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
    dialect: Dialect,
    client: BoundedClient,
    /// Whether the issuer is on loopback, where plain HTTP is allowed.
    is_local: bool,
}

impl Provider {
    /// Creates a client that uses a dialect which [`Self::negotiate`] has returned for the same settings.
    pub fn new(config: SsoRequest, dialect: Dialect) -> Result<Self> {
        let is_local = Url::parse(&config.settings.issuer).is_ok_and(|url| is_loopback(&url));
        let client = BoundedClient::new(config.settings.ca.as_deref(), !is_local).map_err(Error::failed)?;
        Ok(Self { config, dialect, client, is_local })
    }

    /// Checks that the provider publishes its keys, and returns the first dialect in which it accepts this client.
    pub async fn negotiate(config: SsoRequest) -> Result<Dialect> {
        let mut provider = Self::new(config, Dialect::default())?;
        let endpoints = provider.discover().await?;
        provider.check_keys(&endpoints.jwks_uri).await?;
        let scopes = endpoints.scopes_supported.as_deref().unwrap_or_default();
        let has_groups_scope = scopes.contains(&provider.config.settings.groups_claim);
        let mut outcome = Ok(provider.dialect);
        for credentials in Credentials::candidates(&provider.config, endpoints.token_endpoint_auth_methods_supported.as_deref()) {
            provider.dialect = Dialect { credentials, has_groups_scope };
            let mut answer = provider.authorise_device(&endpoints).await?;
            // A provider lists the scopes of all its clients, and this client may not be allowed the one for groups.
            if has_groups_scope && field(&answer, "error").as_deref() == Some("invalid_scope") {
                provider.dialect.has_groups_scope = false;
                answer = provider.authorise_device(&endpoints).await?;
            }
            // Some providers check the credentials only at the token endpoint.
            if !response::refuses_client(&answer) {
                let device: CoreDeviceAuthorizationResponse = parse(&answer)?;
                answer = provider.request_token(&endpoints, device.device_code().secret()).await?;
            }
            if !response::refuses_client(&answer) {
                return Ok(provider.dialect);
            }
            outcome = outcome.and(Err(response::error(&answer)));
        }
        outcome
    }

    /// Starts a sign-in.
    pub async fn start(&self) -> Result<Started> {
        let endpoints = self.discover().await?;
        let device: CoreDeviceAuthorizationResponse = parse(&self.authorise_device(&endpoints).await?)?;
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
        let response = self.request_token(&flow.endpoints, &flow.device_code).await?;
        match (response.status().as_u16(), field(&response, "error").as_deref()) {
            (429, _) | (_, Some("slow_down")) => return Ok(Progress::SlowDown),
            (_, Some("authorization_pending")) => return Ok(Progress::Pending),
            (_, Some("access_denied" | "authorization_declined")) => {
                return Err(Error::not_allowed("the sign-in was denied at the identity provider"));
            }
            (_, Some("expired_token" | "invalid_grant" | "bad_verification_code")) => return Err(expired()),
            _ => check_status(&response)?,
        }
        // The device code is spent, so a failure is final.
        let person = self.identify(&flow.endpoints, &response).await;
        person.map(Progress::Approved).map_err(|error| match error.kind {
            Kind::Unreachable => Error { kind: Kind::Failed, ..error },
            _ => error,
        })
    }

    /// Returns the person whom a successful answer of the token endpoint describes.
    async fn identify(&self, endpoints: &Endpoints, tokens: &HttpResponse) -> Result<Person> {
        let settings = &self.config.settings;
        let token = field(tokens, "id_token").ok_or_else(|| Error::failed("the identity provider sent no ID token"))?;
        // The keys are fetched for each sign-in, so a rotation takes effect at once.
        let mut claims = Claims::new(id_token::verify(&token, self.get(&endpoints.jwks_uri).await?, settings)?);
        if let (Some(url), Some(access)) = (&endpoints.userinfo_endpoint, field(tokens, "access_token"))
            && !claims.is_complete(settings)
            && let Some(user_info) = self.user_info(url, &access).await?
        {
            claims.add_user_info(user_info)?;
        }
        Ok(claims.person(settings))
    }

    /// Returns the claims of the UserInfo endpoint, or `None` if the provider does not give them to this client as JSON. An outage
    /// is an error, because the person would otherwise lose their groups or get another name.
    async fn user_info(&self, url: &str, access_token: &str) -> Result<Option<Value>> {
        let request = Request::get(url).header(header::AUTHORIZATION, format!("Bearer {access_token}"));
        match self.send(request, String::new()).await.and_then(|answer| parse::<Value>(&answer)) {
            Err(error) if error.kind == Kind::Unreachable => {
                Err(error.hint(format!("repeat the command; the managers must be able to reach {}", printable(url))))
            }
            answer => Ok(answer.ok().filter(Value::is_object)),
        }
    }

    async fn check_keys(&self, url: &str) -> Result<()> {
        let answer = self.send(Request::get(url), String::new()).await?;
        if parse::<Value>(&answer)?["keys"].as_array().is_none_or(Vec::is_empty) {
            return Err(Error::failed("the identity provider publishes no signing key")
                .hint("give the client an RSA or elliptic-curve signing key at the provider"));
        }
        parse::<CoreJsonWebKeySet>(&answer).map(drop)
    }

    async fn authorise_device(&self, endpoints: &Endpoints) -> Result<HttpResponse> {
        self.post(&endpoints.device_authorization_endpoint, &[("scope", &self.dialect.scope(&self.config.settings))]).await
    }

    async fn request_token(&self, endpoints: &Endpoints, device_code: &str) -> Result<HttpResponse> {
        self.post(&endpoints.token_endpoint, &[("grant_type", DEVICE_GRANT), ("device_code", device_code)]).await
    }

    async fn discover(&self) -> Result<Endpoints> {
        let issuer = &self.config.settings.issuer;
        self.check_url(issuer)?;
        let mut found: Endpoints =
            self.get(&format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))).await?;
        if found.issuer != *issuer {
            return Err(Error::failed(format!("the identity provider's issuer is {:?}, and not {issuer:?}", found.issuer))
                .hint("give --issuer exactly as the provider writes it; for Entra, it contains the id of your tenant"));
        }
        if found.device_authorization_endpoint.is_empty() {
            return Err(Error::failed("the identity provider does not offer the device flow"));
        }
        for url in [&found.device_authorization_endpoint, &found.token_endpoint, &found.jwks_uri] {
            self.check_url(url)?;
        }
        found.userinfo_endpoint = found.userinfo_endpoint.filter(|url| self.check_url(url).is_ok());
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
        let (id, credentials) = (escape(&settings.client_id), self.dialect.credentials);
        if secret.is_none() || credentials != Credentials::Basic {
            form.push(format!("client_id={id}"));
        }
        match secret.as_deref().map(escape) {
            Some(secret) if settings.secret_in_body || credentials == Credentials::Form => {
                form.push(format!("client_secret={secret}"))
            }
            Some(secret) => {
                request = request.header(header::AUTHORIZATION, format!("Basic {}", STANDARD.encode(format!("{id}:{secret}"))));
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
