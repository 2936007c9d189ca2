//! Refuses a clone of a server's disk, which has the server's key and would otherwise take its place.

use super::sessions::{AgentAddresses, Sessions, actor, object};
use api::{
    Error, Reason, Result,
    cluster::{
        event::EventReason,
        generations::{DiskRecord, ServerData},
        server::ServerSpec,
        store_key,
    },
    path,
};
use cluster::Transaction;
use std::{net::IpAddr, time::Duration};

/// How long the manager waits for an answer from a server's recorded address before it accepts another one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of refused clones that a disk's record remembers.
const MAX_CLONES: usize = 16;

/// Refuses a new process at another address while the server still answers at the recorded one. A refused clone stays refused when
/// the original is down, unless it has the server's previous address: it is then the original, and a clone has taken its place.
pub(super) async fn check(sessions: &Sessions, server: &ServerSpec, addresses: &AgentAddresses, data: &ServerData) -> Result<()> {
    let Some(record) = sessions.cluster.cached().disks.get(&server.name).cloned() else { return Ok(()) };
    let is_local = addresses.peer.is_some_and(|peer| peer.is_loopback());
    let other = addresses.advertised.filter(|address| *address != server.address && !is_local && record.process != data.process);
    let Some(address) = other else { return Ok(()) };
    if record.clones.contains(&data.disk.token) {
        return Err(refusal(server, address));
    }
    let client = sessions.agents.client(server)?;
    let answer = tokio::time::timeout(PROBE_TIMEOUT, client.get::<u64>(path::PROCESS)).await;
    if !matches!(answer, Ok(Ok(process)) if process != data.process) {
        return Ok(());
    }
    if record.former_address != Some(address) && record.stamp.token != data.disk.token {
        let actor = actor(server);
        let remembered = sessions.cluster.transact_now(&actor, false, |txn| {
            txn.event(object(server), EventReason::AddressConflict, format!("has a clone at {address}, which is refused"));
            edit_record(txn, server, |record| {
                record.clones.insert(0, data.disk.token);
                record.clones.truncate(MAX_CLONES);
            })
        });
        Box::pin(remembered).await?;
    }
    Err(refusal(server, address))
}

/// Remembers the address that a server is leaving.
pub(super) fn stage_former_address(txn: &mut Transaction, server: &ServerSpec) -> Result<()> {
    edit_record(txn, server, |record| record.former_address = Some(server.address))
}

fn edit_record(txn: &mut Transaction, server: &ServerSpec, edit: impl FnOnce(&mut DiskRecord)) -> Result<()> {
    let Some(mut record) = txn.cached().disks.get(&server.name).map(|record| DiskRecord::clone(record)) else { return Ok(()) };
    edit(&mut record);
    txn.put_at(store_key::for_name(store_key::DISKS, &server.name), &record)
}

fn refusal(server: &ServerSpec, address: IpAddr) -> Error {
    let (name, own) = (&server.name, server.address);
    Error::conflict(format!("the machine at {address} has a clone of the disk of server {name}, which is at {own}"))
        .hint(format!(
            "run `roost down` on the clone and join it under another name, or give it the address {own} in place of {name}"
        ))
        .with_reason(Reason::Cloned)
}
