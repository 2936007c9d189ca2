//! What a step can do with its own operation.

use crate::{follow::Operations, stored};
use admit::Actor;
use api::{
    Error, Result,
    cluster::audit::{AuditRecord, OpenRequest},
    operation::{OperationProgress, OperationState},
};
use cluster::{CachedState, Transaction, operation_record::StoredOperation};
use serde::{Serialize, de::DeserializeOwned};
use std::{marker::PhantomData, sync::Arc};

/// A step's handle on its operation, whose data has the type `D`.
pub struct Context<D> {
    operations: Operations,
    /// The operation as it was when the step started.
    started: Arc<StoredOperation>,
    data: PhantomData<fn() -> D>,
}

/// Restores what is stored with the operation, but not with its actor: the request, and who opened a console session.
fn with_origin(mut operation: Arc<StoredOperation>) -> Arc<StoredOperation> {
    let StoredOperation { actor, view, request, .. } = Arc::make_mut(&mut operation);
    if actor.to_string() != view.actor {
        actor.opened_by = Some(Arc::from(view.actor.as_str()));
    }
    let record = request.clone().map(|record| AuditRecord { operation: Some(view.id.clone()), ..record });
    actor.request = record.map(|record| Arc::new(OpenRequest::new(record)));
    operation
}

impl<D> Clone for Context<D> {
    fn clone(&self) -> Self {
        Self { operations: self.operations.clone(), started: Arc::clone(&self.started), data: PhantomData }
    }
}

impl<D: Serialize + DeserializeOwned> Context<D> {
    pub(crate) fn new(operations: Operations, started: Arc<StoredOperation>) -> Self {
        Self { operations, started: with_origin(started), data: PhantomData }
    }

    pub fn id(&self) -> &str {
        &self.started.view.id
    }

    /// Returns the actor that started the operation.
    pub fn actor(&self) -> &Actor {
        &self.started.actor
    }

    /// Whether an earlier manager started this step, so that whatever that manager held in memory is gone.
    pub fn is_resumed(&self) -> bool {
        self.started.epoch != self.operations.cluster.leader().epoch()
    }

    /// Returns the error for which the operation is being undone, or `None` while it runs.
    pub fn error(&self) -> Option<&Error> {
        self.started.view.error.as_ref()
    }

    /// Whether the operation is being undone because a user cancelled it.
    pub fn is_cancelled(&self) -> bool {
        self.started.cancelled
    }

    /// Returns the operation's data as it is stored now.
    pub fn data(&self) -> Result<D> {
        stored::from_value(&stored::find(&self.operations.cluster.cached(), self.id())?.data)
    }

    /// Decrypts the operation's secret input, if it has any.
    pub fn secret<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        let cluster = &self.operations.cluster;
        let Some(sealed) = stored::find(&cluster.cached(), self.id())?.secret else { return Ok(None) };
        let text = cluster.keys().open(&sealed)?;
        serde_json::from_slice(&text).map(Some).map_err(|_| Error::failed("the operation's secret input cannot be read"))
    }

    /// Shows the progress of the current step to clients.
    pub fn progress(&self, progress: OperationProgress) {
        self.operations.set_progress(self.id(), Some(progress));
    }

    /// Runs a transaction for the operation's actor. Changes to the data are committed with it, so a step that runs again can tell
    /// whether it has committed before. Fails without running `stage` if the operation has been cancelled since the step started.
    pub async fn transact<T: Send>(&self, mut stage: impl FnMut(&mut Transaction, &mut D) -> Result<T> + Send) -> Result<T> {
        self.transact_record(|txn, operation| {
            let mut data = stored::from_value(&operation.data)?;
            let value = stage(txn, &mut data)?;
            operation.data = stored::to_value(&data)?;
            Ok(value)
        })
        .await
    }

    /// Changes the operation's data alone.
    pub async fn update(&self, mut change: impl FnMut(&mut D) + Send) -> Result<()> {
        self.transact(|_, data| {
            change(data);
            Ok(())
        })
        .await
    }

    /// Changes the error for which the operation is being undone, for example to say what the undo has left in place.
    pub async fn amend_error(&self, mut change: impl FnMut(&mut Error) + Send) -> Result<()> {
        self.transact_record(|_, operation| {
            operation.view.error.iter_mut().for_each(&mut change);
            Ok(())
        })
        .await
    }

    async fn transact_record<T: Send>(
        &self,
        mut stage: impl FnMut(&mut Transaction, &mut StoredOperation) -> Result<T> + Send,
    ) -> Result<T> {
        let committed = self.operations.cluster.transact_with(self.actor(), false, |txn| {
            let before = self.current(&txn.cached()).ok_or_else(|| Error::conflict("the operation was cancelled"))?;
            let mut after = before.clone();
            let value = stage(txn, &mut after)?;
            if after != before {
                txn.put(&after)?;
            }
            Ok(value)
        });
        Ok(committed.await?.0)
    }

    /// Returns the stored operation if it is still at this step, and still runs or undoes it.
    pub(crate) fn current(&self, cached: &CachedState) -> Option<StoredOperation> {
        cached.operations.get(self.id()).filter(|now| self.is_at(now)).map(|now| StoredOperation::clone(now))
    }

    pub(crate) fn is_at(&self, now: &StoredOperation) -> bool {
        (now.view.state, now.cursor) == (self.started.view.state, self.started.cursor)
    }

    pub(crate) fn is_undoing(&self) -> bool {
        self.started.view.state == OperationState::Undoing
    }
}
