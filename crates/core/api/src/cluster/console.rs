//! The web console's settings, and the messages of a sign-in to it.

pub use model::path::CONSOLE_PORT as PORT;

use super::access::Role;
use crate::{Span, view::Whoami};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::IpAddr};

pub const PATH: &str = "/v1/console";
pub const CODES_PATH: &str = "/v1/console/codes";
pub const SESSION_PATH: &str = "/v1/console/session";
pub const LOGIN_PATH: &str = "/v1/login/console";
/// The console's Unix socket, in the directory of the API's.
pub const SOCKET_NAME: &str = "ui.sock";
/// The host in links to loopback. Browsers would send a cookie for `localhost` to every local program.
pub const LOOPBACK_HOST: &str = "roost.localhost";
pub const SESSION_LIFETIME: Span = Span::seconds(12 * 3600);
pub const IDLE_TIMEOUT: Span = Span::seconds(3600);

/// Where the managers serve the web console besides loopback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleSettings {
    /// Whether each manager serves it with TLS at its server's address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exposed: bool,
    /// A further host name under which it answers, such as that of a reverse proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// A change of the web console's settings. Absent fields keep their values.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConsolePatch {
    /// Whether each manager serves it with TLS at its server's address.
    pub exposed: Option<bool>,
    /// A further host name under which it answers. An empty text removes it.
    pub host: Option<String>,
}

/// A request for a sign-in code.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConsoleCodeRequest {
    /// Limit the session to reading.
    #[serde(default)]
    pub read_only: bool,
}

/// A sign-in code, and where to use it.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ConsoleCode {
    /// The code. It works once, within 60 seconds.
    pub code: String,
    /// The console's settings.
    pub settings: ConsoleSettings,
    /// The address of the leading manager.
    pub address: IpAddr,
    /// The SHA-256 fingerprint of the cluster's CA.
    pub fingerprint: String,
}

/// A request to exchange a code for a session.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConsoleLogin {
    /// The sign-in code.
    pub code: String,
}

/// The credential of a new session.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ConsoleToken {
    /// An API token that lasts 12 hours, or one hour without use.
    pub token: String,
}

/// The ways to sign in besides codes and tokens.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLoginMethods {
    /// Whether single sign-on is configured.
    pub sso: bool,
}

/// The caller, and their rights.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ConsoleSession {
    /// The caller's identity.
    pub whoami: Whoami,
    /// The caller's effective role in each project that they may see.
    pub roles: BTreeMap<String, Role>,
}
