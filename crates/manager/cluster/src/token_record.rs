//! The stored records of tokens. Each is keyed by the hash of its secret, so reading the store does not reveal a token.

use api::{
    Span, Timestamp,
    cluster::{
        access::{ApiGrant, Role},
        console::IDLE_TIMEOUT,
    },
    image::registry::Access,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// How far the stored time of last use may lag, so that a scrape every few seconds causes no writes.
const USE_PRECISION: Span = Span::seconds(3600);
/// The same for a session, whose expiry follows its last use.
const SESSION_USE_PRECISION: Span = Span::seconds(300);

/// The stored record of a token with which servers join the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRecord {
    /// When the token expires.
    pub expires: Timestamp,
    /// How many more servers may join with the token.
    pub uses_left: u32,
    /// Whether those servers become workers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker: bool,
}

/// The stored record of a registry token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegistryToken {
    /// The access to the registry that the token grants.
    pub access: Access,
    /// When the token expires.
    pub expires: Timestamp,
}

/// The stored record of an API token.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "StoredBearer", into = "StoredBearer")]
pub struct BearerRecord {
    /// The token's role, description, addresses and repositories.
    pub grant: ApiGrant,
    /// Whether a `deploy` role names a stack. It is not in the grant, because released clients refuse unknown fields there.
    pub stack: bool,
    /// When the token expires.
    pub expires: Timestamp,
    /// The approximate time of the token's last use.
    pub last_used: Option<Timestamp>,
    /// Present if the token belongs to the web console.
    pub session: Option<Session>,
}

/// The encoding of a [`BearerRecord`]. Earlier releases know the role `deploy` only for a job of the default project, and without a
/// user. Any other such token has expired for them, so they can list and revoke it, but do not accept it.
#[derive(Serialize, Deserialize)]
struct StoredBearer {
    grant: ApiGrant,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    stack: bool,
    expires: Timestamp,
    /// The real expiry of a token that earlier releases must refuse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    valid_until: Option<Timestamp>,
    last_used: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    session: Option<Session>,
}

impl From<BearerRecord> for StoredBearer {
    fn from(BearerRecord { grant, stack, expires, last_used, session }: BearerRecord) -> Self {
        let is_new =
            matches!(&grant.role, Role::Deploy(target) if stack || grant.user.is_some() || !target.project().is_default());
        let (expires, valid_until) = if is_new { (Timestamp(0), Some(expires)) } else { (expires, None) };
        Self { grant, stack, expires, valid_until, last_used, session }
    }
}

impl From<StoredBearer> for BearerRecord {
    fn from(StoredBearer { grant, stack, expires, valid_until, last_used, session }: StoredBearer) -> Self {
        Self { grant, stack, expires: valid_until.unwrap_or(expires), last_used, session }
    }
}

/// What distinguishes a session of the web console from other API tokens.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Session {
    /// The time beyond which use does not extend the session.
    pub ends: Timestamp,
    /// The hash of the token with which it was opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Whether the secret is a sign-in code, which can only be exchanged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_code: bool,
}

impl BearerRecord {
    pub fn is_code(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_code)
    }

    pub fn parent(&self) -> Option<&str> {
        self.session.as_ref()?.parent.as_deref()
    }

    /// Whether a use at this time is to be stored.
    pub fn lags_behind(&self, used: Timestamp) -> bool {
        let precision = if self.session.is_some() { SESSION_USE_PRECISION } else { USE_PRECISION };
        self.last_used.is_none_or(|stored| used > stored.after(precision))
    }

    /// Returns the record after a use, which extends a session.
    #[must_use]
    pub fn used_at(&self, used: Timestamp) -> Self {
        let expires = self.session.as_ref().map_or(self.expires, |session| session.ends.min(used.after(IDLE_TIMEOUT)));
        Self { expires, last_used: Some(used), ..self.clone() }
    }
}

/// Returns the hex-encoded SHA-256 hash that is stored in place of a token's secret.
pub fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret.as_bytes()))
}

/// Returns the public id of a token, which is a prefix of its hash.
pub fn id(hash: &str) -> String {
    hash.chars().take(api::object::TOKEN_ID_LENGTH).collect()
}
