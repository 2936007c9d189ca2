//! Adds the audit record of a request to the commit that carries it out, so that neither is stored without the other.

use super::Transaction;
use crate::{Cluster, audit, codec::encode};
use admit::access::audit_fields::changed_fields;
use api::{
    Result,
    cluster::{
        audit::{ANONYMOUS, AuditChange, AuditRecord, AuditResult, OpenRequest},
        store_key,
    },
    object::{ChangeType, ObjectKind, ObjectRef},
    project::{ProjectId, ProjectScope},
};
use base::sync::IgnorePoison as _;
use std::{collections::BTreeSet, sync::Arc};
use store::Write;

/// The number of objects that a record names.
const MAX_OBJECTS: usize = 16;
/// The number of fields that a record names, which its objects share equally. It bounds the size of the log.
const MAX_FIELDS: usize = 32;

impl Transaction {
    /// Returns the request that the transaction serves.
    pub fn request(&self) -> Option<Arc<OpenRequest>> {
        self.actor.request.clone().or_else(audit::current_request)
    }

    /// Returns the write of the pending record, if the transaction serves a request.
    pub(super) fn pending_record(&self, cluster: &Cluster) -> Result<Option<Write>> {
        let Some(request) = self.request() else { return Ok(None) };
        let mut record = AuditRecord { at: self.now, result: AuditResult::Committed, ..self.describe(request.record()) };
        // Most commits of an operation only store its progress.
        if record.operation.is_some() && record.changes.is_empty() {
            return Ok(None);
        }
        // The user of a sign-in is the one who gets a token.
        if record.actor == ANONYMOUS {
            let mut hashes = self.writes.keys().filter_map(|key| key.strip_prefix(store_key::API_TOKENS));
            record.user = hashes.find_map(|hash| self.staged.api_tokens.get(hash)?.grant.user.clone());
        }
        Ok(Some(Write::Put { key: cluster.0.audit.pending_key(self.epoch), value: encode(&record)? }))
    }

    /// Keeps what a dry run or a failed transaction has staged, for the record at the end of its request.
    pub(super) fn note_uncommitted(&self) {
        if let Some(request) = self.request().filter(|request| self.has_writes() && request.received.operation.is_none()) {
            *request.uncommitted.lock().ignore_poison() = Some(self.describe(request.record()));
        }
    }

    /// Adds the staged objects, their changes and their project to a record.
    fn describe(&self, mut record: AuditRecord) -> AuditRecord {
        let (operations, written): (Vec<_>, Vec<_>) =
            self.written_objects().into_iter().partition(|object| object.kind == ObjectKind::Operation);
        let projects = &self.base.state.projects;
        let project = self.project_of(&record, &written);
        record.project = project.map_or(record.project, |id| projects.name_of(id).map(str::to_owned));
        let prefix = project.map(ProjectId::prefix).unwrap_or_default();
        let name = |object: &ObjectRef| format!("{} {}", object.kind, object.name.replacen(&prefix, "", 1));
        let (mut rest, share) = (written.iter(), MAX_FIELDS / written.len().clamp(1, MAX_OBJECTS));
        record.changes = rest.by_ref().filter_map(|object| self.change(object, name(object), share)).take(MAX_OBJECTS).collect();
        let mut objects: Vec<_> = record.changes.iter().map(|change| change.object.clone()).collect();
        objects.extend(Some(rest.len()).filter(|count| *count > 0).map(|count| format!("{count} more")));
        for object in operations.iter().filter(|object| record.operation.as_ref() != Some(&object.name)).take(MAX_OBJECTS) {
            if let Some(operation) = self.staged.operations.get(&object.name) {
                let target = Some(name(&operation.view.target)).filter(|target| !objects.contains(target));
                objects.extend(target.into_iter().chain([name(object)]));
            }
        }
        if objects.is_empty() { record } else { AuditRecord { objects, ..record } }
    }

    /// Returns the project whose owners may read the record, or `None` to keep that of the request. A record that names objects
    /// of several projects gets [`ProjectId::NONE`].
    fn project_of(&self, record: &AuditRecord, written: &[ObjectRef]) -> Option<ProjectId> {
        use ObjectKind::{Cluster, Project, Server, Token, User};
        if let ProjectScope::One(project) = self.actor.scope {
            return Some(project).filter(|_| admit::audit::is_about_project(&record.path));
        }
        let selected = record.project.as_ref().and_then(|name| self.base.state.projects.id_of(name));
        let of = |object: &ObjectRef| match object.kind {
            Cluster | Project | Server | Token | User => selected,
            _ => Some(ProjectId::of(&object.name)),
        };
        let projects: BTreeSet<_> = written.iter().map(of).chain(selected.map(Some)).collect();
        if projects.len() > 1 { Some(ProjectId::NONE) } else { *projects.first()? }
    }

    fn change(&self, object: &ObjectRef, name: String, max_fields: usize) -> Option<AuditChange> {
        let [old, new] = self.versions(object);
        let (action, mut fields) = match (old.is_null(), new.is_null()) {
            (_, true) => (ChangeType::Deleted, Vec::new()),
            (true, _) if matches!(object.kind, ObjectKind::Token | ObjectKind::User) => {
                (ChangeType::Created, changed_fields(&old, &new))
            }
            (true, _) => (ChangeType::Created, Vec::new()),
            _ => (ChangeType::Updated, Some(changed_fields(&old, &new)).filter(|fields| !fields.is_empty())?),
        };
        if fields.len() > max_fields {
            let others = fields.split_off(max_fields).len();
            fields.push(format!("{others} more"));
        }
        Some(AuditChange { object: name, action, fields })
    }
}
