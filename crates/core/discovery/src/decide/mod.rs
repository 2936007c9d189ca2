//! Turns a discovery command into a list of changes and a result, or rejects it with an error. Nothing here modifies the state.

mod catalog;
mod checks;
mod kv;
mod sessions;

use crate::{
    command::{Answer, Command},
    entry::{Change, Entry, Origin, Session, Status},
    state::State,
};
use model::{Error, Result};
use std::collections::BTreeMap;

/// The maximum length of a name in bytes, so that its key fits into the store.
const NAME_MAX: usize = 400;
/// The maximum number of user events that are retained.
const EVENTS_MAX: usize = 256;

/// The changes that a command causes, and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The changes, to be applied in this order under one index. The list is empty if the command has no effect.
    pub changes: Vec<Change>,
    /// The result to return to the client.
    pub answer: Answer,
}

impl Decision {
    fn done(changes: Vec<Change>) -> Self {
        Self { changes, answer: Answer::Done }
    }
}

impl State {
    /// Computes the changes and the result of a command, without applying them. `now` is the cluster's time in milliseconds.
    pub fn decide(&self, command: &Command, now: u64) -> Result<Decision> {
        let decision = match command {
            Command::Register(wish) => self.register(wish, now).map(|changes| Decision::done(self.touch_checks(changes))),
            Command::Deregister(wish) => self.deregister(wish).map(Decision::done),
            Command::Report(report) => self.report(report, now).map(Decision::done),
            Command::Key(wish) => self.decide_key(wish, now),
            Command::Transaction(wishes) => self.transaction(wishes, now),
            Command::CreateSession(session) => self.create_session(session, now).map(Decision::done),
            Command::DestroySession(id) => Ok(Decision::done(self.end_session(id, now))),
            Command::RenewSession(id) => self.renew_session(id, now).map(Decision::done),
            Command::Fire(fired) => self.fire(fired).map(Decision::done),
        }?;
        Ok(Decision { changes: self.with_session_invalidation(decision.changes, now), answer: decision.answer })
    }

    /// Returns the changes for all deadlines that have passed at `now`: TTL checks without a report, checks that stayed critical
    /// too long, sessions that were not renewed, and lock delays that have ended.
    pub fn expire_deadlines(&self, now: u64) -> Vec<Change> {
        let due = self.deadlines.iter().filter(|(_, at)| at.value <= now);
        let changes = due.flat_map(|(name, _)| {
            let mut changes = vec![Change::delete(format!("deadline/{name}"))];
            match name.split_once('/') {
                Some(("ttl", check)) => changes.extend(self.expire_ttl(check, now)),
                Some(("withdraw", check)) => changes.extend(self.deregister_critical_service(check)),
                Some(("session", id)) => changes.extend(self.end_session(id, now)),
                _ => {}
            }
            changes
        });
        self.with_session_invalidation(changes.collect(), now)
    }

    /// Returns the changes that restart the full TTL of every check and session. This is for use after an outage during which
    /// clients could not report or renew.
    pub fn extend_deadlines(&self, now: u64) -> Vec<Change> {
        let whole = |name: &str| match name.split_once('/')? {
            ("ttl", check) => self.checks.get(check).map(|check| check.ttl),
            ("session", id) => self.sessions.get(id).map(|session| session.lifetime()),
            _ => None,
        };
        let late = self.deadlines.iter().filter_map(|(name, at)| {
            let fresh = now + whole(name)?;
            (fresh != at.value).then(|| Change::put(format!("deadline/{name}"), Entry::Deadline(fresh)))
        });
        late.collect()
    }

    /// Returns the changes that replace all entries derived from the cluster's servers and containers with `entries`.
    pub fn derive(&self, entries: Vec<Entry>, now: u64) -> Vec<Change> {
        self.replace_derived(self.derived().collect(), entries, now)
    }

    /// Like [`Self::derive`], but deletes only derived entries whose keys are in `replaced`.
    pub fn replace_derived(&self, replaced: Vec<String>, entries: Vec<Entry>, now: u64) -> Vec<Change> {
        let wanted: BTreeMap<String, Entry> =
            entries.into_iter().filter_map(|entry| Some((entry.key()?, mark_derived(entry)))).collect();
        let gone = replaced.into_iter().filter(|key| self.is_derived(key) && !wanted.contains_key(key)).map(Change::delete);
        let mut changes: Vec<_> = gone.collect();
        let is_other = |key: &str, entry: &Entry| self.entry(key).and_then(|there| there.entry).as_ref() != Some(entry);
        let fresh = wanted.into_iter().filter(|(key, entry)| is_other(key, entry));
        // Put nodes before the services and checks that are on them.
        let (nodes, rest): (Vec<_>, Vec<_>) = fresh.partition(|(key, _)| key.starts_with("node/"));
        changes.extend(nodes.into_iter().chain(rest).map(|(key, entry)| Change::put(key, entry)));
        self.end_invalid_sessions(self.touch_checks(changes), now, |_| true)
    }

    /// Adds the changes that destroy each session whose node or check is removed or made critical by `changes`.
    ///
    /// Nodes and checks that are derived from the cluster are not stored, so they are absent after a restart of the manager.
    /// Sessions that depend on them keep their locks until [`Self::derive`] has established whether they still exist.
    fn with_session_invalidation(&self, changes: Vec<Change>, now: u64) -> Vec<Change> {
        self.end_invalid_sessions(changes, now, |session| self.is_session_valid(session))
    }

    /// Adds the changes that destroy each session which matches `is_candidate` and which, once `changes` are applied, has no node
    /// or has a critical check.
    fn end_invalid_sessions(&self, mut changes: Vec<Change>, now: u64, is_candidate: impl Fn(&Session) -> bool) -> Vec<Change> {
        let concerns = |change: &Change| change.key.starts_with("node/") || change.key.starts_with("check/");
        if self.sessions.is_empty() || !changes.iter().any(concerns) {
            return changes;
        }
        let mut next = self.clone();
        next.apply(self.index() + 1, &changes);
        let ended = next.sessions.iter().filter(|(_, session)| !next.is_session_valid(session) && is_candidate(session));
        changes.extend(ended.flat_map(|(id, _)| next.end_session(id, now)));
        changes
    }

    fn fire(&self, fired: &crate::entry::UserEvent) -> Result<Vec<Change>> {
        validate_name("event", &fired.name)?;
        let key = |index: u64| format!("event/{index:016}");
        let old = self.events.keys().take((self.events.len() + 1).saturating_sub(EVENTS_MAX));
        let gone = old.map(|name| Change::delete(format!("event/{name}")));
        Ok(gone.chain([Change::put(key(self.index() + 1), Entry::Fired(fired.clone()))]).collect())
    }
}

/// Marks a node, service or check as derived from the cluster rather than registered by a client.
fn mark_derived(mut entry: Entry) -> Entry {
    match &mut entry {
        Entry::Node(node) => node.origin = Origin::Cluster,
        Entry::Service(service) => service.origin = Origin::Cluster,
        Entry::Check(check) => check.origin = Origin::Cluster,
        _ => {}
    }
    entry
}

/// Returns the change that stores the entry, or `None` if the state already has an equal one.
fn put_if_changed(state: &State, entry: Entry) -> Option<Change> {
    let key = entry.key()?;
    let same = state.entry(&key).and_then(|there| there.entry).as_ref() == Some(&entry);
    (!same).then(|| Change::put(key, entry))
}

fn validate_name(what: &str, name: &str) -> Result<()> {
    let wrong = match name {
        "" => "is empty".to_owned(),
        name if name.len() > NAME_MAX => format!("has {} bytes, and at most {NAME_MAX} are possible", name.len()),
        name if name.contains(char::is_control) => "has control characters".to_owned(),
        _ => return Ok(()),
    };
    Err(Error::usage(format!("the name of the {what} {wrong}")))
}

/// Validates a node name. It must not contain a slash, because it is the first segment of service and check keys.
fn validate_node_name(name: &str) -> Result<()> {
    validate_name("node", name)?;
    if name.contains('/') {
        return Err(Error::usage(format!("node {name:?} has a slash in its name, which is not allowed")));
    }
    Ok(())
}

const fn is_critical(status: Status) -> bool {
    matches!(status, Status::Critical)
}

#[cfg(test)]
mod tests;
