//! The wait for a database's replica to become synchronous, which follows a deployment or a change of the instance.

use super::{Databases, readiness::InstanceRef};
use api::{ClusterState, Name, Span, resource::Db};
use tokio::time::timeout;

/// How long a change waits for a running replica to become synchronous. It then ends with a warning.
pub(crate) const SYNCHRONOUS_GRACE: Span = Span::seconds(30);

/// Returns a warning if the instance runs with automatic fail-over, and its replica could not take over yet.
pub(crate) fn standby_warning(state: &ClusterState, name: &Name) -> Option<String> {
    let is_unprotected = |db: &Db| db.lacks_standby() && db.replica.is_some() && !db.stopped;
    super::find_db(state, name)
        .is_ok_and(is_unprotected)
        .then(|| format!("the replica of db {name} is not synchronous yet, so it cannot take over; see: roost db show {name}"))
}

impl Databases {
    /// Waits until the instance's replica could take over, for at most [`SYNCHRONOUS_GRACE`]. Returns the warning if it cannot.
    pub(super) async fn wait_for_standby(&self, InstanceRef { name, .. }: &InstanceRef) -> Option<String> {
        let synchronous = self.cluster.wait_for(|cached| standby_warning(&cached.state, name).is_none().then_some(()));
        let _ = timeout(SYNCHRONOUS_GRACE.duration(), synchronous).await;
        standby_warning(&self.cluster.state(), name)
    }
}
