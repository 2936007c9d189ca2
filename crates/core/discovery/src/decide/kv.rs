//! Operations on the key-value store: writes, compare-and-set, locks and deletes, alone or in a transaction.

use super::{Decision, validate_name};
use crate::{
    command::{Answer, KeyCommand, KeyResult, TransactionError, Verb},
    entry::{Change, Entry, Pair},
    state::{Row, State},
};
use model::{Error, Result};
use std::sync::Arc;

/// The maximum length of a base64-encoded value. It allows 512 KiB of content, as in Consul.
const VALUE_MAX: usize = 512 * 1024 * 4 / 3 + 4;
/// The maximum number of operations in a transaction, as in Consul.
const MAX_TRANSACTION_OPS: usize = 128;

/// The effect of one key-value operation.
struct OpResult {
    changes: Vec<Change>,
    /// The reason why the operation failed, if its condition was not met.
    refused: Option<String>,
    /// The keys that the operation read or wrote.
    keys: Vec<String>,
}

impl OpResult {
    const fn refused(why: String) -> Self {
        Self { changes: Vec::new(), refused: Some(why), keys: Vec::new() }
    }

    const fn with_keys(keys: Vec<String>) -> Self {
        Self { changes: Vec::new(), refused: None, keys }
    }

    const fn with_changes(changes: Vec<Change>) -> Self {
        Self { changes, refused: None, keys: Vec::new() }
    }
}

impl State {
    pub(super) fn decide_key(&self, command: &KeyCommand, now: u64) -> Result<Decision> {
        let step = self.evaluate_op(command, now)?;
        Ok(Decision { changes: step.changes, answer: Answer::Written(step.refused.is_none()) })
    }

    /// Decides an atomic transaction. Each operation sees the effects of the earlier ones, and nothing changes if any of them
    /// fails.
    pub(super) fn transaction(&self, commands: &[KeyCommand], now: u64) -> Result<Decision> {
        if commands.len() > MAX_TRANSACTION_OPS {
            let count = commands.len();
            return Err(Error::usage(format!("a transaction has {count} parts, and at most {MAX_TRANSACTION_OPS} are possible")));
        }
        let (mut next, mut changes, mut found, mut errors) = (self.clone(), Vec::new(), Vec::new(), Vec::new());
        for (part, wish) in commands.iter().enumerate() {
            let step = next.evaluate_op(wish, now).unwrap_or_else(|error| OpResult::refused(error.message));
            errors.extend(step.refused.map(|why| TransactionError { part, why }));
            next.apply(self.index() + 1, &step.changes);
            found.extend(step.keys.iter().filter_map(|key| next.key_result(key)));
            changes.extend(step.changes);
        }
        Ok(match errors.is_empty() {
            true => Decision { changes, answer: Answer::Pairs(found) },
            false => Decision { changes: Vec::new(), answer: Answer::Errors(errors) },
        })
    }

    fn key_result(&self, key: &str) -> Option<KeyResult> {
        self.pairs.get(key).map(|row| KeyResult { key: key.to_owned(), pair: row.value.clone(), stamp: row.stamp })
    }

    fn evaluate_op(&self, command: &KeyCommand, now: u64) -> Result<OpResult> {
        let known = self.pairs.get(&command.key);
        let modified = known.map_or(0, |row| row.stamp.modified);
        let only_if = |holds: bool, why: &str| {
            let why = format!("key {:?} {why}", command.key);
            if holds { OpResult::with_keys(vec![command.key.clone()]) } else { OpResult::refused(why) }
        };
        Ok(match command.verb {
            Verb::Set => self.set(command)?,
            Verb::Cas if modified == command.index => self.set(command)?,
            Verb::Cas => OpResult::refused(format!("key {:?} has changed: it is at index {modified}", command.key)),
            Verb::Lock => self.lock(command, now)?,
            Verb::Unlock => self.unlock(command)?,
            Verb::Get => only_if(known.is_some(), "is not there"),
            Verb::GetOrEmpty => OpResult::with_keys(vec![command.key.clone()]),
            Verb::GetTree => OpResult::with_keys(self.pairs.with_prefix(&command.key).map(|(key, _)| key.clone()).collect()),
            Verb::CheckIndex => only_if(modified == command.index, &format!("is at index {modified}")),
            Verb::CheckSession => only_if(holder(known) == Some(&command.session), "is not held by this session"),
            Verb::CheckNotExists if known.is_some() => OpResult::refused(format!("key {:?} already exists", command.key)),
            Verb::CheckNotExists => OpResult::with_keys(Vec::new()),
            Verb::DeleteCas if known.is_some() && modified != command.index => {
                OpResult::refused(format!("key {:?} has changed: it is at index {modified}", command.key))
            }
            Verb::Delete | Verb::DeleteCas => {
                OpResult::with_changes(known.map(|_| Change::delete(format!("kv/{}", command.key))).into_iter().collect())
            }
            Verb::DeleteTree => OpResult::with_changes(
                self.pairs.with_prefix(&command.key).map(|(key, _)| Change::delete(format!("kv/{key}"))).collect(),
            ),
        })
    }

    fn set(&self, command: &KeyCommand) -> Result<OpResult> {
        let known = self.pairs.get(&command.key);
        let held = known.map(|row| (row.locks, row.session.clone())).unwrap_or_default();
        self.write(command, held.0, held.1)
    }

    /// Writes a key. Writing an identical entry produces no change, so that blocking queries are not woken.
    fn write(&self, command: &KeyCommand, locks: u64, session: Option<String>) -> Result<OpResult> {
        validate_name("key", &command.key)?;
        if command.value.len() > VALUE_MAX {
            return Err(Error::usage(format!("the value of key {:?} is longer than 512 KiB", command.key)));
        }
        let pair = Pair { value: command.value.clone(), flags: command.flags, locks, session };
        let same = self.pairs.get(&command.key).is_some_and(|row| row.value == pair);
        let changes = (!same).then(|| Change::put(format!("kv/{}", command.key), Entry::Pair(pair)));
        Ok(OpResult { changes: changes.into_iter().collect(), refused: None, keys: vec![command.key.clone()] })
    }

    fn lock(&self, command: &KeyCommand, now: u64) -> Result<OpResult> {
        if self.sessions.get(&command.session).is_none() {
            return Err(Error::failed(format!("invalid session {:?}", command.session)));
        }
        let known = self.pairs.get(&command.key);
        let locks = known.map_or(0, |row| row.locks);
        let session = Some(command.session.clone());
        match holder(known) {
            Some(holder) if *holder == command.session => self.write(command, locks, session),
            Some(_) => Ok(OpResult::refused(format!("key {:?} is held by another session", command.key))),
            None if self.deadlines.get(&format!("lock/{}", command.key)).is_some_and(|until| until.value > now) => {
                Ok(OpResult::refused(format!("key {:?} cannot be locked until its lock delay has passed", command.key)))
            }
            None => self.write(command, locks + 1, session),
        }
    }

    fn unlock(&self, command: &KeyCommand) -> Result<OpResult> {
        let known = self.pairs.get(&command.key);
        match holder(known) {
            Some(holder) if *holder == command.session => self.write(command, known.map_or(0, |row| row.locks), None),
            _ => Ok(OpResult::refused(format!("key {:?} is not held by this session", command.key))),
        }
    }
}

fn holder(known: Option<&Arc<Row<Pair>>>) -> Option<&String> {
    known.and_then(|row| row.session.as_ref())
}
