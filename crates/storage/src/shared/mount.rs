//! Keeps a source mounted, and finds out whether it answers.

use super::{
    child::silent,
    context::{Context, Layout, entries, private_directory, put, remove},
    daemon::Daemon,
    mounts::{self, is_mounted},
    worker::{self, Order},
};
use api::{Name, shared::MountState};
use driver::volume::DIRECTORY;
use nix::time::{ClockId, clock_gettime};
use std::{
    fs, io,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

/// A mount that does not answer within this time hangs.
const PROBE: Duration = Duration::from_secs(4);
/// A mount that has hung for this much longer is aborted if no container needs it. That lets stopped containers exit.
const ABORT: Duration = Duration::from_secs(10);

/// How a source is mounted.
#[derive(Debug)]
pub enum Client {
    /// By a program that takes the mount point as its last argument.
    Fuse(&'static str, Vec<String>),
    /// By the kernel: see [`Order::Mount`].
    Kernel { from: String, options: Option<String> },
}

#[derive(Default)]
pub struct Watch {
    /// Shared with a worker that has not ended yet. No second one is sent after it.
    worker: Arc<()>,
    hung: Option<Instant>,
}

pub fn daemon(layout: &Layout, name: &Name) -> Daemon {
    Daemon(layout.home(name).join("mount"))
}

/// When the present mount first answered, in clock ticks since boot.
pub fn since(layout: &Layout, name: &Name) -> Option<u64> {
    fs::read_to_string(daemon(layout, name).file("since")).ok()?.parse().ok()
}

pub fn answers(layout: &Layout, name: &Name) -> bool {
    worker::ask_within::<serde::de::IgnoredAny>(&Order::Probe(layout.mount_point(name)), PROBE, ()).is_ok()
}

/// Unmounts a source and its volumes.
pub fn release(layout: &Layout, name: &Name, force: bool) -> io::Result<()> {
    let (client, root, home) = (daemon(layout, name), layout.mount_point(name), layout.home(name));
    for (at, _) in mounts::all()?.into_iter().rev().filter(|(point, _)| *point == root || point.starts_with(&home)) {
        worker::ask::<()>(&Order::Unmount { at, force })?;
    }
    client.kill()?;
    let binds = home.join(DIRECTORY);
    entries(&binds)
        .map(|volume| binds.join(volume))
        .chain([root, client.file("since"), client.file("how")])
        .try_for_each(|path| remove(&path))
}

impl Watch {
    pub fn ensure(&mut self, here: Context<'_>, client: Option<Client>, in_use: bool) -> io::Result<MountState> {
        let Some(client) = client else {
            return release(here.layout, here.name, self.hung.take().is_some()).map(|()| MountState::Absent);
        };
        let was_used = entries(&here.file(DIRECTORY)).next().is_some();
        if is_broken(here, &client)? || was_used && !in_use && self.hung.is_some_and(|since| since.elapsed() > ABORT) {
            tracing::warn!(source = %here.name, "mounting again");
            release(here.layout, here.name, std::mem::take(self).hung.is_some())?;
        }
        let state = self.mount(here, client).and_then(|()| self.probe(here));
        let hangs = state.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut);
        self.hung = hangs.then(|| self.hung.unwrap_or_else(base::env::instant));
        state
    }

    fn ask<T: serde::de::DeserializeOwned>(&self, order: &Order, patience: Duration) -> io::Result<T> {
        if Arc::strong_count(&self.worker) > 1 {
            Err(silent())
        } else {
            worker::ask_within(order, patience, Arc::clone(&self.worker))
        }
    }

    fn mount(&self, here: Context<'_>, client: Client) -> io::Result<()> {
        let (daemon, at) = (daemon(here.layout, here.name), here.layout.mount_point(here.name));
        let was_mounted = is_mounted(&at)?;
        if !was_mounted && !daemon.runs() {
            put(&daemon.file("how"), &how(&client))?;
            private_directory(&at)?;
        }
        match client {
            Client::Fuse(program, arguments) => {
                daemon.ensure(Command::new(program).args(arguments).arg(&at))?;
                was_mounted.then_some(()).ok_or_else(|| daemon.not_ready(program))
            }
            Client::Kernel { .. } if was_mounted => Ok(()),
            Client::Kernel { from, options } => self.ask(&Order::Mount { from, options, at }, super::child::PATIENCE),
        }
    }

    fn probe(&self, here: Context<'_>) -> io::Result<MountState> {
        let Some(space) = self.ask(&Order::Probe(here.layout.mount_point(here.name)), PROBE)? else {
            release(here.layout, here.name, true)?;
            return Err(io::Error::other("the mount was stale"));
        };
        if since(here.layout, here.name).is_none() {
            // Linux has 100 ticks a second.
            let ticks = Duration::from(clock_gettime(ClockId::CLOCK_BOOTTIME)?).as_millis() / 10;
            put(&daemon(here.layout, here.name).file("since"), &ticks.to_string())?;
        }
        Ok(MountState::Ready(space))
    }
}

fn how(client: &Client) -> String {
    match client {
        Client::Fuse(_, arguments) => arguments.join(" "),
        Client::Kernel { from, .. } => from.clone(),
    }
}

/// The mount has vanished, has lost its FUSE program, or leads to a former server.
fn is_broken(here: Context<'_>, client: &Client) -> io::Result<bool> {
    let daemon = daemon(here.layout, here.name);
    let has_moved = fs::read_to_string(daemon.file("how")).is_ok_and(|known| known != how(client));
    Ok(has_moved
        || match is_mounted(&here.layout.mount_point(here.name))? {
            true => matches!(client, Client::Fuse(..)) && !daemon.runs(),
            false => since(here.layout, here.name).is_some(),
        })
}
