//! Stores and returns the files from which a stack's revisions were made.

use super::{
    Stacks,
    history::{self, Content},
};
use admit::{Actor, Verb};
use api::{
    Error, Name, Result,
    resource::Kind,
    stack::{SourceQuery, StackRequest, StackSource},
};
use cluster::Transaction;

/// The kinds with credentials that a deployer cannot reach through a container. A file or its variables may contain them.
const RESTRICTED_KINDS: [Kind; 5] = [Kind::Backup, Kind::Channel, Kind::Fleet, Kind::Vip, Kind::Webhook];

/// Refuses files that are too large to be kept.
pub(super) fn check(request: &StackRequest) -> Result<()> {
    if request.source.as_ref().is_none_or(StackSource::fits) {
        return Ok(());
    }
    let (files, size) = (StackSource::FILES_MAX, StackSource::BYTES_MAX >> 10);
    Err(Error::usage(format!("the source of a stack has at most {files} files, with {size} KiB together")))
}

impl Stacks {
    /// Returns the files of a revision. There are none if its request had none, or if they are only for administrators.
    pub async fn source(&self, actor: &Actor, name: &Name, query: SourceQuery) -> Result<StackSource> {
        actor.may(Verb::Secrets)?;
        let stack = history::find(&self.cluster.cached(), name)?;
        query.revision.iter().try_for_each(|number| history::find_revision(&stack, *number).map(drop))?;
        let revision = query.revision.unwrap_or(stack.revision);
        let Some(source) = self.read_source(name, revision).await? else { return Ok(StackSource::default()) };
        let objects = self.read_content(name, Content::Revision(revision)).await?;
        let is_restricted = objects.iter().any(|object| RESTRICTED_KINDS.iter().any(|kind| object.kind == (*kind).into()));
        Ok(if is_restricted && actor.may(Verb::Administer).is_err() { StackSource::default() } else { source })
    }

    pub(super) async fn read_source(&self, name: &Name, revision: u32) -> Result<Option<StackSource>> {
        let stored = self.decrypt(name, Content::Source(revision)).await?.map(|json| serde_json::from_slice(&json));
        stored.transpose().map_err(|_| Error::failed(format!("the stored files of stack {name} cannot be read")))
    }

    /// Stages the files of a request as those of a revision.
    pub(super) fn stage_source(&self, txn: &mut Transaction, name: &Name, revision: u32, request: &StackRequest) -> Result<()> {
        let Some(source) = &request.source else { return Ok(()) };
        txn.put_encoded(Content::Source(revision).key(name), cluster::codec::encode(&self.operations.seal(source)?)?)
    }

    /// Replaces the files of the current revision after a request that changes no object, such as the edit of a comment.
    pub(super) async fn update_source(&self, actor: &Actor, name: &Name, revision: u32, request: &StackRequest) -> Result<()> {
        if request.source.is_none() || self.read_source(name, revision).await.is_ok_and(|stored| stored == request.source) {
            return Ok(());
        }
        let stored = self.cluster.transact(actor, false, |txn| {
            history::find_revision(&history::find(&txn.cached(), name)?, revision)?;
            self.stage_source(txn, name, revision, request)
        });
        stored.await.map(drop)
    }
}
