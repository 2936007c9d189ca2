//! Asks the other members what they have, and describes what a recovery would do.

use crate::member::{convert::record, salvage::Salvaged};
use api::{
    Error, Name, Result, Timestamp,
    cluster::{
        managers::{
            Leadership, MemberRole, Membership,
            host::{HostMember, StoreHealth},
        },
        server::ServerSpec,
        store_key,
    },
    path,
    spec::ClusterSpec,
};
use std::{net::IpAddr, time::Duration};
use wire::{
    client::Client,
    identity::{AuthorityKeys, Identity},
};

/// How long another member may take to answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The position of a member's log. A greater one has newer data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    term: u64,
    index: u64,
}

impl From<StoreHealth> for Position {
    fn from(health: StoreHealth) -> Self {
        Self { term: health.term, index: health.index }
    }
}

/// Another member, as far as this server can see it.
pub struct Peer {
    pub name: Name,
    address: IpAddr,
    role: MemberRole,
    pub is_reachable: bool,
    position: Option<Position>,
    leadership: Option<Leadership>,
}

impl Peer {
    async fn probe(server: ServerSpec, role: MemberRole, identity: &Identity) -> Result<Self> {
        let ServerSpec { name, address, .. } = server;
        let client = |port: u16| Client::tls_to((address, port).into(), identity, &name).map(|it| it.with_timeout(PROBE_TIMEOUT));
        let (agent, manager) = (client(path::AGENT_PORT)?, client(path::MANAGER_PORT)?);
        let (member, leadership) =
            tokio::join!(agent.get::<Option<HostMember>>(path::MEMBER), manager.get::<Leadership>(path::AGENT_LEADER));
        let is_reachable = member.is_ok() || leadership.is_ok();
        let position = member.ok().flatten().and_then(|member| member.store).map(Position::from);
        Ok(Self { name, address, role, is_reachable, position, leadership: leadership.ok() })
    }

    /// Fails if a recovery from this incarnation of the store would create a second cluster.
    fn require_no_leader(&self, incarnation: u64) -> Result<()> {
        match &self.leadership {
            Some(theirs) if theirs.incarnation > incarnation => {
                Err(Error::conflict(format!("the cluster has been recovered already, and {} manages it", self.name)))
            }
            Some(theirs) if theirs.incarnation == incarnation && theirs.epoch.is_some() => {
                Err(Error::conflict(format!("the cluster has a quorum, and {} leads it", self.name)).hint("roost cluster status"))
            }
            _ => Ok(()),
        }
    }

    fn compare(&self, own: Option<Position>) -> &'static str {
        let is_newer = self.position.zip(own).map(|(theirs, own)| theirs > own);
        match (is_newer, self.role) {
            _ if !self.is_reachable => "does not answer",
            (Some(false), _) => "answers, and has no newer data",
            (Some(true), MemberRole::Manager) => "has newer data: run this command there instead",
            (Some(true), MemberRole::Witness) => "has newer data, which cannot be recovered from a witness",
            (None, MemberRole::Manager) => "may have newer data: compare the revision that --dry-run shows there",
            (None, MemberRole::Witness) => "may have newer data, which cannot be recovered from a witness",
        }
    }
}

/// This server's data, and the state of the other members.
pub struct Survey {
    pub cluster: Name,
    pub data: Salvaged,
    pub peers: Vec<Peer>,
}

impl Survey {
    /// Asks the other members that the data names. Fails if the cluster has a leader among them.
    pub async fn take(data: Salvaged, own: &Name, identity: &Identity) -> Result<Self> {
        let cluster = record::<ClusterSpec>(&data.dump, store_key::CLUSTER)?.name;
        let Membership { incarnation, members, .. } = record::<Membership>(&data.dump, store_key::MEMBERSHIP)?;
        let probes = members.iter().filter(|(name, _)| *name != own).filter_map(|(name, role)| {
            let server = record(&data.dump, &store_key::for_name(store_key::SERVERS, name)).ok()?;
            Some(Peer::probe(server, *role, identity))
        });
        let peers = futures_util::future::try_join_all(probes).await?;
        peers.iter().try_for_each(|peer| peer.require_no_leader(incarnation))?;
        Ok(Self { cluster, data, peers })
    }

    /// Describes the recovery. `position` is that of this server's member, if it answers.
    pub fn describe(&self, own: &Name, position: Option<Position>, now: Timestamp) -> String {
        let Salvaged { dump, source, written } = &self.data;
        let mut lines = vec![
            format!("recover cluster {} with {own} as its only manager", self.cluster),
            format!("  source: {source}"),
            format!("  data: revision {}, written {} ago; any later changes are lost", dump.revision, now.since(*written)),
        ];
        let line = |peer: &Peer| format!("  {} {} ({}) {}", peer.role, peer.name, peer.address, peer.compare(position));
        lines.extend(self.peers.iter().map(line));
        lines.push("  the other members become ordinary servers, and all join tokens become invalid".to_owned());
        lines.join("\n") + "\n"
    }
}

/// Fails if the data names a CA whose key has not reached this manager.
pub fn require_current_authority(data: &Salvaged, keys: &AuthorityKeys) -> Result<()> {
    let Some(rotation) = record::<Membership>(&data.dump, store_key::MEMBERSHIP)?.rotation else { return Ok(()) };
    if keys.next.iter().chain([&keys.issuer]).any(|one| one.certificate_pem() == rotation.issuer()) {
        return Ok(());
    }
    Err(Error::conflict("this manager has missed a rotation of the CA, and lacks the new key")
        .hint("recover on another manager, or restore a backup from after the rotation"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(incarnation: u64, epoch: Option<u64>) -> Peer {
        let name: Name = "s2".parse().unwrap();
        let leadership = Some(Leadership { server: name.clone(), incarnation, epoch, leader: None, history: None });
        let position = Some(Position { term: 3, index: 10 });
        Peer { name, address: [192, 0, 2, 2].into(), role: MemberRole::Manager, is_reachable: true, position, leadership }
    }

    #[test]
    fn a_current_leader_or_a_later_recovery_prevents_a_recovery() {
        let refuses = |incarnation, epoch| peer(incarnation, epoch).require_no_leader(1).is_err();
        assert!(refuses(1, Some(7)) && refuses(2, None));
        assert!(!refuses(1, None) && !refuses(0, Some(7)));
    }

    #[test]
    fn logs_are_compared_by_term_and_then_by_index() {
        let is_newer = |term, index| peer(0, None).compare(Some(Position { term, index })).starts_with("has newer");
        assert_eq!([is_newer(2, 99), is_newer(3, 9), is_newer(3, 10), is_newer(4, 1)], [true, true, false, false]);
    }
}
