//! The details of a request in which providers differ. They are found by trial when the settings are stored.

use api::cluster::sso::{SsoRequest, SsoSettings};
use serde::{Deserialize, Serialize};

/// The form of requests that one provider accepts from one client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dialect {
    pub(crate) credentials: Credentials,
    /// Whether to request the scope that is named like the groups claim. Dex and Okta send no groups without it.
    pub(crate) has_groups_scope: bool,
}

/// How a client with a secret identifies itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Credentials {
    /// The id and the secret are in the form.
    Form,
    /// Both are sent by HTTP Basic authentication. Okta refuses an id in the form beside it.
    Basic,
    /// The id is repeated in the form, where some providers require it. Settings that were stored without a dialect use this.
    #[default]
    BasicWithId,
}

impl Credentials {
    /// Returns the ways to try in order, given the authentication methods in the provider's discovery document.
    ///
    /// The form comes first, because Dex appears to accept Basic authentication, and fails only later in the person's browser.
    pub(crate) fn candidates(config: &SsoRequest, methods: Option<&[String]>) -> Vec<Self> {
        if config.secret.is_none() || config.settings.secret_in_body {
            vec![Self::Form]
        } else if methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_post")) {
            vec![Self::Form, Self::Basic, Self::BasicWithId]
        } else {
            vec![Self::Basic, Self::BasicWithId]
        }
    }
}

impl Dialect {
    /// Returns the parameter `scope` of a new sign-in.
    pub(crate) fn scope(self, settings: &SsoSettings) -> String {
        let mut scopes = vec!["openid"];
        for scope in settings.scopes.iter().chain(self.has_groups_scope.then_some(&settings.groups_claim)) {
            if !scope.is_empty() && !scopes.contains(&scope.as_str()) {
                scopes.push(scope);
            }
        }
        scopes.join(" ")
    }
}
