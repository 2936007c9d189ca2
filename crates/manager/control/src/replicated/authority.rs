//! Keeps a follower's CA in line with the stored rotation, and fetches new keys from the leader.

use super::dispatch::Dispatcher;
use api::{
    ClusterState, Error, Name, Result,
    cluster::managers::rotation::{FollowerStep, Rotation},
    path,
};
use base::supervise::Scope;
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::watch, time::timeout};
use wire::{
    client::Client,
    identity::{Authority, ClusterAuthority},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether this manager has the key of the CA that signs now. It lacks it if it was off during a rotation.
pub fn can_lead(authority: &ClusterAuthority, state: &ClusterState) -> bool {
    state.membership.rotation.as_ref().is_none_or(|rotation| authority.has_key(rotation.issuer()))
}

/// Runs until this manager stops following, which closes `leader`.
pub async fn follow(
    authority: Arc<ClusterAuthority>,
    server: Name,
    dispatcher: Dispatcher,
    mut leader: watch::Receiver<Option<SocketAddr>>,
) {
    let mut logged = None;
    while !matches!(timeout(POLL_INTERVAL, leader.changed()).await, Ok(Err(_))) {
        let stored = dispatcher.cached().state.membership.rotation.clone();
        let Some(rotation) = stored.filter(|one| one.is_running() || authority.applied() < Some(one.step)) else { continue };
        let address = *leader.borrow();
        if let Err(error) = catch_up(&authority, &server, rotation, address).await
            && logged.replace(error.message.clone()).as_ref() != Some(&error.message)
        {
            tracing::warn!(%error, "this manager cannot follow the rotation of the CA yet");
        }
    }
}

async fn catch_up(
    authority: &Arc<ClusterAuthority>,
    server: &Name,
    rotation: Rotation,
    leader: Option<SocketAddr>,
) -> Result<()> {
    let applied = apply(authority, rotation.clone(), Vec::new()).await;
    let Some(leader) = leader else { return applied };
    let mut identity = authority.identity().current();
    if !authority.has_key(rotation.issuer()) {
        // The leader may no longer accept the certificate that this manager can issue to itself.
        identity = Arc::new(Client::renew(leader, server, &identity).await?);
    }
    let client = Client::tls_to_manager(leader, &*identity, None)?.with_timeout(REQUEST_TIMEOUT);
    let keys: BTreeMap<String, String> =
        client.post(path::AGENT_AUTHORITIES, &FollowerStep { applied: authority.applied() }).await?;
    let received = keys.iter().map(|(certificate, key)| Authority::from_pem(certificate, key)).collect::<Result<_>>()?;
    apply(authority, rotation, received).await
}

async fn apply(authority: &Arc<ClusterAuthority>, rotation: Rotation, received: Vec<Authority>) -> Result<()> {
    let authority = Arc::clone(authority);
    Scope::blocking(move || authority.apply(&rotation, received)).await.map_err(Error::failed)?
}
