//! Removes the locks that restic has left on a server which died. restic itself recognises another machine's lock as stale only
//! after 30 minutes.

use super::{BackupContext, session::Session};
use api::{
    Result,
    backup::{RepositoryLock, session::Task},
};
use plan::backup::maintenance::{LockHolder, lock_holder};
use std::{collections::BTreeSet, time::Duration};

/// The longest time that is spent on locks before the work itself starts.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Removes the locks of lost and deleted servers, and those of processes that have ended on other servers. A failure is ignored,
/// because the work that follows reports an unreachable or locked repository, and an agent of version 0.2.0 lacks these tasks.
pub async fn remove_dead(job: &BackupContext) {
    if let Ok(Err(error)) = tokio::time::timeout(TIMEOUT, Box::pin(try_remove_dead(job))).await {
        tracing::debug!(%error, "the locks of a backup's repository were not examined");
    }
}

async fn try_remove_dead(job: &BackupContext) -> Result<()> {
    let mut session = Session::open(job, &job.reader_server()).await?;
    let locks: Vec<RepositoryLock> = session.task(Task::Locks).await?;
    if locks.is_empty() {
        return Ok(());
    }
    let snapshots = session.list().await?;
    let state = job.cluster().state_with_liveness().await;
    let (mut dead, mut servers) = (Vec::new(), BTreeSet::new());
    for lock in locks {
        match lock_holder(&state, &lock.hostname, &snapshots) {
            LockHolder::Dead => dead.push(lock.id),
            LockHolder::Servers(found) => servers.extend(found),
        }
    }
    servers.remove(&session.server);
    for server in servers {
        Session::open(job, &server).await?.task::<()>(Task::Unlock(Some(Vec::new()))).await?;
    }
    session.task(Task::Unlock(Some(dead))).await
}

/// Removes all locks, including those of machines that still use the repository.
pub async fn remove_all(job: &BackupContext) -> Result<()> {
    Session::open(job, &job.reader_server()).await?.quick_task(Task::Unlock(None)).await
}
