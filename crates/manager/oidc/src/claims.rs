//! Reads what a provider says about a person, from the ID token and the UserInfo endpoint.

use api::{
    Error, Result,
    cluster::sso::{EMAIL_CLAIM, SsoSettings},
};
use serde_json::Value;

/// The claims that say whether the e-mail address is verified. Entra sends only the second, and only if it is configured to.
const VERIFIED_CLAIMS: [&str; 2] = ["email_verified", "xms_edov"];

/// What the provider says about a person.
pub struct Person {
    pub subject: String,
    /// The value of the name claim, which the person may have chosen.
    pub name: Option<String>,
    /// The claim `preferred_username`, which the person may have chosen too.
    pub username: Option<String>,
    pub is_email_verified: bool,
    pub groups: Vec<String>,
}

/// The claims of a verified ID token, followed by those of the UserInfo endpoint. The first source that has a claim decides.
pub(crate) struct Claims(Vec<Value>);

impl Claims {
    pub(crate) fn new(id_token: Value) -> Self {
        Self(vec![id_token])
    }

    /// Whether the UserInfo endpoint could add nothing that Roost uses.
    pub(crate) fn is_complete(&self, settings: &SsoSettings) -> bool {
        let needs_verification = settings.name_claim == EMAIL_CLAIM && !settings.trust_email;
        self.text(&settings.name_claim).is_some()
            && self.get(&settings.groups_claim).is_some()
            && (!needs_verification || self.is_email_verified().is_some())
    }

    pub(crate) fn add_user_info(&mut self, user_info: Value) -> Result<()> {
        if user_info["sub"].as_str() != self.text("sub") {
            return Err(Error::not_allowed("the identity provider's UserInfo describes another person than its ID token"));
        }
        self.0.push(user_info);
        Ok(())
    }

    pub(crate) fn person(&self, settings: &SsoSettings) -> Person {
        let groups = match self.get(&settings.groups_claim) {
            Some(Value::Array(several)) => several.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            // Zitadel's roles are the keys of an object.
            Some(Value::Object(several)) => several.keys().cloned().collect(),
            Some(Value::String(one)) => vec![one.clone()],
            _ => Vec::new(),
        };
        Person {
            subject: self.text("sub").unwrap_or_default().to_owned(),
            name: self.text(&settings.name_claim).map(str::to_owned),
            username: self.text("preferred_username").map(str::to_owned),
            is_email_verified: self.is_email_verified() == Some(true),
            groups,
        }
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().map(|source| &source[name]).find(|value| !value.is_null())
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().filter_map(|source| source[name].as_str()).find(|text| !text.is_empty())
    }

    /// Returns the provider's statement about the address, if it makes one. A statement beside another address does not count.
    fn is_email_verified(&self) -> Option<bool> {
        let address = self.text(EMAIL_CLAIM)?;
        let has_address = |source: &&Value| source[EMAIL_CLAIM].as_str().is_some_and(|other| other.eq_ignore_ascii_case(address));
        let mut statements = self.0.iter().filter(has_address).flat_map(|source| VERIFIED_CLAIMS.map(|name| &source[name]));
        let statement = statements.find(|value| !value.is_null())?;
        Some(statement.as_bool().unwrap_or_else(|| matches!(statement.as_str(), Some("true" | "1"))))
    }
}
