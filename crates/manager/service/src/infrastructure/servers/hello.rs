//! An agent's hello: the manager stores the server's facts and address, and compares its data with the cluster's record.

use super::{
    clones,
    sessions::{AgentAddresses, Sessions, actor, object},
};
use crate::storage::data_conflicts::{self, recovery};
use admit::{Actor, access::calling_server};
use api::{
    ClusterState, Error, Kind, Name, Result, Span,
    cluster::{
        event::EventReason,
        generations::{DiskRecord, DiskRelation, Relation, ServerData, StorePosition},
        server::{ServerFacts, ServerSpec},
        store_key,
    },
    network::mesh::Member,
    view::{ChangeSummary, Hello},
};
use cluster::{CachedState, Transaction};
use plan::storage::conflicts::{self, Presented};
use std::{net::IpAddr, sync::Arc, time::Duration};
use wire::identity::Principal;

/// How long a hello waits for a commit that only renews stamps. Its server would count as silent if it waited behind other changes.
const RENEWAL_TIMEOUT: Duration = Duration::from_millis(300);
/// How long a hello of an agent that has restarted since may take to arrive. Its older stamp does not show an older disk.
const MAX_REQUEST_DELAY: Span = Span::seconds(30);
/// The actor that stores stamps and conflicts, which concern all projects.
static SYSTEM: Actor = Actor::system("generations");

impl Sessions {
    /// Takes the hello that starts a session or renews its stamp. Returns the store's position if the stamp has been stored.
    pub async fn hello(
        &self,
        peer: &Principal,
        addresses: &AgentAddresses,
        Hello { facts, data }: &Hello,
    ) -> Result<(ChangeSummary, Option<StorePosition>)> {
        let known = self.caller(peer)?;
        recovery::finish(&self.cluster).await?;
        let Some(data) = data else { return Ok((self.store_facts(peer, addresses, facts).await?, None)) };
        let cached = self.cluster.cached();
        let is_single = cached.state.membership.members.len() <= 1;
        // The other managers have the newer store. A recovery would raise this manager's epoch, and take the servers from them.
        if is_single && addresses.knows_several && matches!(self.relation(&cached, data), Relation::WentBack(_)) {
            let error = Error::conflict(format!(
                "the store on {} is from before the cluster got further managers",
                self.cluster.server()
            ));
            return Err(error.hint("run `roost down` on that server, and replace it"));
        }
        clones::check(self, &known, addresses, data).await?;
        let is_stored = self.store_data(peer, &known, data).await?;
        recovery::finish(&self.cluster).await?;
        let change = self.store_facts(peer, addresses, facts).await?;
        let cached = self.cluster.cached();
        if self.cluster.is_after_own_term(&cached) {
            return Err(Error::unreachable("this manager is no longer the leader"));
        }
        Ok((change, is_stored.then(|| self.cluster.history_of(&cached).position())))
    }

    /// Stores the server's stamp and this leader's term, with any conflicts. Returns false if that was put off, which happens only
    /// if neither side has gone back.
    async fn store_data(&self, peer: &Principal, known: &ServerSpec, data: &ServerData) -> Result<bool> {
        let cached = self.cluster.cached();
        let record = cached.disks.get(&known.name);
        let is_in_order = record.is_none_or(|record| record.compare(data.disk) == DiskRelation::Current)
            && self.relation(&cached, data) == Relation::Contains;
        let is_known = record.is_some_and(|record| (record.stamp, record.process) == (data.disk, data.process));
        if is_in_order && is_known && *cached.terms == self.cluster.history_of(&cached).terms {
            return Ok(true);
        }
        let stored = self.cluster.transact_now(&SYSTEM, false, |txn| {
            let server = Arc::clone(calling_server(&txn.state(), peer)?);
            self.stage_data(txn, &server, data)
        });
        if is_in_order {
            return Ok(tokio::time::timeout(RENEWAL_TIMEOUT, Box::pin(stored)).await.is_ok_and(|stored| stored.is_ok()));
        }
        Box::pin(stored).await.map(|_| true)
    }

    fn relation(&self, cached: &CachedState, data: &ServerData) -> Relation {
        data.seen.as_ref().map_or(Relation::Contains, |seen| self.cluster.history_of(cached).compare(seen))
    }

    fn stage_data(&self, txn: &mut Transaction, server: &ServerSpec, data: &ServerData) -> Result<()> {
        let cached = txn.cached();
        let (relation, history) = (self.relation(&cached, data), self.cluster.history_of(&cached));
        if *cached.terms != history.terms {
            txn.put_at(store_key::TERMS, &history.terms)?;
        }
        if let (Relation::WentBack(_), Some(seen)) = (relation, &data.seen) {
            recovery::stage(txn, server, seen)?;
        }
        if let Relation::WentBack(first) | Relation::Recovered(first) = relation {
            recovery::stage_lost_changes(txn, &server.name, data, first)?;
        }
        stage_disk(txn, &server.name, data)
    }

    async fn store_facts(&self, peer: &Principal, addresses: &AgentAddresses, facts: &ServerFacts) -> Result<ChangeSummary> {
        let (state, unchanged) = (self.cluster.state(), ChangeSummary { unchanged: true, ..ChangeSummary::default() });
        let known = calling_server(&state, peer)?;
        if let Some((address, other)) = contested_address(&state, known, addresses) {
            let message = format!("has the address {address}, which is that of {other}");
            self.cluster.record(&actor(known), object(known), EventReason::AddressConflict, message);
        }
        // An agent that has nothing new to store must not wait behind other changes, because its server would count as silent.
        if updated(&state, known, addresses, facts) == **known {
            return Ok(unchanged);
        }
        let actor = actor(known);
        let stored = self.cluster.transact_now(&actor, false, |txn| {
            let state = txn.state();
            let spec = calling_server(&state, peer)?;
            let fresh = updated(&state, spec, addresses, facts);
            if fresh.address != spec.address {
                let message = format!("is at {} now, and was at {}", fresh.address, spec.address);
                txn.event(object(spec), EventReason::AddressChanged, message);
                clones::stage_former_address(txn, spec)?;
            }
            txn.put(&fresh)
        });
        match stored.await {
            // The facts will be stored at the start of a later session. Until then the server's reports are accepted, and it
            // receives assignments as usual.
            Err(error) if error.kind == Kind::Failed => {
                tracing::warn!(server = %known.name, %error, "cannot store a server's facts");
                Ok(unchanged)
            }
            outcome => outcome.map(|((), summary)| summary),
        }
    }
}

/// Stages the stamp of a server's disk, and the conflicts of a disk that is not the recorded one.
fn stage_disk(txn: &mut Transaction, server: &Name, data: &ServerData) -> Result<()> {
    let (cached, now) = (txn.cached(), txn.now());
    let (state, known) = (&cached.state, cached.disks.get(server));
    let (record, relation) = match known {
        Some(record) => (DiskRecord::clone(record), record.compare(data.disk)),
        None => (DiskRecord::default(), DiskRelation::Current),
    };
    let is_newer = |other: &Name| cached.disks.get(other).and_then(|disk| disk.replaced).is_none_or(|at| at < record.at);
    match relation {
        DiskRelation::Current => {}
        DiskRelation::Behind if data.process == record.former_process && now.since(record.at) < MAX_REQUEST_DELAY => {
            return Err(Error::conflict(format!("a later process of server {server} has replaced the one that sent this")));
        }
        DiskRelation::Behind => {
            let found = conflicts::after_reverted_disk(state, server, Some((data, record.stamp.generation)), now);
            data_conflicts::stage_older_disk(txn, server, found)?;
        }
        DiskRelation::Other => {
            data_conflicts::stage_older_disk(
                txn,
                server,
                conflicts::after_other_disk(state, Presented { server, data }, is_newer, now),
            )?;
        }
    }
    let replaced = if relation == DiskRelation::Other { Some(now) } else { record.replaced };
    let former_process = if data.process == record.process { record.former_process } else { record.process };
    let fresh = DiskRecord { stamp: data.disk, process: data.process, former_process, at: now, replaced, ..record };
    txn.put_at(store_key::for_name(store_key::DISKS, server), &fresh)
}

/// Returns a server's spec with the facts and addresses that its agent has sent.
fn updated(state: &ClusterState, spec: &ServerSpec, addresses: &AgentAddresses, facts: &ServerFacts) -> ServerSpec {
    let address = addresses.advertised.filter(|_| contested_address(state, spec, addresses).is_none()).unwrap_or(spec.address);
    let has_address = addresses.advertised.is_some();
    let origin = addresses.source.zip(addresses.peer).map(|(sent, seen)| plan::Origin { sent, seen, has_address });
    let mesh = Member { nat: origin.and_then(|origin| plan::detect_nat(state, spec, origin)), ..spec.mesh };
    ServerSpec { facts: facts.clone(), address, mesh, ..spec.clone() }
}

/// Returns a server's new address and the other server that it is recorded for, if the address cannot be accepted. It is accepted
/// if the request comes from that address. This proves that the other server has moved too, for example after a power cut in which
/// all servers got new addresses.
fn contested_address<'a>(state: &'a ClusterState, spec: &ServerSpec, addresses: &AgentAddresses) -> Option<(IpAddr, &'a Name)> {
    let new = addresses.advertised.filter(|new| *new != spec.address && addresses.peer != Some(*new))?;
    state.servers.values().find(|other| other.address == new).map(|other| (new, &other.name))
}
