//! Limits the number of concurrent client streams on an agent.
//!
//! Each kind of stream has its own limit, so that one kind cannot starve another. One caller may use at most half of a limit, so
//! that it cannot lock other callers out. A finite stream, such as a copy, waits a while for a permit. An open-ended stream, such
//! as `exec`, is rejected immediately.

use base::sync::IgnorePoison as _;
use model::error::{Error, Result};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::{sync::Notify, time::timeout};

/// How long a copy or an upload waits for a permit. Most earlier transfers finish within this time, and it is shorter than the
/// client's timeout.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(50);

/// A kind of stream between a client and this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamKind {
    /// `exec` sessions. Each uses two processes and no thread.
    Commands,
    /// Console sessions of `attach` and of a foreground `run`.
    Consoles,
    /// Connections that are forwarded to the ports of pods.
    Connections,
    /// Log streams of `roost logs`.
    Logs,
    /// Archives of `cp` and image exports. Each uses a thread.
    Archives,
    /// Blob uploads of an image push. Each uses a thread.
    Uploads,
}

impl StreamKind {
    /// Returns the maximum number of concurrent streams of this kind.
    pub const fn limit(self) -> usize {
        match self {
            Self::Commands | Self::Consoles | Self::Connections | Self::Logs => 256,
            Self::Archives => 32,
            Self::Uploads => 64,
        }
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Commands => "commands run in containers",
            Self::Consoles => "consoles are open",
            Self::Connections => "connections are forwarded",
            Self::Logs => "logs are read",
            Self::Archives => "copies are under way",
            Self::Uploads => "uploads are under way",
        }
    }
}

/// The number of open streams for each kind and caller.
type Counts = BTreeMap<(StreamKind, String), usize>;

/// Counts open client streams and issues permits for new ones. Clones share the same counts.
#[derive(Clone, Default)]
pub struct StreamLimits {
    counts: Arc<Mutex<Counts>>,
    /// Notified whenever a permit is released.
    free: Arc<Notify>,
}

/// The permit for one stream. Dropping it releases the permit.
pub struct StreamPermit {
    limits: StreamLimits,
    key: (StreamKind, String),
}

impl StreamLimits {
    /// Acquires a permit for `caller`, or fails immediately if a limit has been reached.
    pub fn try_acquire(&self, kind: StreamKind, caller: &str) -> Result<StreamPermit> {
        let key = (kind, caller.to_owned());
        let mut counts = self.lock();
        let all: usize = counts.iter().filter(|((of, _), _)| *of == kind).map(|(_, count)| count).sum();
        let own = counts.entry(key.clone()).or_default();
        if *own >= kind.limit() / 2 {
            let (own, words) = (*own, kind.description());
            return Err(Error::conflict(format!(
                "{own} {words} for {caller} on this server, which is the limit: end some first"
            )));
        }
        if all >= kind.limit() {
            return Err(Error::conflict(format!(
                "{all} {} on this server, which is the limit: end some first",
                kind.description()
            )));
        }
        *own += 1;
        drop(counts);
        Ok(StreamPermit { limits: self.clone(), key })
    }

    /// Waits up to [`ACQUIRE_TIMEOUT`] for a permit, then fails like [`Self::try_acquire`].
    pub async fn acquire(&self, kind: StreamKind, caller: &str) -> Result<StreamPermit> {
        let place = async {
            loop {
                // Register for the notification before checking, so that a release in between is not missed.
                let mut free = std::pin::pin!(self.free.notified());
                free.as_mut().enable();
                if let Ok(turn) = self.try_acquire(kind, caller) {
                    return turn;
                }
                free.await;
            }
        };
        timeout(ACQUIRE_TIMEOUT, place).await.or_else(|_| self.try_acquire(kind, caller))
    }

    /// Returns the number of open streams of this kind.
    pub fn count(&self, kind: StreamKind) -> usize {
        self.lock().iter().filter(|((of, _), _)| *of == kind).map(|(_, count)| count).sum()
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().ignore_poison()
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut counts = self.limits.lock();
        if let Some(count) = counts.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.key);
            }
        }
        drop(counts);
        self.limits.free.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_caller_gets_at_most_half_and_released_permits_are_reused() {
        let limits = StreamLimits::default();
        let half = StreamKind::Archives.limit() / 2;
        let take = |who: &str| limits.try_acquire(StreamKind::Archives, who);
        let mut first: Vec<StreamPermit> = (0..half).map(|_| take("root").unwrap()).collect();
        let refused = take("root").err().unwrap();
        assert_eq!(refused.message, "16 copies are under way for root on this server, which is the limit: end some first");
        assert!(limits.try_acquire(StreamKind::Logs, "root").is_ok(), "another kind has its own limit");
        let _second: Vec<StreamPermit> = (0..half).map(|_| take("server s2").unwrap()).collect();
        let refused = take("server s3").err().unwrap();
        assert_eq!(refused.message, "32 copies are under way on this server, which is the limit: end some first");
        first.pop();
        assert!(take("server s3").is_ok());
        drop(first);
        assert_eq!(limits.count(StreamKind::Archives), half);
        assert_eq!(limits.lock().len(), 1, "callers without streams are removed from the map");
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_waits_for_a_permit_until_the_timeout() {
        let limits = StreamLimits::default();
        let half = StreamKind::Uploads.limit() / 2;
        let mut taken: Vec<StreamPermit> = (0..half).map(|_| limits.try_acquire(StreamKind::Uploads, "root").unwrap()).collect();
        let waiting = {
            let limits = limits.clone();
            async move { limits.acquire(StreamKind::Uploads, "root").await }
        };
        let first = taken.pop();
        let given_back = async {
            tokio::time::sleep(ACQUIRE_TIMEOUT / 2).await;
            drop(first);
        };
        let (turn, ()) = tokio::join!(waiting, given_back);
        assert!(turn.is_ok());
        let refused = limits.acquire(StreamKind::Uploads, "root").await.err().unwrap();
        assert_eq!(refused.message, "32 uploads are under way for root on this server, which is the limit: end some first");
    }
}
