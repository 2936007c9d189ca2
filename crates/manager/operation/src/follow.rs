//! Shows operations with their progress, and follows them until they end.

use api::{
    Error, Result,
    object::{ObjectKind, ObjectRef},
    operation::{OperationProgress, OperationResult, OperationView},
};
use cluster::{CachedState, Cluster, keyring, operation_record::StoredOperation};
use futures_util::{Stream, stream};
use imbl::OrdMap;
use serde::Serialize;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// The shortest time between two updates of a followed operation. Progress can change with every block of data.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(20);

/// The handle through which operations are shown and followed. Cheap to clone.
#[derive(Clone)]
pub struct Operations {
    pub(crate) cluster: Cluster,
    /// The progress of the steps that this manager is running, by operation id.
    progress: watch::Sender<OrdMap<String, OperationProgress>>,
}

impl Operations {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone(), progress: watch::Sender::default() }
    }

    /// Encrypts input for [`crate::Start::secret`].
    pub fn seal(&self, secret: &impl Serialize) -> Result<Arc<str>> {
        Ok(keyring::current_key(&self.cluster)?.seal(&cluster::codec::encode(secret)?).into())
    }

    /// Returns all retained operations, oldest first.
    pub fn list(&self) -> Vec<OperationView> {
        let cached = self.cluster.cached();
        let mut all: Vec<_> = cached.operations.values().map(|operation| self.view(&cached, operation)).collect();
        all.sort_by_key(|view| view.started);
        all
    }

    pub fn get(&self, id: &str) -> Result<OperationView> {
        let cached = self.cluster.cached();
        cached.operations.get(id).map(|operation| self.view(&cached, operation)).ok_or_else(|| no_operation(id))
    }

    /// Waits until an operation has ended, and returns it.
    pub async fn wait(&self, id: &str) -> Result<OperationView> {
        let ended = self.cluster.wait_for(|cached| match cached.operations.get(id) {
            Some(operation) => operation.view.state.is_finished().then(|| Ok(self.view(cached, operation))),
            None => Some(Err(no_operation(id))),
        });
        ended.await
    }

    /// Waits until an operation has ended, and returns its result or its error.
    pub async fn outcome(&self, id: &str) -> Result<OperationResult> {
        self.wait(id).await?.outcome().ok_or_else(|| no_operation(id))?
    }

    /// Streams an operation now and after each change, until it has ended. Quick changes are merged.
    pub fn follow(&self, id: &str) -> impl Stream<Item = OperationView> + Send + use<> {
        stream::unfold((self.clone(), id.to_owned(), None::<OperationView>), |(operations, id, last)| async move {
            match &last {
                Some(last) if last.state.is_finished() => return None,
                Some(_) => tokio::time::sleep(MIN_UPDATE_INTERVAL).await,
                None => {}
            }
            let next = operations.next_change(&id, last.as_ref()).await?;
            Some((next.clone(), (operations, id, Some(next))))
        })
    }

    async fn next_change(&self, id: &str, last: Option<&OperationView>) -> Option<OperationView> {
        let (mut stored, mut progress) = (self.cluster.subscribe(), self.progress.subscribe());
        loop {
            let now = self.get(id).ok()?;
            if last != Some(&now) {
                return Some(now);
            }
            tokio::select! {
                changed = stored.changed() => changed.ok()?,
                changed = progress.changed() => changed.ok()?,
            }
        }
    }

    fn view(&self, cached: &CachedState, operation: &StoredOperation) -> OperationView {
        let view = &operation.view;
        OperationView {
            progress: self.progress.borrow().get(&view.id).filter(|_| !view.state.is_finished()).cloned(),
            metadata: cached.state.metadata_of(&ObjectRef::new(ObjectKind::Operation, &view.id)),
            ..view.clone()
        }
    }

    pub(crate) fn set_progress(&self, id: &str, progress: Option<OperationProgress>) {
        self.progress.send_if_modified(|all| match progress {
            Some(progress) => all.insert(id.to_owned(), progress.clone()) != Some(progress),
            None => all.remove(id).is_some(),
        });
    }
}

fn no_operation(id: &str) -> Error {
    Error::not_found(format!("no operation {id}")).hint("see: roost operation list")
}
