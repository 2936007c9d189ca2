//! Limits how fast a busy server begins TLS handshakes.
//!
//! If every connection began its handshake at once, a server that is behind would finish each after its client has given up. The
//! clients would try again, and none would ever succeed.

use std::{sync::Arc, time::Duration};
use tokio::{sync::Semaphore, task::yield_now, time::timeout};

/// How many handshakes may begin before the server's other tasks have run.
const BURST: usize = 4;
/// The longest wait for a turn. It leaves a client two seconds of its timeout.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// The new connections of one socket. Cheap to clone.
#[derive(Clone)]
pub(super) struct HandshakeQueue(Arc<Semaphore>);

impl HandshakeQueue {
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(BURST)))
    }

    /// Waits for a connection's turn, and returns `false` if it would come too late. A turn does not depend on the client, so a slow
    /// one delays no other.
    pub async fn admit(&self) -> bool {
        let Ok(_turn) = timeout(MAX_WAIT, self.0.acquire()).await else { return false };
        yield_now().await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;

    /// Returns how many of 100 simultaneous connections are admitted, if each round of the server's other work takes `round`.
    async fn admitted(queue: &HandshakeQueue, round: Duration) -> usize {
        let work = async {
            loop {
                tokio::time::advance(round).await;
            }
        };
        tokio::select! {
            all = join_all((0..100).map(|_| queue.admit())) => all.into_iter().filter(|is_admitted| *is_admitted).count(),
            never = work => never,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_is_behind_admits_some_connections_and_then_recovers() {
        let queue = HandshakeQueue::new();
        let busy = admitted(&queue, Duration::from_secs(1)).await;
        assert!((BURST..50).contains(&busy), "{busy}");
        assert_eq!(admitted(&queue, Duration::from_millis(1)).await, 100);
    }
}
