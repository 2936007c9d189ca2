//! Tells a manager that is slow from one that is gone. A new session would cost a slow one a full assignment and a full report.

use model::{Kind, Result};
use std::time::Duration;

/// A request that fails after more than this time has run into a timeout, which may be due to load on either side.
pub const SLOW_FAILURE: Duration = Duration::from_secs(2);
/// How often a request is repeated after its connection was refused or broken.
const RETRIES: usize = 2;

/// Sends a request of an open session, and repeats it for as long as it times out. The stream of assignments ends the session if
/// the manager is gone.
pub async fn repeat<T, F: Future<Output = Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    let mut retries = 0..RETRIES;
    loop {
        let begun = base::env::timer();
        match request().await {
            // The manager answers with a usage error when it has waited too long for a body.
            Err(error) if begun.elapsed() > SLOW_FAILURE && matches!(error.kind, Kind::Unreachable | Kind::Usage) => {
                tracing::warn!(%error, "the manager is slow, and a request is sent again");
            }
            Err(error) if error.kind == Kind::Unreachable && retries.next().is_some() => {
                tracing::debug!(%error, "a request is sent again");
            }
            answer => return answer,
        }
    }
}
