//! Signs and verifies the tokens of instances, and checks the visitors of sites.

use super::usage::TokenUsage;
use admit::{Actor, access::calling_server, identity as rules};
use api::{
    Error, InstanceId, Name, Result, Timestamp,
    cluster::store_key::IDENTITY_KEY,
    identity::{Claims, IdentityKeys, IdentityRequest, IdentityToken, SiteVerdict, SiteVisit},
};
use base::sync::IgnorePoison as _;
use cluster::{Cluster, Entry, keyring};
use std::{collections::BTreeMap, sync::Mutex};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use wire::{identity::Principal, jwt::SigningKey};

/// The identities of instances.
pub struct Identities {
    cluster: Cluster,
    key: OnceCell<SigningKey>,
    in_use: Mutex<BTreeMap<InstanceId, Vec<Rights>>>,
}

/// The rights with which an instance has made requests, and the signal that closes those connections.
struct Rights {
    server: Name,
    audience: String,
    actor: Actor,
    ended: CancellationToken,
}

fn now() -> Timestamp {
    Timestamp(base::env::now_millis())
}

impl Identities {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone(), key: OnceCell::new(), in_use: Mutex::default() }
    }

    /// Signs a token for an instance of the calling server.
    pub async fn issue(&self, who: &Principal, request: &IdentityRequest) -> Result<IdentityToken> {
        let state = self.cluster.state();
        let claims = rules::claims(&state, &calling_server(&state, who)?.name, request, now())?;
        let token = self.signing_key().await?.sign(&claims)?;
        Ok(IdentityToken { token, expires_in: rules::LIFETIME, project: claims.project })
    }

    /// Returns the key, which the first call in a cluster creates.
    pub(super) async fn signing_key(&self) -> Result<&SigningKey> {
        self.key.get_or_try_init(|| self.load_or_create_key()).await
    }

    pub(super) fn loaded_key(&self) -> Option<&SigningKey> {
        self.key.get()
    }

    pub async fn public_keys(&self) -> Result<IdentityKeys> {
        self.load_key().await?;
        Ok(IdentityKeys { keys: self.key.get().map(|key| key.public.clone()).into_iter().collect() })
    }

    /// Reads the stored key, if there is one. Anonymous requests cause this, so it writes nothing.
    pub async fn load_key(&self) -> Result<()> {
        if !self.key.initialized()
            && let Some(entry) = self.cluster.get(IDENTITY_KEY).await?
        {
            self.key.get_or_try_init(|| std::future::ready(self.decrypt(&entry))).await?;
        }
        Ok(())
    }

    fn decrypt(&self, entry: &Entry) -> Result<SigningKey> {
        let sealed: String = serde_json::from_slice(&entry.value).map_err(|error| Error::failed(error.to_string()))?;
        SigningKey::from_pkcs8(&self.cluster.keys().open(&sealed)?)
    }

    async fn load_or_create_key(&self) -> Result<SigningKey> {
        let entry = self.cluster.get(IDENTITY_KEY).await?;
        if let Some(key) = entry.as_ref().and_then(|entry| self.decrypt(entry).ok()) {
            return Ok(key);
        }
        // `current_key` fails while a lost key of secrets may still be recovered, so an unreadable key is replaced only afterwards.
        let (der, actor) = (SigningKey::generate()?, Actor::system("identity"));
        let sealed = keyring::current_key(&self.cluster)?.seal(&der);
        let stored = self.cluster.transact(&actor, false, |txn| {
            txn.require_revision(IDENTITY_KEY, entry.as_ref().map_or(0, |entry| entry.revision));
            txn.put_at(IDENTITY_KEY, &sealed)
        });
        stored.await?;
        SigningKey::from_pkcs8(&der)
    }

    /// Authenticates an instance's token for the API. Call [`Self::load_key`] first.
    pub fn authenticate(&self, token: &str) -> Result<(Actor, Claims)> {
        let claims = self.key.get().and_then(|key| key.verify::<Claims>(token));
        let claims = claims.ok_or_else(|| Error::not_allowed("this cluster has not signed the token"))?;
        Ok((rules::credential(&self.cluster.state(), &claims, now())?, claims))
    }

    /// Returns the signal that an instance has ended, or that its job has lost one of the rights of `actor`.
    pub fn rights_ended(&self, claims: &Claims, actor: &Actor) -> CancellationToken {
        let mut all = self.in_use.lock().ignore_poison();
        let known = all.entry(claims.instance_id).or_default();
        if let Some(rights) = known.iter().find(|rights| rights.actor == *actor) {
            return rights.ended.clone();
        }
        let ended = CancellationToken::new();
        known.push(Rights {
            server: claims.server.clone(),
            audience: claims.aud.clone(),
            actor: actor.clone(),
            ended: ended.clone(),
        });
        // The role may have been lowered since the request read it.
        self.cluster.changed().wake();
        ended
    }

    /// Closes the connections of instances that have ended or lost a right.
    pub fn close_invalid_connections(&self) {
        let mut all = self.in_use.lock().ignore_poison();
        if all.is_empty() {
            return;
        }
        let state = self.cluster.state();
        all.retain(|id, known| {
            let holds = |rights: &Rights| {
                rules::instance(&state, &rights.server, *id, &rights.audience).is_ok() && rights.actor.is_current(&state, now())
            };
            known.iter().filter(|rights| !holds(rights)).for_each(|rights| rights.ended.cancel());
            known.retain(|rights| !rights.ended.is_cancelled());
            !known.is_empty()
        });
    }

    /// Checks the visitor of a site on one of the calling server's web servers.
    pub fn check_visit(&self, who: &Principal, visit: &SiteVisit, tokens: &TokenUsage) -> Result<SiteVerdict> {
        let (cached, state) = (self.cluster.cached(), self.cluster.state());
        let project = rules::site_project(&state, &calling_server(&state, who)?.name, visit)?;
        let bearer = tokens.authenticate(&cached, &visit.token, self.cluster.changed());
        Ok(bearer.map_or(SiteVerdict::Unknown, |bearer| rules::site_verdict(&state, &bearer.actor(), project, now())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::identity::{API_AUDIENCE, DEFAULT_AUDIENCE};
    use std::sync::Arc;

    async fn set_identity(cluster: &Cluster, identity: bool) {
        let mut job = api::spec::JobSpec::clone(cluster.state().jobs.get("web").unwrap());
        Arc::make_mut(&mut job.template).containers[0].identity = identity;
        cluster.transact(&Actor::ROOT, false, |txn| txn.put(&job)).await.unwrap();
    }

    async fn issue(identities: &Identities, server: &str, audience: &str) -> Option<String> {
        let who = Principal::Server { name: server.parse().unwrap(), fingerprint: "00".to_owned() };
        let request = IdentityRequest { instance: InstanceId(0xab), audience: audience.to_owned() };
        Some(identities.issue(&who, &request).await.ok()?.token)
    }

    #[tokio::test]
    async fn a_token_is_bound_to_its_server_audience_lifetime_and_instance() {
        let cluster = cluster::sample::cluster().await;
        let (first, restarted) = (Identities::new(&cluster), Identities::new(&cluster));
        assert_eq!(issue(&first, "s1", API_AUDIENCE).await, None);
        set_identity(&cluster, true).await;
        assert_eq!(issue(&first, "s2", API_AUDIENCE).await, None);
        assert_eq!(issue(&first, "s1", "").await, None);
        assert!(restarted.public_keys().await.unwrap().keys.is_empty());

        let token = issue(&first, "s1", API_AUDIENCE).await.unwrap();
        restarted.load_key().await.unwrap();
        let (actor, claims) = restarted.authenticate(&token).unwrap();
        assert_eq!((actor.user.as_deref(), &*claims.sub, &*claims.instance), (Some("job:web"), "default/job/web", "web/1"));
        assert!(rules::credential(&cluster.state(), &claims, Timestamp(claims.exp * 1000)).is_err());
        assert!(first.authenticate(&issue(&first, "s1", DEFAULT_AUDIENCE).await.unwrap()).is_err());

        cluster.transact(&Actor::ROOT, false, |txn| txn.put(&api::user::User::new("job:web", now()))).await.unwrap();
        let ended = first.rights_ended(&claims, &actor);
        first.close_invalid_connections();
        assert!(!ended.is_cancelled());
        set_identity(&cluster, false).await;
        first.close_invalid_connections();
        assert!(ended.is_cancelled() && first.authenticate(&token).is_err());
    }
}
