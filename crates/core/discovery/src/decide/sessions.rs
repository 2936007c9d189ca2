//! Creates, renews and destroys sessions, and releases or deletes the keys that an ended session had locked.

use super::{is_critical, validate_name};
use crate::{
    entry::{Behavior, Change, Entry, Pair, Session},
    state::State,
};
use model::{Error, Result};

/// The id of Consul's node liveness check. A node without a check of this id counts as alive for as long as it is registered.
const SERF_HEALTH_CHECK: &str = "serfHealth";

impl State {
    pub(super) fn create_session(&self, session: &Session, now: u64) -> Result<Vec<Change>> {
        validate_name("session", &session.id)?;
        if self.nodes.get(&session.node).is_none() {
            return Err(Error::usage(format!("node {} is not known", session.node)));
        }
        if let Some(bad) = session.checks.iter().find(|check| !self.is_check_healthy(&session.node, check)) {
            return Err(Error::failed(format!("check {bad} on {} is not there, or is critical", session.node)));
        }
        let deadline = (session.ttl > 0).then(|| self.set_session_deadline(session, now));
        Ok([Change::set(Entry::Session(session.clone()))].into_iter().chain(deadline).collect())
    }

    fn set_session_deadline(&self, session: &Session, now: u64) -> Change {
        Change::put(format!("deadline/session/{}", session.id), Entry::Deadline(now.saturating_add(session.lifetime())))
    }

    pub(super) fn renew_session(&self, id: &str, now: u64) -> Result<Vec<Change>> {
        let session = self.sessions.get(id).ok_or_else(|| Error::not_found(format!("session id '{id}' not found")))?;
        Ok((session.ttl > 0).then(|| self.set_session_deadline(session, now)).into_iter().collect())
    }

    fn is_check_healthy(&self, node: &str, check: &str) -> bool {
        match self.checks.get(&format!("{node}/{check}")) {
            Some(check) => !is_critical(check.status),
            None => check == SERF_HEALTH_CHECK,
        }
    }

    /// Whether a session may continue: its node exists, and none of its checks is missing or critical.
    pub(super) fn is_session_valid(&self, session: &Session) -> bool {
        self.nodes.get(&session.node).is_some() && session.checks.iter().all(|check| self.is_check_healthy(&session.node, check))
    }

    /// Returns the changes that destroy a session. The keys that it held cannot be locked again during its lock delay, so that
    /// its client has time to notice the loss.
    pub(super) fn end_session(&self, id: &str, now: u64) -> Vec<Change> {
        let Some(session) = self.sessions.get(id) else { return Vec::new() };
        let mut changes = vec![Change::delete(format!("session/{id}"))];
        if session.ttl > 0 {
            changes.push(Change::delete(format!("deadline/session/{id}")));
        }
        for key in self.held_by(id) {
            changes.extend(self.release_key(key, session.behavior));
            if session.lock_delay > 0 {
                changes
                    .push(Change::put(format!("deadline/lock/{key}"), Entry::Deadline(now.saturating_add(session.lock_delay))));
            }
        }
        changes
    }

    fn release_key(&self, key: &str, behavior: Behavior) -> Option<Change> {
        let pair = self.pairs.get(key)?;
        Some(match behavior {
            Behavior::Delete => Change::delete(format!("kv/{key}")),
            Behavior::Release => Change::put(format!("kv/{key}"), Entry::Pair(Pair { session: None, ..pair.value.clone() })),
        })
    }
}
