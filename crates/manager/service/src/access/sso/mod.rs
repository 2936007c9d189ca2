//! Single sign-on: the provider's settings, and sign-ins by the device flow.
//!
//! The manager keeps nothing of a pending sign-in. The client holds it as an encrypted ticket, which any leader can continue.

mod binding;
#[cfg(test)]
mod tests;

use crate::access::tokens::Tokens;
use admit::{
    Actor, Verb,
    rate_limit::{self, RateLimit},
};
use api::{
    Error, Kind, Result, Timestamp,
    cluster::{
        sso::{DeviceLogin, DeviceLoginState, SsoRequest, SsoView, TOKEN_DESCRIPTION},
        store_key,
    },
    view::ChangeSummary,
};
use base::sync::IgnorePoison as _;
use cluster::{
    Cluster,
    codec::{decode, encode},
    keyring,
};
use oidc::{Dialect, Flow, Progress, Provider};
use serde::{Deserialize, Serialize};
use std::{
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::{Semaphore, SemaphorePermit};
use wire::{encryption::SealKey, identity::ClusterAuthority};

/// The number of anonymous requests that may wait for the provider at once.
const MAX_CALLS: usize = 64;

/// The settings in the store, where they are encrypted as a whole.
#[derive(Serialize, Deserialize)]
pub struct StoredSso {
    config: SsoRequest,
    #[serde(default)]
    dialect: Dialect,
    /// The key of tickets. It changes with the settings, which ends the pending sign-ins.
    ticket_key: String,
}

/// One revision of the settings, ready for use.
struct Loaded {
    revision: u64,
    config: SsoRequest,
    dialect: Dialect,
    ticket_key: SealKey,
    provider: Provider,
}

#[derive(Serialize, Deserialize)]
struct Ticket {
    flow: Flow,
    expires: Timestamp,
}

/// Configures single sign-on, and signs people in. Cheap to clone.
#[derive(Clone)]
pub struct Sso {
    cluster: Cluster,
    tokens: Tokens,
    authority: Arc<ClusterAuthority>,
    port: u16,
    loaded: Arc<Mutex<Option<Arc<Loaded>>>>,
    rate: Arc<Mutex<RateLimit>>,
    calls: Arc<Semaphore>,
}

impl Sso {
    pub fn new(cluster: &Cluster, tokens: &Tokens, authority: &Arc<ClusterAuthority>, port: u16) -> Self {
        Self {
            cluster: cluster.clone(),
            tokens: tokens.clone(),
            authority: Arc::clone(authority),
            port,
            loaded: Arc::default(),
            rate: Arc::new(Mutex::new(RateLimit::SIGN_INS)),
            calls: Arc::new(Semaphore::new(MAX_CALLS)),
        }
    }

    pub async fn show(&self) -> Result<SsoView> {
        let loaded = self.load().await?;
        Ok(SsoView {
            settings: loaded.config.settings.clone(),
            has_secret: loaded.config.secret.is_some(),
            address: crate::infrastructure::agents::manager_address(&self.cluster, self.port)?.into(),
            fingerprint: self.authority.issuer().fingerprint(),
        })
    }

    /// Tests new settings against the provider, and stores them in place of the old ones.
    pub async fn set(&self, actor: &Actor, mut config: SsoRequest, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Administer)?;
        config.validate()?;
        config.settings.ca =
            config.settings.ca.as_deref().map(healthcheck::tls::certificates_only).transpose().map_err(Error::usage)?;
        let dialect = Provider::negotiate(config.clone()).await.map_err(as_final)?;
        let is_same = self.load().await.is_ok_and(|loaded| loaded.config == config && loaded.dialect == dialect);
        let stored = StoredSso { config, dialect, ticket_key: SealKey::random().to_hex() };
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            if is_same {
                return Ok(());
            }
            txn.note(format!("let people sign in with {}", stored.config.settings.issuer));
            txn.put_at(store_key::SSO, &keyring::current_key(&self.cluster)?.seal(&encode(&stored)?))
        });
        changed.await
    }

    /// Turns single sign-on off. Users and their tokens remain.
    pub async fn delete(&self, actor: &Actor, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Administer)?;
        let deleted = self.cluster.transact(actor, dry_run, |txn| {
            if !txn.cached().revisions.contains_key(store_key::SSO) {
                return Err(not_configured());
            }
            txn.note("turn single sign-on off");
            txn.delete(store_key::SSO)
        });
        deleted.await
    }

    /// Starts a sign-in for an anonymous caller.
    pub async fn start(&self, peer: Option<IpAddr>) -> Result<DeviceLogin> {
        let _turn = self.turn(peer).ok_or_else(|| Error::unreachable("there are too many sign-ins: try again in a minute"))?;
        let loaded = self.load().await?;
        let oidc::Started { flow, url, code, interval, valid } = loaded.provider.start().await.map_err(as_final)?;
        let ticket = loaded.ticket_key.seal(&encode(&Ticket { flow, expires: now().after(valid) })?);
        Ok(DeviceLogin { ticket, url, code, interval, valid })
    }

    /// Asks the provider about a sign-in, and creates the user's token once it is approved.
    pub async fn poll(&self, peer: Option<IpAddr>, ticket: &str) -> Result<DeviceLoginState> {
        let Some(_turn) = self.turn(peer) else { return Ok(DeviceLoginState::SlowDown) };
        let loaded = self.load().await?;
        let ticket = loaded.ticket_key.open(ticket).ok().and_then(|bytes| serde_json::from_slice::<Ticket>(&bytes).ok());
        let ticket = ticket.filter(|ticket| now() < ticket.expires).ok_or_else(oidc::expired)?;
        let person = match loaded.provider.poll(&ticket.flow).await? {
            Progress::Pending => return Ok(DeviceLoginState::Pending),
            Progress::SlowDown => return Ok(DeviceLoginState::SlowDown),
            Progress::Approved(person) => person,
        };
        let (actor, settings) = (Actor::system("sso"), &loaded.config.settings);
        let signed_in = self.cluster.transact_now(&actor, false, |txn| {
            txn.require_revision(store_key::SSO, loaded.revision);
            let user = binding::user_for(&txn.state(), settings, &person, now())?;
            txn.put(&user)?;
            let token = self.tokens.stage_for_user(txn, &user.name, settings.valid, TOKEN_DESCRIPTION)?;
            Ok(DeviceLoginState::Approved { user: user.name, token: token.token.unwrap_or_default() })
        });
        Ok(signed_in.await?.0)
    }

    /// Admits an anonymous request that calls the provider, unless a limit has been reached.
    fn turn(&self, peer: Option<IpAddr>) -> Option<SemaphorePermit<'_>> {
        let source = peer.map(rate_limit::source).unwrap_or_default();
        self.rate.lock().ignore_poison().take(&source, Duration::from_millis(base::env::steady_millis())).ok()?;
        self.calls.try_acquire().ok()
    }

    async fn load(&self) -> Result<Arc<Loaded>> {
        let entry = self.cluster.get(store_key::SSO).await?.ok_or_else(not_configured)?;
        let mut cache = self.loaded.lock().ignore_poison();
        if let Some(loaded) = cache.as_ref().filter(|loaded| loaded.revision == entry.revision) {
            return Ok(Arc::clone(loaded));
        }
        let sealed: String = decode(store_key::SSO, &entry.value)?;
        let StoredSso { config, dialect, ticket_key } = decode(store_key::SSO, &self.cluster.keys().open(&sealed)?)?;
        let (ticket_key, provider) = (SealKey::from_hex(&ticket_key)?, Provider::new(config.clone(), dialect)?);
        Ok(Arc::clone(cache.insert(Arc::new(Loaded { revision: entry.revision, config, dialect, ticket_key, provider }))))
    }
}

fn now() -> Timestamp {
    Timestamp(base::env::now_millis())
}

fn not_configured() -> Error {
    Error::not_found("this cluster has no single sign-on").hint("an administrator sets it up; see: roost sso set --help")
}

/// Keeps clients from mistaking an outage of the provider for one of the manager.
fn as_final(error: Error) -> Error {
    if error.kind == Kind::Unreachable { Error { kind: Kind::Failed, ..error } } else { error }
}
