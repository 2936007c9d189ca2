//! Brings the members of the store in line with the requested managers and witnesses.

use base::supervise::Scope;
use cluster::{CachedState, Cluster};
use plan::managers::Step;
use service::infrastructure::managers::Managers;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How often the members are examined while nothing is to be done.
const PERIOD: Duration = Duration::from_secs(3);
/// The pause after a step that has failed or waits.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after a step that was taken.
const STEP_INTERVAL: Duration = Duration::from_millis(20);

/// Starts the loop. A pass calls every member, so only a change of the membership wakes it early.
pub fn start(scope: &Scope, cluster: &Cluster, managers: &Managers) {
    let (cluster, managers) = (cluster.clone(), managers.clone());
    scope.job(managers.clone().keep_histories());
    scope.component("managers", async move {
        let mut logged = None;
        loop {
            let before = cluster.state().membership;
            let outcome = managers.advance().await;
            if logged.replace(outcome.clone()).as_ref() != Some(&outcome) {
                match &outcome {
                    Ok(None) => {}
                    Ok(Some(step)) => tracing::info!(%step, "the members of the store change"),
                    Err(error) => tracing::warn!(%error, "the members of the store cannot be changed yet"),
                }
            }
            let changed = cluster.wait_for(|cached: &CachedState| (cached.state.membership != before).then_some(()));
            match outcome {
                Ok(None) if before.members.is_empty() => changed.await,
                Ok(None | Some(Step::Defragment(_))) => timeout(PERIOD, changed).await.unwrap_or_default(),
                Ok(Some(Step::WaitFor(_))) | Err(_) => sleep(RETRY_INTERVAL).await,
                Ok(Some(_)) => sleep(STEP_INTERVAL).await,
            }
        }
    });
}
