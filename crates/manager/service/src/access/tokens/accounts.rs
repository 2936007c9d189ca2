//! Issues and reviews the tokens of Kubernetes service accounts. They are signed with the key of [`Identities`], and not stored.

use super::{
    account_claims::{AccountClaims, Bound, Reference, api_audience, snapshot},
    identities::Identities,
};
use crate::kubernetes::errors::failure;
use admit::{
    Actor,
    access::{calling_server, kubernetes::user_info},
};
use api::{
    Error, InstanceId, Result, Timestamp,
    cluster::index::{Placed, WorkloadSpec},
    plan::Wanted,
    resource::Manifest,
    spec::{
        PodTemplate,
        service_account::{AccountTokens, TokenFile},
    },
};
use base::sync::IgnorePoison as _;
use cluster::{Cluster, clock::now};
use kubemap::status::{self, Snapshot};
use kubeobject::{Failure, Kind, Reason};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex},
};
use tokio_util::sync::CancellationToken;
use wire::identity::Principal;

/// The lifetime of a requested token in seconds, unless the request names one.
const DEFAULT_SECONDS: u64 = 3600;
/// The longest lifetime of a requested token in seconds.
const SECONDS_MAX: u64 = 365 * 86_400;
/// The same for a token that nothing can revoke, because its account is the default one and it is bound to no object.
const IRREVOCABLE_SECONDS_MAX: u64 = 86_400;
/// The number of audiences in one token.
const AUDIENCES_MAX: usize = 16;

/// The tokens of service accounts.
pub struct Accounts {
    cluster: Cluster,
    identities: Arc<Identities>,
    /// The rights with which requests have been made, each with the signal that closes those connections.
    in_use: Mutex<BTreeMap<Bound, Vec<(Actor, CancellationToken)>>>,
}

fn template(placed: &Placed) -> Option<&Arc<PodTemplate>> {
    let (spec, placement) = (placed.spec.as_ref()?, &placed.placement);
    let created = match spec {
        WorkloadSpec::Job(job) => job.created,
        WorkloadSpec::Container(container) => container.created,
    };
    spec.template_of(placement).filter(|_| placement.wanted != Wanted::Stop && placement.belongs_to(created))
}

/// Returns the audiences in the spec of a request or a review.
fn audiences(spec: &Value) -> Result<Vec<String>, Failure> {
    let all: Option<Vec<String>> = api::json::from_value(spec["audiences"].clone())
        .map_err(|_| Failure::bad_request("spec.audiences must be a list of strings"))?;
    let all = all.filter(|all| !all.is_empty()).unwrap_or_else(|| vec![api_audience()]);
    if all.len() > AUDIENCES_MAX || all.iter().any(|one| one.len() > TokenFile::AUDIENCE_MAX) {
        return Err(Failure::bad_request(format!("use at most {AUDIENCES_MAX} audiences of {} bytes", TokenFile::AUDIENCE_MAX)));
    }
    Ok(all)
}

/// Adds the object of a request's `boundObjectRef`.
fn bind(bound: &mut Bound, snapshot: Snapshot<'_>, object: &Value) -> Result<(), Failure> {
    let name = object["name"].as_str().unwrap_or_default();
    if object["kind"] == "Secret" {
        bound.secret = Some(Reference::find(snapshot, Kind::Secret, name).ok_or_else(|| Failure::not_found(Kind::Secret, name))?);
    } else if object["kind"] == "Pod" {
        let pod = status::find_pod(snapshot, name).ok_or_else(|| Failure::not_found(Kind::Pod, name))?;
        let placed = pod.placement.and_then(|one| snapshot.state.index().get(&one.server, one.id).cloned());
        let account = placed.as_ref().and_then(|placed| template(placed)?.service_account.as_ref());
        let placed = placed.as_ref().filter(|_| account.is_some_and(|account| account.name == bound.serviceaccount.name));
        let placed = placed.ok_or_else(|| Failure::bad_request(format!("pod {name} does not run with this service account")))?;
        bound.add_pod(snapshot, placed.workload.owner(), &placed.placement);
    } else if !object.is_null() {
        return Err(Failure::bad_request("a token can be bound only to a Pod or a Secret"));
    }
    let asked = object["uid"].as_str().filter(|uid| !uid.is_empty());
    if asked.zip(bound.pod.as_ref().or(bound.secret.as_ref())).is_some_and(|(asked, found)| found.uid.to_string() != asked) {
        return Err(Failure::new(Reason::Conflict, format!("{name} has another UID than spec.boundObjectRef")));
    }
    Ok(())
}

impl Accounts {
    pub fn new(cluster: &Cluster, identities: &Arc<Identities>) -> Self {
        Self { cluster: cluster.clone(), identities: Arc::clone(identities), in_use: Mutex::default() }
    }

    /// Signs the tokens that the template of one of the calling server's instances asks for. A missing account is a conflict.
    pub async fn for_instance(&self, who: &Principal, id: InstanceId) -> Result<AccountTokens> {
        let state = self.cluster.state();
        let server = calling_server(&state, who)?.name.clone();
        let refused = || Error::not_allowed(format!("server {server} has no instance {id} with a service account"));
        let placed = state.index().get(&server, id).cloned().ok_or_else(refused)?;
        let (pod, account) = template(&placed).and_then(|pod| Some((pod, pod.service_account.as_ref()?))).ok_or_else(refused)?;
        let snapshot = snapshot(&state, placed.workload.name().project(), now())?;
        let missing = || Error::conflict(format!("service account {:.253} does not exist", account.name));
        let mut bound = Bound::to_account(snapshot, &account.name).ok_or_else(missing)?;
        bound.add_pod(snapshot, placed.workload.owner(), &placed.placement);
        let stored = Manifest::find(&state, snapshot.project, Kind::ServiceAccount.as_str(), &account.name);
        let automount = stored.is_none_or(|stored| stored.document["automountServiceAccountToken"] != false);
        let (key, mut tokens) = (self.identities.signing_key().await?, BTreeMap::new());
        let automatic = (account.automount != Some(false)).then(TokenFile::automatic);
        for file in pod.token_files().chain(&automatic) {
            if let Entry::Vacant(entry) = tokens.entry(file.key()) {
                entry.insert(key.sign(&bound.claims(&[&file.audience], file.seconds, snapshot.now))?);
            }
        }
        Ok(AccountTokens { automount, tokens })
    }

    /// Answers an authorised TokenRequest for an account in the actor's project with its `spec` and `status`.
    pub async fn request(&self, actor: &Actor, name: &str, spec: &Value) -> Result<Value, Failure> {
        let (state, audiences, asked) = (self.cluster.state(), audiences(spec)?, &spec["expirationSeconds"]);
        let snapshot = snapshot(&state, actor.scope.project(), now()).map_err(failure)?;
        let mut bound = Bound::to_account(snapshot, name).ok_or_else(|| Failure::not_found(Kind::ServiceAccount, name))?;
        bind(&mut bound, snapshot, &spec["boundObjectRef"])?;
        let seconds = if asked.is_null() { DEFAULT_SECONDS } else { asked.as_u64().unwrap_or_default() };
        if seconds < TokenFile::SECONDS_MIN {
            return Err(Failure::new(
                Reason::Invalid,
                format!("spec.expirationSeconds must be at least {}", TokenFile::SECONDS_MIN),
            ));
        }
        let seconds = seconds.min(if name == "default" && spec["boundObjectRef"].is_null() {
            IRREVOCABLE_SECONDS_MAX
        } else {
            SECONDS_MAX
        });
        let claims = bound.claims(&Vec::from_iter(audiences.iter().map(String::as_str)), seconds, snapshot.now);
        let token = self.identities.signing_key().await.and_then(|key| key.sign(&claims)).map_err(failure)?;
        Ok(json!({
            "spec": {"audiences": claims.aud, "expirationSeconds": seconds, "boundObjectRef": spec["boundObjectRef"]},
            "status": {"token": token, "expirationTimestamp": status::time(Timestamp(claims.exp * 1000))},
        }))
    }

    /// Returns the status of an authorised TokenReview. Only the tokens of service accounts pass.
    pub async fn review(&self, spec: &Value) -> Result<Value, Failure> {
        let token = spec["token"].as_str().filter(|token| !token.is_empty());
        let (token, mut accepted) =
            (token.ok_or_else(|| Failure::bad_request("the review has no spec.token"))?, audiences(spec)?);
        self.identities.load_key().await.map_err(failure)?;
        let claims =
            self.verify(token).ok_or_else(|| Error::not_allowed("this is no token of one of this cluster's service accounts"));
        let (actor, claims) =
            match claims.and_then(|claims| Ok((claims.credential(&self.cluster.state(), &accepted, now())?, claims))) {
                Ok(valid) => valid,
                Err(error) => return Ok(json!({"user": {}, "error": error.message})),
            };
        let mut user = user_info(&actor);
        user["uid"] = json!(claims.bound.serviceaccount.uid);
        if let Some((pod, (server, _))) = claims.bound.pod.zip(claims.bound.instance) {
            for (key, value) in [("pod-name", pod.name), ("pod-uid", pod.uid.to_string()), ("node-name", server.to_string())] {
                user["extra"][format!("authentication.kubernetes.io/{key}")] = json!([value]);
            }
        }
        accepted.retain(|one| claims.aud.contains(one));
        Ok(json!({"authenticated": true, "user": user, "audiences": accepted}))
    }

    /// Returns the claims of an account's token that this cluster has signed. Call [`Identities::load_key`] first.
    pub fn verify(&self, token: &str) -> Option<AccountClaims> {
        self.identities.loaded_key()?.verify(token)
    }

    /// Returns the signal that a token's objects are gone, or that its account has lost a right of `actor`.
    pub fn rights_ended(&self, bound: Bound, actor: Actor) -> CancellationToken {
        let mut all = self.in_use.lock().ignore_poison();
        let known = all.entry(bound).or_default();
        if let Some((_, ended)) = known.iter().find(|(own, _)| *own == actor) {
            return ended.clone();
        }
        let ended = CancellationToken::new();
        known.push((actor, ended.clone()));
        // A right may have ended since the request read it.
        self.cluster.changed().wake();
        ended
    }

    /// Closes the connections for which [`Self::rights_ended`] holds.
    pub fn close_invalid_connections(&self) {
        let mut all = self.in_use.lock().ignore_poison();
        if all.is_empty() {
            return;
        }
        let (state, now) = (self.cluster.state(), now());
        all.retain(|bound, known| {
            let exists = bound.credential(&state, now).is_ok();
            known.iter().filter(|(actor, _)| !exists || !actor.is_current(&state, now)).for_each(|(_, ended)| ended.cancel());
            known.retain(|(_, ended)| !ended.is_cancelled());
            !known.is_empty()
        });
    }
}
