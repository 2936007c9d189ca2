//! Authorises registry requests, which come with a registry token, an API token or neither.
//! Only API tokens reach projects other than the default one.

use super::{
    Registry, registry_error,
    repositories::{split_repository, tagged_images},
    unknown_blob,
};
use crate::access::tokens::{self, usage::Bearer};
use admit::{
    Actor,
    access::{Caller, Verb},
};
use api::{
    cluster::access::TOKEN_PREFIX,
    image::registry::{Access, Code, OciError, route::RegistryRoute},
    project::ProjectId,
};
use cluster::{CachedState, clock::now, token_record};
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
    pub(super) bearer: Option<Bearer>,
    /// The stored name of the repository that the request names. Empty if it names none.
    pub repository: String,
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
    pub(super) fn limited_token(&self) -> Option<&Bearer> {
        self.bearer.as_ref().filter(|_| self.actor.may(Verb::Pull).is_err())
    }
}

impl Registry {
    /// Checks that a client with this token, if any, may make a request.
    pub fn authorise(&self, secret: Option<&str>, route: &RegistryRoute, action: Action) -> Result<RegistryCaller, OciError> {
        let (cached, name) = (self.cluster.cached(), route.repository().unwrap_or_default());
        let (project, local) = split_repository(&cached.state.projects, name);
        let repository = project.qualify(local).map_err(|error| OciError::new(Code::NameInvalid, error.message))?;
        let is_open = cached.registry.anonymous_pull && project.is_default();
        match secret {
            Some(secret) if secret.starts_with(TOKEN_PREFIX) => self.authorise_api_token(secret, repository, route, action),
            Some(secret) => {
                let caller = self.authorise_registry_token(secret, repository, is_read(route, action))?;
                if project.is_default() { Ok(caller) } else { Err(unknown_repository(name)) }
            }
            // Clients probe the base route to find out whether they must authenticate, so it never allows anonymous access.
            None if is_open && is_read(route, action) && *route != RegistryRoute::Base => {
                Ok(RegistryCaller { actor: Actor::system("registry"), access: None, bearer: None, repository })
            }
            None => {
                let message = "a token is needed, as password of user token: roost token create --registry";
                Err(OciError::new(Code::Unauthorized, message))
            }
        }
    }

    fn authorise_registry_token(&self, secret: &str, repository: String, is_read: bool) -> Result<RegistryCaller, OciError> {
        let Some(access) = tokens::registry::access(&self.cluster.cached(), secret) else {
            let message = "the token is not known here, was revoked, or is expired: roost token create --registry";
            return Err(OciError::new(Code::Unauthorized, message));
        };
        // A registry token has no role. Its access is checked here, and the actor only identifies it.
        let actor = Actor::admin(Caller::Token(token_record::id(&token_record::hash(secret))));
        cluster::audit::identify(&actor);
        if access == Access::Pull && !is_read {
            return Err(OciError::new(Code::Denied, "this token does not allow pushing: roost token create --registry --push"));
        }
        Ok(RegistryCaller { actor, access: Some(access), bearer: None, repository })
    }

    fn authorise_api_token(
        &self,
        secret: &str,
        repository: String,
        route: &RegistryRoute,
        action: Action,
    ) -> Result<RegistryCaller, OciError> {
        let mut bearer = self.tokens.authenticate(secret).map_err(|error| OciError::new(Code::Unauthorized, error.message))?;
        let (state, mut actor) = (self.cluster.state(), bearer.actor());
        cluster::audit::identify(&actor);
        if let Some(name) = route.repository() {
            actor = actor.in_project(&state, ProjectId::of(&repository), now()).map_err(|_| unknown_repository(name))?;
            bearer.ended = self.tokens.usage.rights_ended(&bearer, &actor, self.cluster.changed());
        }
        let access = if actor.user.is_none() || actor.may_call(Verb::Push, None).is_ok() { Access::Push } else { Access::Pull };
        let caller = RegistryCaller { actor, access: Some(access), bearer: Some(bearer), repository };
        check_role(&self.cluster.cached(), &caller, route, action).map_err(|error| match route {
            // A push starts with this test, whose response has no room for an error message. Answer "unknown blob", so that the
            // client gets the reason for the refusal on the upload that follows.
            RegistryRoute::Blob { digest, .. } if action == Action::Test => unknown_blob(digest),
            _ => registry_error(error),
        })?;
        Ok(caller)
    }
}

fn unknown_repository(name: &str) -> OciError {
    OciError::new(Code::NameUnknown, format!("there is no repository {name}"))
}

/// Whether a request only needs the access to pull. The status of an upload is part of a push.
const fn is_read(route: &RegistryRoute, action: Action) -> bool {
    matches!(action, Action::Read | Action::Test) && !matches!(route, RegistryRoute::Upload { .. })
}

fn check_role(cached: &CachedState, caller: &RegistryCaller, route: &RegistryRoute, action: Action) -> api::Result<()> {
    let (state, actor, name) = (&cached.state, &caller.actor, &caller.repository);
    let snapshots = actor.protected_snapshots(state, ProjectId::of(name));
    if let Some(error) = tagged_images(cached, name).find_map(|(_, image)| snapshots.get(&image.digest)) {
        return Err(error.clone());
    }
    match (route, action) {
        (RegistryRoute::Catalog, _) if actor.user.is_none() => actor.may(Verb::List),
        // A user's catalogue is filtered by project.
        (RegistryRoute::Base | RegistryRoute::Catalog, _) => actor.may(Verb::Identify),
        (RegistryRoute::Uploads { .. } | RegistryRoute::Upload { .. }, _) | (RegistryRoute::Manifest { .. }, Action::Store) => {
            actor.may_push(state, name)
        }
        (_, Action::Read | Action::Test) => actor.may_in(Verb::Pull, name),
        (RegistryRoute::Manifest { .. }, _) => actor.may(Verb::Deploy),
        _ => actor.may(Verb::Administer),
    }
}
