//! Authorises registry requests, which come with a registry token, an API token or neither.
//!
//! All repositories share one content store, so a digest alone would give access to any blob. An API token that is limited to
//! some repositories therefore sees only the blobs that it has uploaded, and those that manifests in these repositories refer to.

use super::{Registry, referenced_digests, registry_error, unknown_blob};
use crate::tokens::{self, usage::Bearer};
use admit::{
    Actor,
    access::{Caller, Verb},
};
use api::{
    ClusterState,
    cluster::access::TOKEN_PREFIX,
    image::registry::{Access, Code, OciError, route::RegistryRoute},
};
use cluster::token_record;
use tokio_util::sync::CancellationToken;

/// What a request does with the blob, manifest, upload or list that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Read,
    /// Tests whether it exists.
    Test,
    /// Stores all of it.
    Store,
    /// Changes it in any other way, or deletes it.
    Change,
}

/// A client whose request has been authorised.
pub struct RegistryCaller {
    /// The identity that the client's writes are recorded with.
    pub actor: Actor,
    /// The access of the client's token, or `None` for an anonymous pull.
    access: Option<Access>,
    /// The client's API token, if it has one.
    bearer: Option<Bearer>,
}

impl RegistryCaller {
    /// Returns the signal that the client's API token has been revoked or has expired.
    pub fn token_ended(&self) -> Option<&CancellationToken> {
        self.bearer.as_ref().map(|bearer| &bearer.ended)
    }

    pub(super) fn may_push(&self) -> bool {
        self.access == Some(Access::Push)
    }

    /// Returns the client's API token if it may not read every repository.
    fn limited_token(&self) -> Option<&Bearer> {
        self.bearer.as_ref().filter(|_| self.actor.may(Verb::Pull).is_err())
    }
}

impl Registry {
    /// Checks that a client with this token, if any, may make a request.
    pub fn authorise(&self, secret: Option<&str>, route: &RegistryRoute, action: Action) -> Result<RegistryCaller, OciError> {
        match secret {
            Some(secret) if secret.starts_with(TOKEN_PREFIX) => self.authorise_api_token(secret, route, action),
            Some(secret) => self.authorise_registry_token(secret, is_read(route, action)),
            // Clients probe the base route to find out whether they must authenticate, so it never allows anonymous access.
            None if self.cluster.cached().registry.anonymous_pull && is_read(route, action) && *route != RegistryRoute::Base => {
                Ok(RegistryCaller { actor: Actor::system("registry"), access: None, bearer: None })
            }
            None => {
                let message = "a token is needed, as password of user token: roost token create --registry";
                Err(OciError::new(Code::Unauthorized, message))
            }
        }
    }

    fn authorise_registry_token(&self, secret: &str, is_read: bool) -> Result<RegistryCaller, OciError> {
        let Some(access) = tokens::registry::access(&self.cluster.cached(), secret) else {
            let message = "the token is not known here, was revoked, or is expired: roost token create --registry";
            return Err(OciError::new(Code::Unauthorized, message));
        };
        if access == Access::Pull && !is_read {
            return Err(OciError::new(Code::Denied, "this token does not allow pushing: roost token create --registry --push"));
        }
        // A registry token has no role. Its access was checked above, and the actor only identifies it.
        let actor = Actor::admin(Caller::Token(token_record::id(&token_record::hash(secret))));
        Ok(RegistryCaller { actor, access: Some(access), bearer: None })
    }

    fn authorise_api_token(&self, secret: &str, route: &RegistryRoute, action: Action) -> Result<RegistryCaller, OciError> {
        let bearer = self.tokens.authenticate(secret).map_err(|error| OciError::new(Code::Unauthorized, error.message))?;
        let actor = bearer.actor();
        check_role(&self.cluster.state(), &actor, route, action).map_err(|error| match route {
            // A push starts with this test, whose response has no room for an error message. Answer "unknown blob", so that the
            // client gets the reason for the refusal on the upload that follows.
            RegistryRoute::Blob { digest, .. } if action == Action::Test => unknown_blob(digest),
            _ => registry_error(error),
        })?;
        Ok(RegistryCaller { actor, access: Some(Access::Push), bearer: Some(bearer) })
    }

    /// Whether a caller may read a blob, mount it, or refer to it in a manifest.
    pub fn may_use_blob(&self, caller: &RegistryCaller, digest: &str) -> bool {
        let Some(bearer) = caller.limited_token() else { return true };
        let cached = self.cluster.cached();
        let mut own =
            cached.manifests.iter().filter(|(key, _)| key.split_once('@').is_some_and(|(name, _)| caller.actor.owns(name)));
        self.tokens.usage.has_uploaded(&bearer.hash, digest)
            || own.any(|(_, record)| record.held.digest == digest || record.content.iter().any(|named| named == digest))
    }

    /// Checks that a caller may use all content that a manifest refers to.
    pub fn check_manifest(&self, caller: &RegistryCaller, manifest: &[u8]) -> Result<(), OciError> {
        if caller.limited_token().is_none() {
            return Ok(());
        }
        let invalid = || OciError::new(Code::ManifestInvalid, "the manifest is no JSON object with descriptors");
        match referenced_digests(manifest).ok_or_else(invalid)?.iter().find(|digest| !self.may_use_blob(caller, digest)) {
            Some(digest) => {
                Err(OciError::new(Code::ManifestBlobUnknown, format!("the manifest names {digest}: upload it first")))
            }
            None => Ok(()),
        }
    }

    /// Records that a caller has uploaded content, so that it may use that content from now on.
    pub fn record_upload(&self, caller: &RegistryCaller, digest: &str) {
        if let Some(bearer) = caller.limited_token() {
            self.tokens.usage.record_upload(&bearer.hash, digest);
        }
    }
}

/// Whether a request only needs the access to pull. The status of an upload is part of a push.
const fn is_read(route: &RegistryRoute, action: Action) -> bool {
    matches!(action, Action::Read | Action::Test) && !matches!(route, RegistryRoute::Upload { .. })
}

fn check_role(state: &ClusterState, actor: &Actor, route: &RegistryRoute, action: Action) -> api::Result<()> {
    match (route, action) {
        (RegistryRoute::Base, _) => actor.may(Verb::Identify),
        (RegistryRoute::Catalog, _) => actor.may(Verb::List),
        (RegistryRoute::Uploads { name } | RegistryRoute::Upload { name, .. }, _)
        | (RegistryRoute::Manifest { name, .. }, Action::Store) => actor.may_push(state, name),
        (
            RegistryRoute::Tags { name }
            | RegistryRoute::Referrers { name, .. }
            | RegistryRoute::Manifest { name, .. }
            | RegistryRoute::Blob { name, .. },
            Action::Read | Action::Test,
        ) => actor.may_in(Verb::Pull, name),
        _ => actor.may(Verb::Administer),
    }
}
