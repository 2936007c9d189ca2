//! Tells members that are merely slow from members that are gone. The kernel accepts connections for a process that gets no
//! processor, and refuses them once the process has ended.

use base::{env::instant, sync::IgnorePoison as _};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::Mutex,
    time::{Duration, Instant},
};
use tokio::{
    net::{TcpStream, UnixStream},
    time::timeout,
};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// How long the result of a probe is used.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The sockets of the members, and the last result of probing them.
pub(super) struct Presence {
    socket: PathBuf,
    voters: Mutex<Vec<SocketAddr>>,
    probed: tokio::sync::Mutex<Option<(bool, Instant)>>,
}

impl Presence {
    /// `socket` is that of this server's member.
    pub(super) fn new(socket: PathBuf) -> Self {
        Self { socket, voters: Mutex::default(), probed: tokio::sync::Mutex::default() }
    }

    pub(super) fn set_voters(&self, voters: Vec<SocketAddr>) {
        *self.voters.lock().ignore_poison() = voters;
    }

    /// Whether this server's member and a majority of the voters accept connections. It is false until the voters are known.
    pub(super) async fn majority_runs(&self) -> bool {
        let mut probed = self.probed.lock().await;
        if let Some((runs, _)) = probed.filter(|(_, at)| instant() < *at + MAX_AGE) {
            return runs;
        }
        let runs = self.probe().await;
        *probed = Some((runs, instant()));
        runs
    }

    async fn probe(&self) -> bool {
        let voters = self.voters.lock().ignore_poison().clone();
        if voters.is_empty() || UnixStream::connect(&self.socket).await.is_err() {
            return false;
        }
        let mut missing = voters.len() / 2 + 1;
        let mut attempts: FuturesUnordered<_> =
            voters.into_iter().map(|address| timeout(CONNECT_TIMEOUT, TcpStream::connect(address))).collect();
        while missing > 0
            && let Some(attempt) = attempts.next().await
        {
            missing -= usize::from(matches!(attempt, Ok(Ok(_))));
        }
        missing == 0
    }
}
