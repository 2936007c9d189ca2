//! What a command comes to: changes and an answer, or a sentence that says why not. Nothing is changed here.

mod catalog;
mod checks;
mod kv;
mod sessions;

use crate::{
    command::{Answer, Command},
    entry::{Change, Entry, Origin, Session, Status},
    state::State,
};
use api::{Error, Result};
use std::collections::BTreeMap;

/// Most bytes in the name of anything, so that its key fits into the store.
const NAME_MAX: usize = 400;
/// Events that are remembered.
const EVENTS_MAX: usize = 256;

/// What a command comes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// To be applied in this order, all with one index. None: all is so already, or was not to be.
    pub changes: Vec<Change>,
    /// For who asked.
    pub answer: Answer,
}

impl Decision {
    fn done(changes: Vec<Change>) -> Self {
        Self { changes, answer: Answer::Done }
    }
}

impl State {
    /// Decides a command on this state. `now` is the cluster's time in milliseconds.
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

    /// What happens by itself at this time: reports that did not come, sessions that nobody renewed, locks that may be taken again.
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

    /// After a time in which nobody could report or renew, all are given their whole time again.
    pub fn extend_deadlines(&self, now: u64) -> Vec<Change> {
        let whole = |name: &str| match name.split_once('/')? {
            ("ttl", check) => self.checks.get(check).map(|check| check.ttl),
            ("session", id) => self.sessions.get(id).map(|session| session.lifetime()),
            _ => None,
        };
        let late = self.deadlines.iter().filter_map(|(name, at)| {
            let fresh = now + whole(name)?;
            (fresh > at.value).then(|| Change::put(format!("deadline/{name}"), Entry::Deadline(fresh)))
        });
        late.collect()
    }

    /// What has to change so that the cluster's own entries are these and no others.
    pub fn derive(&self, entries: Vec<Entry>, now: u64) -> Vec<Change> {
        let wanted: BTreeMap<String, Entry> =
            entries.into_iter().filter_map(|entry| Some((entry.key()?, mark_derived(entry)))).collect();
        let gone = self.derived().filter(|key| !wanted.contains_key(key)).map(Change::delete);
        let mut changes: Vec<_> = gone.collect();
        let is_other = |key: &str, entry: &Entry| self.entry(key).and_then(|there| there.entry).as_ref() != Some(entry);
        let fresh = wanted.into_iter().filter(|(key, entry)| is_other(key, entry));
        // Nodes before what is on them.
        let (nodes, rest): (Vec<_>, Vec<_>) = fresh.partition(|(key, _)| key.starts_with("node/"));
        changes.extend(nodes.into_iter().chain(rest).map(|(key, entry)| Change::put(key, entry)));
        self.end_invalid_sessions(self.touch_checks(changes), now, |_| true)
    }

    /// Adds the end of the sessions whose node or check these changes remove or make critical.
    ///
    /// Derived nodes and checks are not stored, so they are absent after a restart of the manager. Sessions that depend on them
    /// keep their locks until [`Self::derive`] has said whether they still exist.
    fn with_session_invalidation(&self, changes: Vec<Change>, now: u64) -> Vec<Change> {
        self.end_invalid_sessions(changes, now, |session| self.is_session_valid(session))
    }

    /// Adds the end of each candidate session that has no node or a critical check after these changes.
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

/// As an entry of the cluster's own.
fn mark_derived(mut entry: Entry) -> Entry {
    match &mut entry {
        Entry::Node(node) => node.origin = Origin::Cluster,
        Entry::Service(service) => service.origin = Origin::Cluster,
        Entry::Check(check) => check.origin = Origin::Cluster,
        _ => {}
    }
    entry
}

/// A change, unless all is so already.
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

/// The name of a node is the beginning of keys.
fn validate_node_name(name: &str) -> Result<()> {
    validate_name("node", name)?;
    if name.contains('/') {
        return Err(Error::usage(format!("node {name:?} has a slash in its name, which cannot be")));
    }
    Ok(())
}

const fn is_critical(status: Status) -> bool {
    matches!(status, Status::Critical)
}

#[cfg(test)]
mod tests;
