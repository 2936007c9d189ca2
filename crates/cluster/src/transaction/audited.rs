//! Adds the audit record of a request to the commit that carries it out, so that neither is stored without the other.

use super::Transaction;
use crate::{Cluster, audit, codec::encode};
use api::{
    Result,
    cluster::{
        audit::{ANONYMOUS, AuditRecord, AuditResult, OpenRequest},
        store_key,
    },
    object::ObjectRef,
    project::ProjectScope,
};
use std::sync::Arc;
use store::Write;

/// The number of objects that a record names.
const MAX_OBJECTS: usize = 16;

impl Transaction {
    fn request(&self) -> Option<Arc<OpenRequest>> {
        self.actor.request.clone().or_else(audit::current_request)
    }

    /// Returns the write of the pending record, if the transaction serves a request.
    pub(super) fn pending_record(&self, cluster: &Cluster) -> Result<Option<Write>> {
        let Some(request) = self.request() else { return Ok(None) };
        let mut objects: Vec<String> = self.writes.keys().filter_map(|key| self.audited_name(key)).collect();
        if objects.len() > MAX_OBJECTS {
            let others = objects.split_off(MAX_OBJECTS).len();
            objects.push(format!("{others} more"));
        }
        let mut record = AuditRecord { at: self.now, result: AuditResult::Committed, objects, ..request.record().clone() };
        if let ProjectScope::One(project) = self.actor.scope {
            record.project = self.base.state.projects.name_of(project).map(str::to_owned).or(record.project);
        }
        // The user of a sign-in is the one who gets a token.
        if record.actor == ANONYMOUS {
            let mut hashes = self.writes.keys().filter_map(|key| key.strip_prefix(store_key::API_TOKENS));
            record.user = hashes.find_map(|hash| self.staged.api_tokens.get(hash)?.grant.user.clone());
        }
        Ok(Some(Write::Put { key: cluster.0.audit.pending_key(self.epoch), value: encode(&record)? }))
    }

    /// Announces that the pending record has been committed.
    pub(super) fn confirm_record(&self, cluster: &Cluster) {
        if let Some(request) = self.request() {
            let _ = request.recorded.set(());
            cluster.0.audit.wake_writer();
        }
    }

    fn audited_name(&self, key: &str) -> Option<String> {
        if let Some(ObjectRef { kind, name, .. }) = ObjectRef::of_store_key(key) {
            let prefix = self.actor.scope.project().prefix();
            return Some(format!("{kind} {}", name.strip_prefix(prefix.as_str()).unwrap_or(&name)));
        }
        let others = [("user", store_key::USERS), ("project", store_key::PROJECTS)];
        others.into_iter().find_map(|(kind, prefix)| Some(format!("{kind} {}", key.strip_prefix(prefix)?)))
    }
}
