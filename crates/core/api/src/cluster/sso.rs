//! Single sign-on: the settings of the OpenID provider, and the messages of a sign-in.

use super::access::ApiAddress;
use crate::{Error, Result, Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path of the settings.
pub const PATH: &str = "/v1/sso";
/// The path that starts a sign-in.
pub const START_PATH: &str = "/v1/login/device";
/// The path that asks for the result of a sign-in.
pub const POLL_PATH: &str = "/v1/login/token";
/// The description of the tokens that a sign-in creates.
pub const TOKEN_DESCRIPTION: &str = "single sign-on";
/// The only claim for which a provider states whether it has verified the value.
pub const EMAIL_CLAIM: &str = "email";
const MAX_LIFETIME: Span = Span::seconds(7 * 86_400);
/// The maximum length of each setting other than the CA, in bytes.
const MAX_TEXT: usize = 1024;
const MAX_CA: usize = 64 << 10;

/// The OpenID provider that people sign in with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SsoSettings {
    /// The issuer URL, exactly as the provider writes it.
    pub issuer: String,
    /// Roost's client id at the provider.
    pub client_id: String,
    /// Send the client secret only in the request's body. Default: in the way that the provider accepts.
    #[serde(default)]
    pub secret_in_body: bool,
    /// The only CAs that are trusted for the provider, in PEM form. Default: those of the manager's machine.
    #[serde(default)]
    pub ca: Option<String>,
    /// The scopes to request besides `openid`.
    #[serde(default)]
    pub scopes: Vec<String>,
    /// The claim that names a new user.
    pub name_claim: String,
    /// Treat every e-mail address as verified, because people cannot choose their own at the provider.
    #[serde(default)]
    pub trust_email: bool,
    /// The claim that lists a person's groups.
    pub groups_claim: String,
    /// How long a sign-in lasts.
    pub valid: Span,
}

/// New settings for single sign-on.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SsoRequest {
    /// The settings that can be read back.
    pub settings: SsoSettings,
    /// The client secret. A public client has none.
    #[serde(default)]
    pub secret: Option<String>,
}

impl SsoRequest {
    /// Checks the lifetime, the lengths and that the settings agree.
    pub fn validate(&self) -> Result<()> {
        let SsoSettings { issuer, client_id, name_claim, groups_claim, scopes, ca, valid, .. } = &self.settings;
        if *valid < Span::seconds(1) || *valid > MAX_LIFETIME {
            return Err(Error::usage(format!("a sign-in cannot last {valid}: use 1s to {MAX_LIFETIME}")));
        }
        let texts = [("issuer", issuer), ("client id", client_id), ("name claim", name_claim), ("groups claim", groups_claim)];
        for (what, text) in texts.into_iter().chain(self.secret.iter().map(|secret| ("client secret", secret))) {
            if text.is_empty() || text.len() > MAX_TEXT || text.contains(char::is_control) {
                return Err(Error::usage(format!("the {what} must be one line of 1 to {MAX_TEXT} bytes")));
            }
        }
        if self.settings.trust_email && name_claim != EMAIL_CLAIM {
            return Err(Error::usage(format!("e-mail addresses can be trusted only if the name claim is {EMAIL_CLAIM}")));
        }
        if scopes.join(" ").len() > MAX_TEXT || ca.as_ref().is_some_and(|ca| ca.len() > MAX_CA) {
            return Err(Error::usage(format!("the scopes may have {MAX_TEXT} bytes, and the CA {MAX_CA}")));
        }
        Ok(())
    }
}

/// The settings of single sign-on, and what a newcomer needs to sign in.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SsoView {
    /// The provider.
    pub settings: SsoSettings,
    /// Whether a client secret is stored.
    pub has_secret: bool,
    /// The address of the manager.
    pub address: ApiAddress,
    /// The SHA-256 fingerprint of the cluster's CA certificate, in hex.
    pub fingerprint: String,
}

/// A sign-in that a person must approve at the provider.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceLogin {
    /// The secret with which the client asks any manager for the result.
    pub ticket: String,
    /// The page that the person opens.
    pub url: String,
    /// The code that the person enters or confirms there.
    pub code: String,
    /// The time to wait before each request for the result.
    pub interval: Span,
    /// How long the ticket is valid.
    pub valid: Span,
}

/// A request for the result of a sign-in.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeviceLoginPoll {
    /// The ticket of the sign-in.
    pub ticket: String,
}

/// The state of a sign-in that has not failed.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum DeviceLoginState {
    /// The person has not answered yet.
    Pending,
    /// The client must add five seconds to its interval.
    SlowDown,
    /// The person has signed in.
    Approved {
        /// The user's name.
        user: String,
        /// An API token with the user's rights.
        token: String,
    },
}
