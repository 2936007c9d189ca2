//! The identity of applications: the socket in a container, its signed tokens, and sign-in at sites.

use crate::{InstanceId, Name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The directory of the socket in a container. It is not below `/run`, which an init system would mount over.
pub const DIRECTORY: &str = "/.roost-identity";
/// The socket's file name.
pub const SOCKET_NAME: &str = "api.sock";
/// The route on the socket that returns a token.
pub const TOKEN_PATH: &str = "/v1/identity/token";
/// The route on the socket with which a web server checks a visitor.
pub const SIGN_IN_PATH: &str = "/v1/identity/sign-in";
/// The route of the public keys, on the socket and on the manager.
pub const KEYS_PATH: &str = "/.well-known/jwks.json";
/// The manager's route behind [`TOKEN_PATH`].
pub const AGENT_TOKEN_PATH: &str = "/v1/agent/identity/token";
/// The manager's route behind [`SIGN_IN_PATH`].
pub const AGENT_SIGN_IN_PATH: &str = "/v1/agent/identity/sign-in";
/// The only audience whose tokens the API accepts.
pub const API_AUDIENCE: &str = "roost-api";
/// The audience of a token for which none was requested. Its recipient must not gain the sender's role.
pub const DEFAULT_AUDIENCE: &str = "roost-apps";
/// The header in which a web server names the site that is visited.
pub const SITE_HEADER: &str = "X-Roost-Site";
/// The header in which a site's backend receives the visitor's name.
pub const USER_HEADER: &str = "X-Roost-User";

/// Returns the path of the socket in a container.
pub fn socket_path() -> String {
    format!("{DIRECTORY}/{SOCKET_NAME}")
}

/// The claims of an instance's token. Names have no project prefix, and times are seconds since 1970.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Claims {
    pub iss: String,
    pub sub: String,
    pub aud: String,
    pub iat: u64,
    pub exp: u64,
    pub project: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    pub instance: String,
    pub instance_id: InstanceId,
    pub server: Name,
}

/// An agent's request for the token of one of its instances.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IdentityRequest {
    /// The instance.
    pub instance: InstanceId,
    /// The intended recipient of the token.
    pub audience: String,
}

/// The signed identity of an instance.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct IdentityToken {
    /// The JSON Web Token.
    pub token: String,
    /// The token's lifetime in seconds.
    pub expires_in: u64,
    /// The name of the instance's project.
    pub project: String,
}

/// The public keys that verify the tokens of instances, as a JSON Web Key Set.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IdentityKeys {
    /// The keys. There is none before the first token has been issued.
    pub keys: Vec<std::collections::BTreeMap<String, String>>,
}

/// A request to a site that requires sign-in.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct SiteVisit {
    /// The instance of the web server.
    pub instance: InstanceId,
    /// The site's host name.
    pub site: String,
    /// The API token that the visitor has presented.
    pub token: String,
}

/// Whether a visitor may use a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SiteVerdict {
    /// This user has a role in the site's project.
    Admitted(String),
    /// The token is not valid.
    Unknown,
    /// The token has no user with a role in the site's project.
    Denied,
}
