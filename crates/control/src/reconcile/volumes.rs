//! Does what the records of volumes ask for, each duty in a task of its own. A new manager finds the same duties in the store.

mod moving;
mod shipping;

use crate::{
    Control, admit, clock,
    http::write::change,
    volumes::{self, failover},
};
use api::{
    Error, Name, Result, Snapshot, Span,
    volume::{Departure, Volume, order::Create},
};
use base::sync::IgnorePoison as _;
use base::{backoff::Backoff, reconcile::Outcome};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The longest pause. Every change of the cluster wakes it earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// Shortest and longest pause after an error.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(3));

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    /// Create it on the server of its first container.
    Bind(Name),
    /// Choose servers for missing copies.
    Fill,
    /// Keep the copy on this server fresh.
    Ship(Name),
    /// Fail over when the lease runs out.
    Guard,
    Move(u64),
}

/// A duty ends with the epoch that it was begun in.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    volume: String,
    epoch: u64,
    duty: Duty,
}

fn duties(snapshot: &Snapshot, volume: &Volume) -> Vec<Duty> {
    if volume.deleting || volume.capabilities().shared {
        return Vec::new();
    }
    if volume.holder.is_none() {
        return plan::volume::first_server(snapshot, &volume.name).cloned().map(Duty::Bind).into_iter().collect();
    }
    let present: Vec<&Name> = volume.copies.keys().filter(|server| snapshot.servers.contains_key(*server)).collect();
    let lacks = volume.moving.is_none() && volume.replication.is_some_and(|wanted| present.len() + 1 < wanted.copies.into());
    let fill = (lacks && !plan::volume::copy_servers(snapshot, volume).is_empty()).then_some(Duty::Fill);
    // The first of the volumes that move together moves them all.
    let is_first = || {
        snapshot.volumes.values().find(|other| volumes::moves_with(other, volume)).is_some_and(|first| first.name == volume.name)
    };
    let moving = volume.moving.as_ref().filter(|_| is_first()).map(|moving| Duty::Move(moving.id));
    let shipped = present.into_iter().filter(|server| volume.moving.as_ref().is_none_or(|moving| moving.to != **server));
    shipped.cloned().map(Duty::Ship).chain(fill).chain(moving).chain(volume.replication.map(|_| Duty::Guard)).collect()
}

/// Starts the reconciler.
pub fn start(control: &Control) {
    let (own, running) = (control.clone(), Arc::default());
    control
        .scope
        .component("volumes", async move { base::reconcile::run(&own.look, PERIOD, || async { look(&own, &running) }).await });
}

fn look(control: &Control, running: &Arc<Mutex<BTreeSet<Key>>>) -> Outcome {
    let snapshot = control.world.now().snapshot;
    control.volumes.lock().retain(|name, _| snapshot.volumes.contains_key(name));
    for volume in snapshot.volumes.values() {
        let keys =
            duties(&snapshot, volume).into_iter().map(|duty| Key { volume: volume.name.clone(), epoch: volume.epoch, duty });
        for key in keys.filter(|key| running.lock().ignore_poison().insert(key.clone())) {
            let (task, running) = (Task { control: control.clone(), key }, Arc::clone(running));
            control.scope.vital("volume", async move {
                Box::pin(task.run()).await;
                running.lock().ignore_poison().remove(&task.key);
                task.control.look.wake();
            });
        }
    }
    Outcome::Settled
}

struct Task {
    control: Control,
    key: Key,
}

impl Task {
    async fn run(&self) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        if let Some(volume) = self.due(&self.now()).filter(|_| self.key.duty == Duty::Guard) {
            // A lease from an earlier time with copies has long run out, and the holder has had no chance to renew it.
            failover::lease(&self.control, &volume, true);
        }
        while let Some(volume) = self.due(&self.now()) {
            // These futures hold several snapshots each, which is too much for a thread's stack.
            let outcome = match &self.key.duty {
                Duty::Bind(server) => self.bind(&volume, server).await,
                Duty::Fill => self.edit(|snapshot, volume| admit::volume::settings::fill(snapshot, volume, &[])).await,
                Duty::Ship(server) => Box::pin(self.ship(&volume, server)).await,
                Duty::Guard => Box::pin(self.guard(&volume)).await,
                Duty::Move(_) => Box::pin(self.carry(&volume)).await,
            };
            let failure = outcome.err().filter(|_| self.due(&self.now()).is_some());
            self.trouble(failure.clone());
            if failure.is_some() {
                sleep(backoff.pause()).await;
            }
        }
        self.trouble(None);
    }

    fn now(&self) -> Snapshot {
        self.control.world.now().snapshot
    }

    /// The volume, while it has this duty.
    fn due(&self, snapshot: &Snapshot) -> Option<Arc<Volume>> {
        let volume = snapshot.volumes.get(&self.key.volume).filter(|volume| volume.epoch == self.key.epoch);
        volume.filter(|volume| duties(snapshot, volume).contains(&self.key.duty)).cloned()
    }

    async fn until(&self, is_so: impl Fn(&Snapshot) -> bool) {
        let _ = self.control.world.listen().wait_for(|world| is_so(&world.snapshot)).await;
    }

    /// Shows an error until the duty works again. Only the first of a series becomes an event.
    fn trouble(&self, error: Option<Error>) {
        let (Key { volume, duty, epoch }, board) = (&self.key, &self.control.volumes);
        let task = format!("{duty:?} {epoch}");
        let Some(error) = error else { return drop(board.with(volume, |notes| notes.troubles.remove(&task))) };
        if board.with(volume, |notes| notes.troubles.insert(task, error.clone())).is_none() {
            volumes::note(&self.control, volume, error.message);
        }
    }

    async fn edit(&self, edit: impl Fn(&Snapshot, &mut Volume)) -> Result<()> {
        let is_own = |volume: &Volume| volume.name == self.key.volume && volume.epoch == self.key.epoch;
        volumes::edit(&self.control, is_own, edit).await.map(drop)
    }

    async fn bind(&self, volume: &Volume, server: &Name) -> Result<()> {
        let (control, name) = (&self.control, &volume.name);
        volumes::call::<()>(
            control,
            server,
            "create",
            &Create { name: name.clone(), storage: volume.storage.clone(), from: None },
        )
        .await?;
        let bound = change(control, false, |world| {
            let unbound = world.snapshot.volumes.get(name).filter(|volume| volume.holder.is_none());
            let group = unbound.map(|volume| volume.name.clone()).into_iter().collect();
            volumes::difference(control, world, &plan::volume::relocated(&world.snapshot, &group, server, Departure::Moved))
        });
        bound.await.map(drop)
    }

    /// A volume that nothing mounts waits for its holder: a fail-over could only lose data.
    async fn guard(&self, volume: &Volume) -> Result<()> {
        let left = match failover::lease(&self.control, volume, false).left(clock::now().0) {
            Some(left) => left.duration(),
            None if plan::volume::mounting(&self.now(), &volume.name).next().is_none() => RETRY.1,
            None => match failover::fail_over(&self.control, volume, Span(0), false).await? {
                failover::Outcome::Done(_) => return Ok(()),
                failover::Outcome::Early(left) => left.duration(),
            },
        };
        self.trouble(None);
        let _ = timeout(left, self.until(|snapshot| self.due(snapshot).is_none())).await;
        Ok(())
    }
}
