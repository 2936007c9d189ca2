//! Renews the leases of the volumes that this server holds, and makes promises about those that it has a copy of. The rules are in
//! [`api::volume::lease`]. Each deadline goes into a file, which the shims of the volume's pods read.

use crate::{gate, inner::Inner, state::State};
use api::{
    Name, Span, path,
    volume::{AssignedVolume, Role, lease, order::Epochs},
};
use futures_util::future::join_all;
use http::Method;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, timeout, timeout_at};
use wire::{client::Client, identity::Identity};

/// In the run directory, which a reboot clears together with the boot clock.
pub fn directory(inner: &Inner) -> PathBuf {
    inner.given.with_file_name("leases")
}

/// Whom a server asks.
#[derive(Clone)]
pub struct Grantors {
    pub manager: Client,
    pub identity: Identity,
}

impl Grantors {
    /// Renews for ever. Without leases it only waits.
    pub async fn run(self, inner: Arc<Inner>) -> Result<(), String> {
        let mut wakes = inner.storage.listen();
        loop {
            let (held, began) = (held(&inner.lock()), base::env::timer());
            let Some(period) = held.values().filter_map(|volume| volume.lease).min().map(lease::period) else {
                wakes.changed().await.map_err(|error| error.to_string())?;
                continue;
            };
            // A busy manager gets more than a period. There is still time to ask the copies afterwards.
            let renewed = self.renew(&inner, held, period.duration() * 3 / 2).await;
            inner.problem("leases", renewed.err().map(|error| format!("cannot write the lease of a volume: {error}")));
            let _ = timeout_at(began + period.duration(), wakes.changed()).await;
        }
    }

    async fn renew(&self, inner: &Arc<Inner>, mut held: BTreeMap<String, AssignedVolume>, patience: Duration) -> io::Result<()> {
        // A holder that has lost the data lets its lease run out, so that a copy takes over.
        held.retain(|name, _| inner.lock().gate.of(name).failure.is_none());
        let epochs: Epochs = held.iter().map(|(name, volume)| (name.clone(), volume.epoch)).collect();
        let sent = Sent::now();
        if let Some(granted) = ask(&self.manager, path::AGENT_LEASES, &epochs, patience).await {
            held.retain(|name, _| granted.contains_key(name));
            return extend(inner, &held, &sent);
        }
        let servers: BTreeSet<Name> = held.values().flat_map(|volume| volume.copies.clone()).collect();
        let (sent, mut asked) = (Sent::now(), Vec::new());
        for server in &servers {
            asked.push(self.ask_peer(inner, server, &epochs, patience));
        }
        let answers = join_all(asked).await;
        held.retain(|name, volume| {
            let promised =
                servers.iter().zip(&answers).filter(|(_, answer)| answer.as_ref().is_some_and(|all| all.contains_key(name)));
            volume.is_promised(&promised.map(|(server, _)| server.clone()).collect())
        });
        extend(inner, &held, &sent)
    }

    async fn ask_peer(&self, inner: &Inner, server: &Name, epochs: &Epochs, patience: Duration) -> Option<Epochs> {
        let address = inner.lock().told.as_ref()?.network.peers.iter().find(|peer| peer.name == *server)?.underlay;
        let client = Client::tls_to(SocketAddr::new(address, path::AGENT_PORT), &self.identity, server).ok()?;
        ask(&client, &format!("{}:promise", path::VOLUMES), epochs, patience).await
    }

    /// Promises not to take these volumes over. A server that reaches the manager refuses: the holder is cut off, and should stop.
    pub async fn promise(&self, inner: &Inner, mut asked: Epochs) -> Epochs {
        let shortest = asked.keys().filter_map(|name| inner.lock().volume(name)?.lease).min().unwrap_or_default();
        if ask(&self.manager, path::AGENT_LEASES, &Epochs::new(), lease::period(shortest).duration() / 2).await.is_some() {
            return Epochs::new();
        }
        let mut state = inner.lock();
        asked.retain(|name, epoch| {
            state.volume(name).is_some_and(|told| told.may_promise(*epoch)) && extend_promise(&mut state, name)
        });
        asked
    }
}

/// Returns false if the volume has no lease.
pub(super) fn extend_promise(state: &mut State, name: &str) -> bool {
    let Some(lease) = state.volume(name).and_then(|told| told.lease) else { return false };
    let now = base::env::boot_millis();
    state.gate.of(name).promise(now, lease).extend(now, lease);
    true
}

async fn ask(client: &Client, path: &str, epochs: &Epochs, patience: Duration) -> Option<Epochs> {
    timeout(patience, client.send(Method::POST, path, epochs)).await.ok()?.ok()
}

fn held(state: &State) -> BTreeMap<String, AssignedVolume> {
    let all = state.told.iter().flat_map(|told| told.volumes.clone());
    all.filter(|(_, volume)| volume.role == Role::Holder && volume.lease.is_some()).collect()
}

/// When a renewal was asked for.
struct Sent {
    boot: u64,
    timer: Instant,
}

impl Sent {
    fn now() -> Self {
        Self { boot: base::env::boot_millis(), timer: base::env::timer() }
    }
}

fn extend(inner: &Arc<Inner>, volumes: &BTreeMap<String, AssignedVolume>, sent: &Sent) -> io::Result<()> {
    let directory = directory(inner);
    fs::create_dir_all(&directory)?;
    for (name, volume) in volumes {
        // A copy that was added meanwhile has not been asked.
        let is_same = inner.lock().volume(name).is_some_and(|told| (&told.copies, told.lease) == (&volume.copies, volume.lease));
        let Some((key, lease)) = gate::lease_name(name, volume).zip(volume.lease).filter(|_| is_same) else { continue };
        let mut tenure = inner.lock().gate.tenures.get(&key).map(|(tenure, _)| *tenure).unwrap_or_default();
        tenure.renew(sent.boot, lease);
        fs::write(directory.join(".new"), tenure.deadline.to_string())?;
        fs::rename(directory.join(".new"), directory.join(&key))?;
        // A start needs some of the lease to be left.
        inner.lock().gate.tenures.insert(key, (tenure, sent.timer + Span(lease.0 / 2).duration()));
    }
    inner.kick_all();
    Ok(())
}
