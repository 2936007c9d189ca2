//! A stack's record and the content of its revisions.
//!
//! The content includes the values of secrets, so it is stored encrypted. It is not cached, because only an undo and a comparison
//! read it.

use super::Stacks;
use api::{
    Bytes, Error, Name, Result,
    cluster::store_key,
    object::{ObjectKind, ObjectRef},
    stack::{MAX_REVISIONS, RevisionState, Stack, StackObject, StackRevision},
};
use cluster::{CachedState, Transaction};

/// An encrypted value that is stored with a stack.
#[derive(Clone, Copy)]
pub(crate) enum Content {
    /// The objects of a revision.
    Revision(u32),
    /// The files of a revision.
    Source(u32),
    /// The settings of an application that has not been deployed yet.
    FirstDeployment,
    /// The objects as they were before the change in progress, including changes that were made by hand.
    BeforeChange,
    /// The databases, backups and volumes with copies as the files last declared them.
    Declarations,
}

impl Content {
    const fn of_revision(number: u32) -> [Self; 2] {
        [Self::Revision(number), Self::Source(number)]
    }

    pub fn key(self, stack: &Name) -> String {
        match self {
            Self::Revision(number) => format!("{}{stack}/{number}", store_key::STACK_REVISIONS),
            Self::Source(number) => format!("{}{stack}/{number}-source", store_key::STACK_REVISIONS),
            Self::FirstDeployment => format!("{}{stack}/first", store_key::STACK_REVISIONS),
            Self::BeforeChange => format!("{}{stack}/before", store_key::STACK_REVISIONS),
            Self::Declarations => format!("{}{stack}/declared", store_key::STACK_REVISIONS),
        }
    }
}

pub(super) fn stack_ref(name: &Name) -> ObjectRef {
    ObjectRef::new(ObjectKind::Stack, name)
}

pub(super) fn find(cached: &CachedState, name: &Name) -> Result<Stack> {
    let missing = || {
        let error = Error::not_found(format!("no stack {name}")).hint("see: roost stack list");
        error.suggest(name.local(), name.project().entries(&cached.stacks).map(|(other, _)| other.local()))
    };
    cached.stacks.get(name).map(|stack| Stack::clone(stack)).ok_or_else(missing)
}

/// Returns the kept revision with this number.
pub(super) fn find_revision(stack: &Stack, number: u32) -> Result<&StackRevision> {
    let missing = || Error::not_found(format!("stack {} has no revision {number}", stack.name));
    stack.find_revision(number).ok_or_else(|| missing().hint(format!("see: roost stack history {}", stack.name)))
}

/// Returns the revision that an undo restores by default.
pub(super) fn previous_revision(stack: &Stack) -> Result<u32> {
    let found = stack.history.iter().rfind(|one| one.number < stack.revision && one.state == RevisionState::Applied);
    let missing = || Error::not_found(format!("stack {} has no earlier revision to go back to", stack.name));
    found.map(|one| one.number).ok_or_else(|| missing().hint(format!("to remove it: roost stack delete {}", stack.name)))
}

/// Stages a change to a stack's record.
pub(super) fn edit(txn: &mut Transaction, name: &Name, change: impl FnOnce(&mut Stack)) -> Result<()> {
    let mut stack = find(&txn.cached(), name)?;
    change(&mut stack);
    txn.put(&stack)
}

pub(super) fn set_state(stack: &mut Stack, number: u32, state: RevisionState) {
    stack.history.iter_mut().filter(|one| one.number == number).for_each(|one| one.state = state);
}

/// Returns a revision that is applied now. [`Stacks::stage_revision`] gives it its number.
pub(super) fn new_revision(txn: &Transaction, state: RevisionState, summary: String) -> StackRevision {
    StackRevision {
        number: 0,
        applied: txn.now(),
        actor: txn.actor().to_string(),
        state,
        summary,
        restores: None,
        build: None,
        commit_subject: None,
        error: None,
    }
}

/// Removes the oldest revisions beyond the limit, and returns their numbers. `current` stays, because a rollback may return to it.
fn trim(stack: &mut Stack, current: u32) -> Vec<u32> {
    let excess = stack.history.len().saturating_sub(MAX_REVISIONS);
    let dropped: Vec<u32> = stack.history.iter().map(|one| one.number).filter(|number| *number != current).take(excess).collect();
    stack.history.retain(|one| !dropped.contains(&one.number));
    dropped
}

/// Stages the deletion of a stack's record and content, except for its declarations.
pub(super) fn stage_delete(txn: &mut Transaction, name: &Name) -> Result<()> {
    let stack = find(&txn.cached(), name)?;
    let revisions = stack.history.iter().flat_map(|one| Content::of_revision(one.number));
    revisions.chain([Content::BeforeChange, Content::FirstDeployment]).try_for_each(|content| txn.delete(content.key(name)))?;
    txn.remove(&stack)
}

impl Stacks {
    /// Stages a revision as the stack's current one, and returns its number.
    pub(super) fn stage_revision(
        &self,
        txn: &mut Transaction,
        name: &Name,
        revision: StackRevision,
        objects: &[StackObject],
    ) -> Result<u32> {
        let mut stack = find(&txn.cached(), name)?;
        let (number, previous) = (stack.history.last().map_or(0, |last| last.number) + 1, stack.revision);
        stack.history.push(StackRevision { number, ..revision });
        (stack.revision, stack.confirm_by) = (number, None);
        trim(&mut stack, previous).into_iter().flat_map(Content::of_revision).try_for_each(|old| txn.delete(old.key(name)))?;
        self.stage_content(txn, name, Content::Revision(number), objects)?;
        txn.put(&stack).map(|()| number)
    }

    pub(super) fn stage_content(
        &self,
        txn: &mut Transaction,
        name: &Name,
        content: Content,
        objects: &[StackObject],
    ) -> Result<()> {
        let value = cluster::codec::encode(&self.operations.seal(&objects)?)?;
        if value.len() > cluster::MAX_VALUE {
            let (size, limit) = (Bytes(value.len() as u64), Bytes(cluster::MAX_VALUE as u64));
            return Err(Error::usage(format!(
                "a revision of stack {name} would take {size} in the store, and the limit is {limit}"
            ))
            .hint("put large files into an image or a volume"));
        }
        txn.put_encoded(content.key(name), value)
    }

    /// Reads and decrypts a stored list of a stack's objects. Revision 0 has none.
    pub(super) async fn read_content(&self, name: &Name, content: Content) -> Result<Vec<StackObject>> {
        if matches!(content, Content::Revision(0)) {
            return Ok(Vec::new());
        }
        let unreadable = || Error::failed(format!("the stored objects of stack {name} cannot be read"));
        serde_json::from_slice(&self.decrypt(name, content).await?.ok_or_else(unreadable)?).map_err(|_| unreadable())
    }

    /// Returns the JSON text of a stored value, or `None` if there is none.
    pub(crate) async fn decrypt(&self, name: &Name, content: Content) -> Result<Option<Vec<u8>>> {
        let Some(entry) = self.cluster.get(&content.key(name)).await? else { return Ok(None) };
        let unreadable = |_| Error::failed(format!("the stored content of stack {name} cannot be read"));
        let sealed: String = serde_json::from_slice(&entry.value).map_err(unreadable)?;
        self.cluster.keys().open(&sealed).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Timestamp;

    fn stack(revision: u32, states: &[RevisionState]) -> Stack {
        let one = |(number, state): (u32, &RevisionState)| {
            let (actor, summary) = Default::default();
            StackRevision {
                number,
                applied: Timestamp(0),
                actor,
                state: *state,
                summary,
                restores: None,
                build: None,
                commit_subject: None,
                error: None,
            }
        };
        Stack { revision, history: (1..).zip(states).map(one).collect(), ..Stack::new("shop".parse().unwrap()) }
    }

    #[test]
    fn an_undo_skips_failed_revisions() {
        use RevisionState::{Applied, RolledBack};
        assert_eq!(previous_revision(&stack(3, &[Applied, RolledBack, Applied, RolledBack])).unwrap(), 1);
        assert_eq!(previous_revision(&stack(2, &[RolledBack, Applied])).unwrap_err().kind, api::Kind::NotFound);
    }

    #[test]
    fn the_current_revision_outlasts_any_number_of_failed_ones() {
        let mut stack = stack(1, &[RevisionState::RolledBack; MAX_REVISIONS + 2]);
        assert_eq!(trim(&mut stack, 1), [2, 3]);
        assert_eq!((stack.history.len(), stack.history[0].number), (MAX_REVISIONS, 1));
    }
}
