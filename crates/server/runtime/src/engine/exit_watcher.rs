//! A thread that detects pod exits as hang-ups of the connections to their shims.

use crate::{Error, Result, sys};
use base::sync::IgnorePoison as _;
use model::InstanceId;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use std::{
    collections::HashMap,
    os::fd::{AsFd as _, OwnedFd},
    sync::{Arc, Mutex},
};

/// Called on the watcher's thread with the pod whose shim is gone.
pub type OnEnd = Box<dyn Fn(InstanceId) + Send>;

/// The connection to each pod's shim. Each is registered with its pod's id as the event's data.
struct Watched {
    epoll: Epoll,
    connections: Mutex<HashMap<InstanceId, OwnedFd>>,
}

/// Watches connections to shims. Dropping it stops its thread.
pub struct Watcher {
    watched: Arc<Watched>,
    /// The end of a pipe whose hang-up stops the thread.
    _stop: OwnedFd,
}

impl Watcher {
    /// Starts the watcher's thread, which calls `on_end` for each pod whose shim has exited.
    pub fn start(name: &str, on_end: OnEnd) -> Result<Self> {
        let (stopped, stop) = sys::pipe()?;
        let failed = |e: nix::Error| Error::call("watch the shims", e);
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC).map_err(failed)?;
        epoll.add(&stopped, EpollEvent::new(EpollFlags::EPOLLIN, 0)).map_err(failed)?;
        let watched = Arc::new(Watched { epoll, connections: Mutex::default() });
        let shared = Arc::clone(&watched);
        std::thread::Builder::new()
            .name(format!("{name}-watch"))
            .spawn(move || watch(&stopped, &shared, &on_end))
            .map_err(|e| Error::call("start the watching thread", e))?;
        Ok(Self { watched, _stop: stop })
    }

    /// Watches a connection to the pod's shim, replacing any earlier connection for that pod.
    pub fn add(&self, id: InstanceId, connection: OwnedFd) {
        let mut connections = self.watched.connections.lock().ignore_poison();
        // Each connection gives one event, because a copy in a forked child would keep a closed one registered.
        match self.watched.epoll.add(&connection, EpollEvent::new(EpollFlags::EPOLLIN | EpollFlags::EPOLLONESHOT, id.0)) {
            Ok(()) => drop(connections.insert(id, connection)),
            Err(error) => tracing::error!(%id, %error, "cannot watch a shim until the next observation of its pod"),
        }
    }

    pub fn has(&self, id: InstanceId) -> bool {
        self.watched.connections.lock().ignore_poison().contains_key(&id)
    }
}

/// Waits for hang-ups until the watcher is dropped.
fn watch(stopped: &OwnedFd, watched: &Watched, on_end: &OnEnd) {
    let mut events = [EpollEvent::empty()];
    while !sys::wait_readable(stopped.as_fd(), 0).unwrap_or(false) {
        match watched.epoll.wait(&mut events, EpollTimeout::NONE) {
            Ok(_) => {}
            Err(nix::Error::EINTR) => continue,
            Err(error) => return tracing::error!(%error, "the watching thread cannot poll"),
        }
        let (id, mut connections) = (InstanceId(events[0].data()), watched.connections.lock().ignore_poison());
        // The pod may have got a new shim meanwhile. A hang-up of the old connection must then be ignored.
        if connections.get(&id).is_some_and(|current| sys::wait_readable(current.as_fd(), 0).unwrap_or(true)) {
            connections.remove(&id);
            drop(connections);
            on_end(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{os::unix::net::UnixStream, sync::mpsc, time::Duration};

    #[test]
    fn a_hang_up_is_reported_once_and_immediately() {
        let (sender, receiver) = mpsc::channel();
        let watcher = Watcher::start("test", Box::new(move |id| sender.send(id).unwrap())).unwrap();
        let (mine, theirs) = UnixStream::pair().unwrap();
        let (other, _kept) = UnixStream::pair().unwrap();
        watcher.add(InstanceId(1), mine.into());
        watcher.add(InstanceId(2), other.into());
        assert!(receiver.recv_timeout(Duration::from_millis(50)).is_err());
        drop(theirs);
        assert_eq!(receiver.recv_timeout(Duration::from_secs(5)).unwrap(), InstanceId(1));
        assert!(!watcher.has(InstanceId(1)) && watcher.has(InstanceId(2)));
        assert!(receiver.recv_timeout(Duration::from_millis(50)).is_err());
    }
}
