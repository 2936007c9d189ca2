//! Callback connections to agents that accept no inbound connections. Such an agent listens to a stream of numbered requests
//! (calls) from the manager, and opens a connection to the manager for each.
//!
//! Every call has its own TCP connection, so a large copy does not delay a terminal.

use api::{Error, Name, Result};
use base::sync::IgnorePoison as _;
use futures_util::{Stream, stream};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Mutex,
    time::Duration,
};
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use wire::Upgraded;

/// How long an agent may take to call back. Long enough for it to restart first.
const CALLBACK_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of pending calls to one agent.
const WAITING_MAX: usize = 1024;

/// The pending callback requests of all servers.
#[derive(Default)]
pub struct Callbacks(Mutex<HashMap<Name, watch::Sender<Queue>>>);

/// The pending callback requests of one server.
#[derive(Default)]
struct Queue {
    waiting: BTreeMap<u64, oneshot::Sender<Upgraded>>,
    last_call: u64,
    /// The number of the agent's newest subscription to callback requests. Older subscriptions end, because their connections may
    /// have died unnoticed.
    listener: u64,
    /// Whether the connection of the agent's newest subscription to callback requests has ended.
    hung_up: bool,
}

impl Callbacks {
    fn queue(&self, server: &Name) -> watch::Sender<Queue> {
        self.0.lock().ignore_poison().entry(server.clone()).or_default().clone()
    }

    /// Asks a server's agent to call back, and returns the resulting connection to the agent's API.
    pub async fn dial(&self, server: &Name) -> Result<Upgraded> {
        let (sender, answered) = oneshot::channel();
        self.queue(server).send_modify(|queue| {
            queue.waiting.retain(|_, caller| !caller.is_closed());
            if queue.waiting.len() < WAITING_MAX {
                queue.last_call += 1;
                queue.waiting.insert(queue.last_call, sender);
            }
        });
        timeout(CALLBACK_TIMEOUT, answered).await.ok().and_then(Result::ok).ok_or_else(|| {
            Error::unreachable(format!("server {server} accepts no inbound connection, and its agent did not call back"))
        })
    }

    /// Streams the ids of a server's pending and future callback requests. Ends any earlier such stream for that server.
    pub fn listen(&self, server: &Name) -> impl Stream<Item = u64> + use<> {
        let mut listener = Listener { queue: self.queue(server), number: 0, last_sent: 0 };
        listener.queue.send_modify(|queue| {
            queue.listener += 1;
            queue.hung_up = false;
            listener.number = queue.listener;
        });
        stream::unfold(listener, |mut listener| async move { Some((listener.next().await?, listener)) })
    }

    /// Removes the pending call with this number, and returns the channel on which its caller awaits the connection.
    pub fn take_pending(&self, server: &Name, call: u64) -> Option<oneshot::Sender<Upgraded>> {
        let mut caller = None;
        self.queue(server).send_modify(|queue| caller = queue.waiting.remove(&call));
        caller
    }

    /// Whether the machine of an unresponsive agent is still up: the agent's connection was closed, or the agent calls back. A
    /// kernel closes the connections of a process that exits, while a dead machine closes nothing.
    pub async fn is_machine_up(&self, server: &Name) -> bool {
        let hung_up = self.queue(server).borrow().hung_up;
        hung_up || self.dial(server).await.is_ok()
    }
}

struct Listener {
    queue: watch::Sender<Queue>,
    number: u64,
    last_sent: u64,
}

impl Listener {
    async fn next(&mut self) -> Option<u64> {
        let untold = |queue: &Queue| {
            queue.waiting.range(self.last_sent + 1..).find(|(_, caller)| !caller.is_closed()).map(|(call, _)| *call)
        };
        let (mut changes, mut call) = (self.queue.subscribe(), None);
        let waited = changes.wait_for(|queue| {
            let is_replaced = queue.listener != self.number;
            call = untold(queue).filter(|_| !is_replaced);
            is_replaced || call.is_some()
        });
        waited.await.ok()?;
        self.last_sent = call?;
        call
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.queue.send_modify(|queue| queue.hung_up |= queue.listener == self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{FutureExt as _, StreamExt as _};

    #[tokio::test(start_paused = true)]
    async fn a_new_listener_takes_over_the_calls_of_a_stale_one() {
        let (calls, server) = (Callbacks::default(), "s2".parse().unwrap());
        let mut stale = calls.listen(&server).boxed();
        let mut dialling = calls.dial(&server).boxed();
        assert!((&mut dialling).now_or_never().is_none());
        assert_eq!(stale.next().await, Some(1));
        let mut fresh = calls.listen(&server).boxed();
        assert_eq!((fresh.next().await, stale.next().await), (Some(1), None));
        assert!(calls.take_pending(&"s3".parse().unwrap(), 1).is_none(), "another server answered");
        assert!(calls.take_pending(&server, 1).is_some());
        assert!(!calls.is_machine_up(&server).await, "a silent listener does not show that the machine is up");
        drop(fresh);
        assert!(calls.is_machine_up(&server).await);
    }
}
