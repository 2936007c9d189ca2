//! The web console's settings, sign-in codes and sessions. Codes and sessions are stored as API tokens.

use super::{Tokens, personal, usage::Bearer};
use admit::{Actor, Verb, access::Caller};
use api::{
    ClusterState, Error, Result, Span, Timestamp,
    cluster::{
        access::{ApiAddress, ApiGrant, Role, TOKEN_PREFIX},
        console::{ConsoleCode, ConsoleLoginMethods, ConsolePatch, ConsoleSession, ConsoleToken, SESSION_LIFETIME},
        store_key,
    },
    project::ProjectId,
    user::ProjectRole,
    view::ChangeSummary,
};
use cluster::{
    CachedState, Transaction,
    token_record::{BearerRecord, Session, hash},
};

const CODE_LIFETIME: Span = Span::seconds(60);
/// The most sessions and codes that derive from one token, or from root.
const SESSIONS_MAX: usize = 50;
/// A session's description is this text and the caller that opened it.
const DESCRIPTION: &str = "web console of ";

impl Bearer {
    /// Returns the user whose session this is, or else the caller that opened it, such as `root`. Other tokens return `None`.
    pub fn session_owner(&self) -> Option<&str> {
        let grant = &self.record.grant;
        grant.user.as_deref().or_else(|| grant.description.strip_prefix(DESCRIPTION)).filter(|_| self.record.session.is_some())
    }
}

impl Tokens {
    /// Creates a sign-in code with at most the caller's rights. `bearer` is the API token that it presented, if any.
    pub async fn create_code(&self, actor: &Actor, bearer: Option<&Bearer>, read_only: bool) -> Result<ConsoleCode> {
        refuse_session(&self.cluster.cached(), actor)?;
        let port = api::cluster::console::PORT;
        if plan::port_publisher(&self.cluster.state(), port).is_some() {
            let error =
                Error::conflict(format!("a workload publishes the console's port {port}, and would receive the sign-in link"));
            return Err(error.hint("publish it on another port"));
        }
        let grant = session_grant(&self.cluster.state(), actor, bearer, read_only)?;
        let (address, code) = (crate::infrastructure::agents::manager_address(&self.cluster, self.port)?.ip(), secret());
        let stored = self.cluster.transact(actor, false, |txn| {
            let mut session = Session { ends: txn.now().after(SESSION_LIFETIME), parent: None, is_code: true };
            if let Some(Bearer { hash, record, .. }) = bearer {
                if !txn.cached().api_tokens.contains_key(hash) {
                    return Err(Error::not_allowed("the token was revoked"));
                }
                session.ends = session.ends.min(record.expires);
                session.parent = Some(hash.clone());
            }
            make_room(txn, session.parent.as_deref())?;
            if let Some(user) = &grant.user {
                personal::make_room(txn, user)?;
            }
            let expires = txn.now().after(CODE_LIFETIME).min(session.ends);
            txn.put_at(
                key(&hash(&code)),
                &BearerRecord { grant: grant.clone(), stack: false, expires, last_used: None, session: Some(session) },
            )
        });
        stored.await?;
        Ok(ConsoleCode {
            code,
            settings: self.cluster.state().console.as_ref().clone(),
            address,
            fingerprint: self.authority.issuer().fingerprint(),
        })
    }

    /// Replaces a code with a session in one commit.
    pub async fn redeem_code(&self, code: &str) -> Result<ConsoleToken> {
        let (code, token, actor) = (hash(code), format!("{TOKEN_PREFIX}{}", secret()), Actor::system("console"));
        // A wrong code must not wait in the queue of transactions.
        session_for(&self.cluster.cached(), &code, Timestamp(base::env::now_millis()))?;
        let stored = self.cluster.transact(&actor, false, |txn| {
            let record = session_for(&txn.cached(), &code, txn.now())?;
            txn.delete(key(&code))?;
            txn.put_at(key(&hash(&token)), &record)
        });
        stored.await?;
        Ok(ConsoleToken { token })
    }

    pub fn login_methods(&self) -> ConsoleLoginMethods {
        ConsoleLoginMethods { sso: self.cluster.cached().revisions.contains_key(store_key::SSO) }
    }

    pub fn describe_session(&self, actor: &Actor, bearer: Option<&Bearer>) -> Result<ConsoleSession> {
        let (state, now) = (self.cluster.state(), Timestamp(base::env::now_millis()));
        let role =
            |id: ProjectId| Some((state.projects.name_of(id)?.to_owned(), actor.in_project(&state, id, now).ok()?.role.local()));
        let roles = state.projects.all().map(|project| project.id).chain([ProjectId::DEFAULT]).filter_map(role).collect();
        Ok(ConsoleSession { whoami: self.whoami(actor, bearer)?, roles })
    }

    /// Revokes the caller's own session.
    pub async fn end_session(&self, actor: &Actor, bearer: Option<&Bearer>) -> Result<ChangeSummary> {
        let own = bearer.filter(|bearer| bearer.record.session.is_some());
        let own = key(&own.ok_or_else(|| Error::usage("the caller is not a session of the console"))?.hash);
        self.cluster.transact(actor, false, |txn| delete_with_sessions(txn, &own)).await
    }

    pub async fn change_console(&self, actor: &Actor, patch: &ConsolePatch) -> Result<ChangeSummary> {
        actor.may(Verb::Administer)?;
        let host = patch.host.as_deref().filter(|host| !host.is_empty()).map(str::parse::<ApiAddress>).transpose()?;
        let changed = self.cluster.transact(actor, false, |txn| {
            let mut settings = txn.state().console.as_ref().clone();
            settings.exposed = patch.exposed.unwrap_or(settings.exposed);
            if patch.host.is_some() {
                settings.host = host.as_ref().map(|address| address.host.clone());
            }
            if settings == *txn.state().console {
                return Ok(());
            }
            txn.note("change the settings of the console");
            txn.put_at(store_key::CONSOLE, &settings)
        });
        changed.await
    }
}

fn secret() -> String {
    hex::encode(base::env::random_bytes::<32>())
}

fn key(hash: &str) -> String {
    format!("{}{hash}", store_key::API_TOKENS)
}

/// Refuses a caller that is a session. A token that it created would remain valid after the session has ended.
pub(super) fn refuse_session(cached: &CachedState, actor: &Actor) -> Result<()> {
    let Caller::Token(id) = &actor.caller else { return Ok(()) };
    if cached.api_tokens.iter().any(|(hash, record)| record.session.is_some() && hash.starts_with(id.as_str())) {
        return Err(Error::not_allowed("a session of the console may not manage tokens").hint("use the command line"));
    }
    Ok(())
}

fn session_grant(state: &ClusterState, actor: &Actor, bearer: Option<&Bearer>, read_only: bool) -> Result<ApiGrant> {
    let is_trusted = match &actor.caller {
        Caller::Server(name) => state.servers.get(name).is_some_and(|server| !server.worker),
        Caller::Root | Caller::User(_) => true,
        Caller::Token(_) | Caller::System(_) => false,
    };
    let (role, user) = match bearer {
        Some(bearer) => (bearer.record.grant.role.clone(), bearer.record.grant.user.clone()),
        None if is_trusted && actor.is_admin() => (Role::Admin, None),
        None => return Err(Error::not_allowed("workers and containers cannot sign in to the console")),
    };
    let role = match role {
        Role::Metrics | Role::Deploy(_) => return Err(Error::not_allowed(format!("the role {role} may not use the console"))),
        _ if !read_only => role,
        Role::Admin if !state.projects.has_others() => Role::Read,
        Role::Admin => Role::Auditor,
        Role::User if actor.role == Role::Auditor => Role::Auditor,
        Role::User | Role::Project(_) => Role::Project(ProjectRole::Viewer),
        Role::Read | Role::Auditor => role,
    };
    Ok(ApiGrant { role, user, description: format!("{DESCRIPTION}{actor}"), repositories: Vec::new(), addresses: Vec::new() })
}

/// Returns the session that the code with this hash stands for.
fn session_for(cached: &CachedState, code: &str, now: Timestamp) -> Result<BearerRecord> {
    let found = cached.api_tokens.get(code).filter(|record| record.is_code() && now < record.expires);
    let record = found.ok_or_else(|| Error::not_allowed("the link was used or has expired").hint("get a new one: roost ui"))?;
    let session = record.session.clone().map(|session| Session { is_code: false, ..session });
    Ok(BearerRecord { session, ..BearerRecord::clone(record) }.used_at(now))
}

/// Deletes expired sessions, and the parent's session that would expire first if it has too many.
fn make_room(txn: &mut Transaction, parent: Option<&str>) -> Result<()> {
    let (cached, now) = (txn.cached(), txn.now());
    let sessions = cached.api_tokens.iter().filter(|(_, record)| record.session.is_some());
    let (expired, mut own): (Vec<_>, Vec<_>) = sessions.partition(|(_, record)| record.expires <= now);
    own.retain(|(_, record)| record.parent() == parent);
    let oldest = own.iter().min_by_key(|(_, record)| record.expires).filter(|_| own.len() >= SESSIONS_MAX);
    expired.iter().take(SESSIONS_MAX).chain(oldest).try_for_each(|(hash, _)| txn.delete(key(hash)))
}

/// Deletes the token with this store key, and the sessions that were opened with it.
pub(super) fn delete_with_sessions(txn: &mut Transaction, token: &str) -> Result<()> {
    for (hash, record) in &txn.cached().api_tokens {
        if record.parent().is_some_and(|parent| key(parent) == token) {
            txn.delete(key(hash))?;
        }
    }
    txn.delete(token)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Services, access::tokens::Grant};

    #[tokio::test]
    async fn a_code_works_once_and_a_session_never_exceeds_its_source() {
        let tokens = Services::sample().await.tokens;
        let code = tokens.create_code(&Actor::ROOT, None, true).await.unwrap().code;
        assert!(tokens.authenticate(&code).is_err());
        let late = Timestamp(base::env::now_millis()).after(CODE_LIFETIME);
        assert!(session_for(&tokens.cluster.cached(), &hash(&code), late).is_err());
        let secret = tokens.redeem_code(&code).await.unwrap().token;
        assert!(tokens.redeem_code(&code).await.is_err() && tokens.redeem_code(&secret).await.is_err());

        let first = tokens.authenticate(&secret).unwrap();
        let ends = first.record.session.as_ref().unwrap().ends;
        assert_eq!((&first.record.grant.role, first.record.used_at(ends).expires), (&Role::Read, ends));
        assert!(first.record.expires < ends);
        assert_eq!(first.session_owner(), Some("root"));
        tokens.end_session(&first.actor(), Some(&first)).await.unwrap();
        assert!(tokens.authenticate(&secret).is_err());
    }

    #[tokio::test]
    async fn a_session_is_named_after_its_opener_and_remains_a_token() {
        let tokens = Services::sample().await.tokens;
        let code = tokens.create_code(&Actor::ROOT, None, false).await.unwrap().code;
        let session = tokens.authenticate(&tokens.redeem_code(&code).await.unwrap().token).unwrap();
        assert_eq!(session.actor().to_string(), "root");
        let plain = Actor::token(cluster::token_record::id(&session.hash), &session.record.grant);
        assert_eq!(serde_json::json!(session.actor()), serde_json::json!(plain));

        let grant = serde_json::json!({"api": {"role": "admin", "description": "web console of root"}});
        let grant: Grant = api::json::from_value(grant).unwrap();
        let created = tokens.create(&Actor::ROOT, &grant).await.unwrap();
        let other = tokens.authenticate(created.token.as_deref().unwrap()).unwrap();
        assert_eq!(other.actor().to_string(), format!("token:{}", created.id));
    }

    #[tokio::test]
    async fn a_read_only_session_of_root_sees_several_projects_without_their_logs() {
        let tokens = Services::sample().await.tokens;
        let rights = || {
            let grant = session_grant(&tokens.cluster.state(), &Actor::ROOT, None, true).unwrap();
            let actor = Actor::token(String::new(), &grant);
            (actor.sees_all_projects(), actor.may(Verb::Logs).is_ok())
        };
        assert_eq!(rights(), (false, true));
        let project = serde_json::json!({"name": "shop", "id": 1, "created": 1});
        tokens.cluster.transact(&Actor::ROOT, false, |txn| txn.put_at("project/shop", &project)).await.unwrap();
        assert_eq!(rights(), (true, false));
    }

    #[tokio::test]
    async fn a_session_creates_only_join_tokens_and_ends_with_its_source() {
        let tokens = Services::sample().await.tokens;
        let grant: Grant = api::json::from_value(serde_json::json!({"api": {"role": "admin"}})).unwrap();
        let created = tokens.create(&Actor::ROOT, &grant).await.unwrap();
        let source = tokens.authenticate(created.token.as_deref().unwrap()).unwrap();
        let code = tokens.create_code(&source.actor(), Some(&source), false).await.unwrap().code;
        let secret = tokens.redeem_code(&code).await.unwrap().token;
        let session = tokens.authenticate(&secret).unwrap();
        assert_eq!((source.session_owner(), session.session_owner()), (None, Some(format!("token:{}", created.id).as_str())));
        let actor = session.actor();
        assert!(tokens.create_code(&actor, Some(&session), false).await.is_err());
        assert!(tokens.create(&actor, &grant).await.is_err());
        assert!(tokens.revoke(&actor, &created.id, false).await.is_err());
        tokens.create(&actor, &Grant::default()).await.unwrap();
        tokens.revoke(&Actor::ROOT, &created.id, false).await.unwrap();
        assert!(tokens.authenticate(&secret).is_err());
    }
}
