//! Tokens of all kinds: for joining, for the API and for the registry. A token's secret is shown once, and only its hash is stored.

pub mod account_claims;
pub mod accounts;
pub mod bearer;
mod console;
pub mod docker;
mod expiry;
pub mod first_boot;
pub mod identities;
pub mod join;
pub(crate) mod personal;
pub mod registry;
pub mod server_rights;
pub mod usage;

use admit::{Actor, Verb, access::Caller};
use api::{
    Error, Result, Span, Timestamp,
    cluster::{
        access::{ApiGrant, Role},
        event::EventReason,
        store_key,
    },
    image::registry::Access,
    object::{ObjectKind, ObjectRef},
    view::{ChangeSummary, Token, Whoami},
};
use bytes::Bytes;
use cluster::{CachedState, Cluster, Transaction, token_record::BearerRecord};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, sync::Arc};
use usage::{Bearer, TokenUsage};
use wire::identity::ClusterAuthority;

/// The minimum length of an id prefix that identifies a token.
const ID_MIN: usize = 4;

/// A request for a new token: its kind, permissions and lifetime.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// The token's lifetime. Default: a day for joining, 90 days for the API, a year for the registry.
    #[serde(default)]
    pub valid: Option<Span>,
    /// How many servers may join with the token. Default: one.
    #[serde(default)]
    pub uses: Option<u32>,
    /// Make the servers that join with the token workers, which have no administrator's rights.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker: bool,
    /// Create a registry token with this access. Servers cannot join with such a token.
    #[serde(default)]
    pub registry: Option<Access>,
    /// Create a bearer token for the API with this role.
    #[serde(default)]
    pub api: Option<ApiGrant>,
    /// Make the API token's role `deploy:<name>` apply to the stack of that name instead of the job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stack: bool,
    /// Make the API token that of a TLS client of the Docker Engine API. It then has no secret and no link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker: Option<docker::DockerKey>,
}

/// A token that has been generated and is not stored yet.
struct NewToken {
    /// The token as its creator sees it, with the secret.
    view: Token,
    key: String,
    record: Bytes,
}

/// Creates, lists, revokes and authenticates tokens.
#[derive(Clone)]
pub struct Tokens {
    cluster: Cluster,
    authority: Arc<ClusterAuthority>,
    /// The port of the manager's API, which tokens name.
    port: u16,
    /// The in-memory state of the API tokens in use.
    pub usage: Arc<TokenUsage>,
    /// The servers whose certificates are in use as an administrator's credential.
    pub servers: Arc<server_rights::ServerRights>,
    /// The signed tokens of instances.
    pub identities: Arc<identities::Identities>,
    /// The signed tokens of Kubernetes service accounts.
    pub accounts: Arc<accounts::Accounts>,
}

impl Tokens {
    pub fn new(cluster: &Cluster, authority: &Arc<ClusterAuthority>, port: u16) -> Self {
        let identities = Arc::new(identities::Identities::new(cluster));
        Self {
            cluster: cluster.clone(),
            authority: Arc::clone(authority),
            port,
            usage: Arc::default(),
            servers: Arc::default(),
            accounts: Arc::new(accounts::Accounts::new(cluster, &identities)),
            identities,
        }
    }

    /// Returns the manager's current identity, which includes the trusted CAs.
    pub(crate) fn manager_identity(&self) -> Arc<wire::identity::Identity> {
        self.authority.identity().current()
    }

    /// Authenticates an API token and records its use.
    pub fn authenticate(&self, secret: &str) -> Result<Bearer> {
        self.usage.authenticate(&self.cluster.cached(), secret, self.cluster.changed())
    }

    /// Describes the caller. `bearer` is the API token that it presented, if any.
    pub fn whoami(&self, actor: &Actor, bearer: Option<&Bearer>) -> Result<Whoami> {
        let (state, now) = (self.cluster.state(), Timestamp(base::env::now_millis()));
        let cluster = state.cluster.as_ref().ok_or_else(|| Error::failed("there is no cluster in this store"))?;
        Ok(Whoami {
            cluster: cluster.name.clone(),
            role: actor.role.local(),
            user: actor.user.as_deref().map(api::user::shown_name),
            projects: actor.project_roles(&state, now),
            project: state.projects.name_of(actor.implied_project(&state, now)).map(str::to_owned),
            token: bearer.map(|bearer| bearer::view(&state, &bearer.hash, &bearer.record, self.usage.last_used(&bearer.hash))),
            authority: self.authority.trusted(),
        })
    }

    /// Lists every stored token for an administrator, and their own tokens for other users.
    pub fn list(&self, actor: &Actor) -> Vec<Token> {
        let cached = personal::managed_by(actor, self.cluster.cached());
        let registry = cached.registry_tokens.iter().map(|(hash, record)| registry::view(hash, record, None));
        let bearers =
            cached.api_tokens.iter().map(|(hash, record)| bearer::view(&cached.state, hash, record, self.usage.last_used(hash)));
        join::views(&cached).chain(registry).chain(bearers).map(|token| with_metadata(&cached, token)).collect()
    }

    /// Binds a `deploy` role to the selected project. Any other token without a user is refused there, because it would not be
    /// limited to that project.
    pub fn bind_project(&self, actor: &Actor, grant: &mut Grant, selected: Option<&str>) -> Result<()> {
        if let Some(ApiGrant { role: Role::Deploy(target), .. }) = &mut grant.api {
            let there = actor.select(&self.cluster.state(), selected, Timestamp(base::env::now_millis()))?;
            there.may(Verb::Deploy)?;
            *target = api::project::LocalName::parse("job", target.as_str())?.stored(there.scope.project())?;
            return Ok(());
        }
        if grant.stack {
            return Err(Error::usage("a token for a stack needs the role deploy:<stack>"));
        }
        let has_no_user = grant.api.as_ref().map_or(grant.registry.is_some(), |asked| asked.user.is_none());
        match selected.filter(|name| has_no_user && ![api::project::DEFAULT, api::project::ALL].contains(name)) {
            Some(name) => Err(Error::usage(format!("a token without a user cannot be limited to project {name}")).hint(
                "name a user with --user, a job with --role deploy:<job> or a stack with --stack, or add --project default",
            )),
            None => Ok(()),
        }
    }

    /// Creates a token. It is valid as soon as this returns.
    pub async fn create(&self, actor: &Actor, grant: &Grant) -> Result<Token> {
        if grant.api.is_some() || grant.registry.is_some() {
            console::refuse_session(&self.cluster.cached(), actor)?;
        }
        let latest = personal::latest_expiry(actor, &self.cluster.cached(), grant.api.as_ref(), grant.valid)?;
        let new = self.generate_until(grant, latest)?;
        let stored = self.cluster.transact(actor, false, |txn| {
            personal::latest_expiry(actor, &txn.cached(), grant.api.as_ref(), None)?;
            stage(txn, &new)
        });
        stored.await?;
        Ok(with_metadata(&self.cluster.cached(), new.view))
    }

    /// Stages a token with all the rights of a user, who must be stored or staged already.
    pub fn stage_for_user(&self, txn: &mut Transaction, user: &str, valid: Span, description: &str) -> Result<Token> {
        let new =
            self.generate(&Grant { valid: Some(valid), api: Some(ApiGrant::for_user(user, description)), ..Grant::default() })?;
        stage(txn, &new)?;
        Ok(new.view)
    }

    /// Revokes the token whose id starts with `id`.
    pub async fn revoke(&self, actor: &Actor, id: &str, dry_run: bool) -> Result<ChangeSummary> {
        console::refuse_session(&self.cluster.cached(), actor)?;
        let revoked = self.cluster.transact(actor, dry_run, |txn| {
            txn.note(format!("revoke token {id}"));
            let key = find(&personal::managed_by(actor, txn.cached()), id)?;
            console::delete_with_sessions(txn, &key)
        });
        revoked.await
    }

    fn generate(&self, grant: &Grant) -> Result<NewToken> {
        self.generate_until(grant, None)
    }

    /// Generates a token. An API token expires no later than `latest`.
    fn generate_until(&self, grant: &Grant, latest: Option<Timestamp>) -> Result<NewToken> {
        let (address, authority) =
            (crate::infrastructure::agents::manager_address(&self.cluster, self.port)?, self.authority.issuer().fingerprint());
        let state = self.cluster.state();
        let others = state.managers().into_iter().filter(|server| server.name != *self.cluster.server());
        let others: Vec<SocketAddr> = others.map(|server| SocketAddr::new(server.address, self.port)).collect();
        if grant.worker {
            if grant.api.is_some() || grant.registry.is_some() {
                return Err(Error::usage("only a join token can be for workers"));
            }
            admit::worker::check_authorities(&self.authority.trusted())?;
        }
        match (&grant.api, grant.registry) {
            (Some(asked), None) if grant.uses.is_none() => {
                let expires = bearer::expiry(grant.valid)?;
                let (expires, stack) = (latest.unwrap_or(expires).min(expires), grant.stack);
                let record =
                    BearerRecord { grant: bearer::admit(asked.clone())?, stack, expires, last_used: None, session: None };
                if let Some(key) = &grant.docker {
                    return bearer::with_hash(&state, &record, &self.docker_hash(key, &Actor::token(String::new(), asked))?);
                }
                bearer::grant(&state, &record, &[vec![address], others].concat(), authority)
            }
            (None, _) if grant.docker.is_some() => Err(Error::usage("only an API token can be for a Docker client")),
            (Some(_), _) => Err(Error::usage("an API token takes neither uses nor registry: its role says what it may do")),
            (None, Some(access)) => registry::grant(access, grant.valid),
            (None, None) => join::grant(grant, address, others, authority),
        }
    }
}

fn stage(txn: &mut Transaction, new: &NewToken) -> Result<()> {
    if let Some(asked) = new.view.api.as_ref().map(|token| &token.grant) {
        let mut object = ObjectRef::new(ObjectKind::Cluster, "tokens");
        if let Some(user) = &asked.user {
            personal::make_room(txn, user)?;
            object = ObjectRef::new(ObjectKind::User, user);
        }
        let message = format!("{} made token {} with the role {}", describe(txn.actor()), new.view.id, asked.role);
        txn.event(object, EventReason::TokenCreated, message);
    }
    txn.put_encoded(&new.key, new.record.clone())
}

/// Names an actor in a sentence, such as `server s2`.
fn describe(actor: &Actor) -> String {
    match &actor.caller {
        Caller::System(component) => component.to_string(),
        _ => actor.to_string().replacen(':', " ", 1),
    }
}

fn with_metadata(cached: &CachedState, token: Token) -> Token {
    Token { metadata: cached.state.metadata_of(&ObjectRef::new(ObjectKind::Token, &token.id)), ..token }
}

/// Returns the store key of the token whose id starts with `id`.
fn find(cached: &CachedState, id: &str) -> Result<String> {
    let wanted = format!("{}{id}", store_key::TOKENS);
    let found = cached.tokens.keys().find(|key| id.len() >= ID_MIN && key.starts_with(&wanted)).cloned();
    let registry = || cached.registry_tokens.keys().find(|hash| id.len() >= ID_MIN && hash.starts_with(id));
    let found = found.or_else(|| registry().map(|hash| format!("{}{hash}", store_key::REGISTRY_TOKENS)));
    let bearer = || cached.api_tokens.keys().find(|hash| id.len() >= ID_MIN && hash.starts_with(id));
    let found = found.or_else(|| bearer().map(|hash| format!("{}{hash}", store_key::API_TOKENS)));
    found.ok_or_else(|| Error::not_found(format!("no token {id}")).hint("see: roost token list"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Services;

    #[tokio::test]
    async fn tokens_list_all_managers_and_the_leader_first() {
        let tokens = Services::sample().await.tokens;
        let join =
            || tokens.generate(&Grant::default()).unwrap().view.token.unwrap().parse::<wire::join_token::JoinToken>().unwrap();
        assert!(join().others.is_empty());
        tokens.cluster.cache().update(|cached| Arc::make_mut(cached.state.servers.get_mut("s2").unwrap()).manager = true);
        assert_eq!(format!("{} {:?}", join().address, join().others), "192.0.2.1:7443 [[2001:db8::2]:7443]");
        let grant: Grant = api::json::from_value(serde_json::json!({"api": {"role": "admin"}})).unwrap();
        let link = tokens.generate(&grant).unwrap().view.api.unwrap().link.unwrap();
        assert!(link.contains("@192.0.2.1:7443,[2001:db8::2]:7443/"));
    }

    /// A user or a script may use a token as soon as it is printed.
    #[tokio::test]
    async fn a_token_is_valid_as_soon_as_it_is_returned() {
        let tokens = Services::sample().await.tokens;
        for registry in [None, Some(Access::Pull)] {
            let grant = Grant { valid: Some(Span::seconds(60)), registry, ..Grant::default() };
            let token = tokens.create(&Actor::ROOT, &grant).await.unwrap();
            assert!(
                tokens.list(&Actor::ROOT).iter().any(|known| known.id == token.id && known.metadata.is_some()),
                "{registry:?}"
            );
        }
    }
}
