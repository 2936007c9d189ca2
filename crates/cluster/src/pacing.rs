//! Keeps the manager responsive while its loops work through large changes.

use api::ClusterState;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// The number of instances from which a computation may take long enough to delay heartbeats.
const MANY_INSTANCES: usize = 5_000;
/// Computations shorter than this are not followed by a pause.
const SHORT: Duration = Duration::from_millis(20);
/// The longest pause after a computation.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Runs a computation on the cluster state, and returns its result and its duration. In a large cluster, the other tasks of this
/// thread are first handed to another one.
pub fn compute<T>(state: &ClusterState, work: impl FnOnce() -> T) -> (T, Duration) {
    let begun = base::env::instant();
    let may_hand_over = || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    let result =
        if state.last_index.count() >= MANY_INSTANCES && may_hand_over() { tokio::task::block_in_place(work) } else { work() };
    (result, base::env::instant().saturating_duration_since(begun))
}

/// Pauses for twice as long as a computation took. The loop then takes many changes at once, and leaves processor time to the
/// agents' connections.
pub async fn pause_after(took: Duration) {
    if took >= SHORT {
        tokio::time::sleep((took * 2).min(MAX_PAUSE)).await;
    }
}
