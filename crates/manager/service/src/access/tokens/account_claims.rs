//! What the tokens of Kubernetes service accounts say, and how long that holds. Does no I/O.

use admit::Actor;
use api::{
    ClusterState, Error, InstanceId, Name, Result, Timestamp,
    cluster::server::Liveness,
    object::Uid,
    plan::{Placement, Wanted},
    project::ProjectId,
    spec::{instance_uid, service_account::API_HOST},
};
use kubemap::status::{self, Snapshot, in_cluster::bound_uid};
use kubeobject::Kind;
use serde::{Deserialize, Serialize};

/// How many seconds a token is backdated, because verifiers reject one that their clock places in the future.
const CLOCK_SKEW: u64 = 60;

/// Returns the issuer of all tokens, which is also the audience that the Kubernetes API accepts.
pub fn api_audience() -> String {
    format!("https://{API_HOST}")
}

/// The claims of a token, in the layout that programs for Kubernetes read. Times are seconds since 1970.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountClaims {
    iss: String,
    sub: String,
    pub aud: Vec<String>,
    iat: u64,
    nbf: u64,
    pub exp: u64,
    #[serde(rename = "kubernetes.io")]
    pub bound: Bound,
}

/// The objects with which a token ends.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Bound {
    namespace: String,
    pub serviceaccount: Reference,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<Reference>,
    /// The pod's server and instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<(Name, InstanceId)>,
}

/// One incarnation of a Kubernetes object.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub uid: Uid,
}

impl Reference {
    pub(super) fn find(snapshot: Snapshot<'_>, kind: Kind, name: &str) -> Option<Self> {
        Some(Self { name: name.to_owned(), uid: bound_uid(snapshot, kind, name)? })
    }
}

pub(super) fn snapshot(state: &ClusterState, project: ProjectId, now: Timestamp) -> Result<Snapshot<'_>> {
    let namespace = state.projects.name_of(project).ok_or_else(|| Error::not_found("the project has been deleted"))?;
    Ok(Snapshot { state, project, namespace, now })
}

impl Bound {
    /// Binds a token to an account, if that exists.
    pub(super) fn to_account(snapshot: Snapshot<'_>, name: &str) -> Option<Self> {
        let serviceaccount = Reference::find(snapshot, Kind::ServiceAccount, name)?;
        Some(Self { namespace: snapshot.namespace.to_owned(), serviceaccount, pod: None, secret: None, instance: None })
    }

    pub(super) fn add_pod(&mut self, snapshot: Snapshot<'_>, owner: api::plan::Owner<'_>, placement: &Placement) {
        let name = status::pod_name(snapshot.state, owner, placement);
        let uid = bound_uid(snapshot, Kind::Pod, &name).unwrap_or_else(|| instance_uid(&name, placement.id));
        (self.pod, self.instance) = (Some(Reference { name, uid }), Some((placement.server.clone(), placement.id)));
    }

    /// Returns the claims of a new token. An empty audience stands for the Kubernetes API.
    pub(super) fn claims(&self, audiences: &[&str], seconds: u64, now: Timestamp) -> AccountClaims {
        let aud = audiences.iter().map(|one| if one.is_empty() { api_audience() } else { (*one).to_owned() }).collect();
        let (sub, iat) = (
            format!("system:serviceaccount:{}:{}", self.namespace, self.serviceaccount.name),
            (now.0 / 1000).saturating_sub(CLOCK_SKEW),
        );
        AccountClaims { iss: api_audience(), sub, aud, iat, nbf: iat, exp: now.0 / 1000 + seconds, bound: self.clone() }
    }

    /// Returns the account's credential while all the objects exist. A pod that is stopping can still release its Lease.
    pub(super) fn credential(&self, state: &ClusterState, now: Timestamp) -> Result<Actor> {
        let gone = |what: &str| Error::not_allowed(format!("the token's {what} no longer exists"));
        let snapshot = snapshot(state, state.projects.id_of(&self.namespace).ok_or_else(|| gone("namespace"))?, now)?;
        for (kind, bound) in [(Kind::ServiceAccount, Some(&self.serviceaccount)), (Kind::Secret, self.secret.as_ref())] {
            if bound.is_some_and(|bound| bound_uid(snapshot, kind, &bound.name) != Some(bound.uid)) {
                return Err(gone(kind.as_str()));
            }
        }
        if let Some((server, id)) = &self.instance {
            let wanted = state.index().get(server, *id).map(|placed| placed.placement.wanted);
            if wanted.is_none_or(|wanted| wanted != Wanted::Run && state.liveness(server) == Liveness::Lost) {
                return Err(gone("pod"));
            }
        }
        Ok(Actor::service_account(snapshot.project, &self.namespace, &self.serviceaccount.name))
    }
}

impl AccountClaims {
    /// Returns the credential for a recipient that accepts these audiences.
    pub fn credential(&self, state: &ClusterState, audiences: &[String], now: Timestamp) -> Result<Actor> {
        if !self.aud.iter().any(|own| audiences.contains(own)) {
            return Err(Error::not_allowed("the token is for another audience"));
        }
        if now.0 / 1000 >= self.exp {
            return Err(Error::not_allowed("the token has expired"));
        }
        self.bound.credential(state, now)
    }
}
