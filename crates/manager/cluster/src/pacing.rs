//! Keeps the manager responsive while its loops work through large changes.

use api::ClusterState;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// The number of instances, or of servers, from which a cluster counts as large.
const MANY_INSTANCES: usize = 5_000;
const MANY_SERVERS: usize = 500;
/// Computations shorter than this are not followed by a pause.
const SHORT: Duration = Duration::from_millis(10);
/// A pause lasts this many times as long as the computation, up to [`MAX_PAUSE`].
const PAUSE_FACTOR: u32 = 6;
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// What a computation has cost.
pub struct Cost {
    pub took: Duration,
    is_large: bool,
}

/// Whether the cluster is so large that loops have to limit their share of the processors.
pub fn is_large(state: &ClusterState) -> bool {
    state.last_index.count() >= MANY_INSTANCES || state.servers.len() >= MANY_SERVERS
}

/// Runs a computation on the cluster state. In a large cluster, the other tasks of this thread are first handed to another one.
pub fn compute<T>(state: &ClusterState, work: impl FnOnce() -> T) -> (T, Cost) {
    let begun = base::env::instant();
    let is_large = is_large(state);
    let may_hand_over = || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    let result = if is_large && may_hand_over() { tokio::task::block_in_place(work) } else { work() };
    (result, Cost { took: base::env::instant().saturating_duration_since(begun), is_large })
}

impl Cost {
    /// Pauses after a long computation in a large cluster. The loop then takes many changes at once, and leaves processor time to
    /// the agents' connections.
    pub async fn pause(self) {
        if self.is_large && self.took >= SHORT {
            tokio::time::sleep((self.took * PAUSE_FACTOR).min(MAX_PAUSE)).await;
        }
    }
}
