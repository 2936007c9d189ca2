//! Tells which transactions a nearly full store refuses. Deletions also write records, so a write alone does not count as growth.

use super::Transaction;
use crate::codec::encode;
use admit::access::Caller;
use api::object::{ObjectKind, ObjectRef};

/// The number of bytes by which an object may grow, so that it can still be stopped or scaled down.
const TOLERANCE: usize = 1 << 10;

impl Transaction {
    /// Whether a user creates more objects than the transaction deletes, or enlarges one.
    pub(super) fn is_growth_by_user(&self) -> bool {
        if matches!(self.actor.caller, Caller::System(_)) {
            return false;
        }
        let mut added = 0_i64;
        for (key, value) in &self.writes {
            let Some(object) = ObjectRef::of_store_key(key).filter(|object| self.is_limited(object)) else { continue };
            match value {
                None => added -= 1,
                Some(_) if !self.base.revisions.contains_key(key) => added += 1,
                Some(value) if self.former_size(&object).is_some_and(|size| value.len() > size + TOLERANCE) => return true,
                Some(_) => {}
            }
        }
        added > 0
    }

    /// Leaves out the objects that are needed to delete others, to get access and to replace a server.
    fn is_limited(&self, object: &ObjectRef) -> bool {
        match object.kind {
            ObjectKind::Cluster | ObjectKind::Server | ObjectKind::Token | ObjectKind::User | ObjectKind::Operation => false,
            ObjectKind::Volume => self.staged.state.volumes.get(object.name.as_str()).is_none_or(|volume| !volume.deleting),
            _ => true,
        }
    }

    /// Returns the stored size of a job, a container or a resource.
    fn former_size(&self, object: &ObjectRef) -> Option<usize> {
        let (state, name) = (&self.base.state, object.name.as_str());
        let encoded = match object.kind {
            ObjectKind::Job => encode(state.jobs.get(name)?),
            ObjectKind::Container => encode(state.containers.get(name)?),
            ObjectKind::Other(kind) => encode(state.records.get(kind, &object.parsed_name()?)?),
            _ => return None,
        };
        encoded.ok().map(|bytes| bytes.len())
    }
}
