//! What deletions record about derived objects. These are annotations in Roost's metadata, which Kubernetes clients do not see.

use std::collections::BTreeMap;

use api::object::{ObjectMeta, ObjectRef, Uid};
use api::{ClusterState, Timestamp};
use serde_json::json;

/// On a workload: how often each slot's pod was deleted before it had a server.
const POD_DELETIONS: &str = "roost/pod-deletions";
/// On the manifest of a claim or a PersistentVolume: a [`FormerIdentity`].
const RETAINED_CLAIM: &str = "roost/retained-claim";

pub(crate) fn pod_deletions(metadata: &ObjectMeta) -> BTreeMap<u32, u64> {
    metadata.annotations.get(POD_DELETIONS).and_then(|text| api::json::from_str(text).ok()).unwrap_or_default()
}

/// Gives the unplaced pod of a slot another UID, by which clients see that it has been replaced.
pub fn count_pod_deletion(metadata: &mut ObjectMeta, slot: u32) {
    let mut counts = pod_deletions(metadata);
    let count = counts.entry(slot).or_default();
    *count = count.wrapping_add(1);
    metadata.annotations.insert(POD_DELETIONS.to_owned(), json!(counts).to_string());
}

/// The identity of a claim or a PersistentVolume that was derived before it was stored.
#[derive(Clone, Copy, Debug)]
pub struct FormerIdentity {
    pub uid: Uid,
    pub created: Timestamp,
}

impl FormerIdentity {
    /// Returns `None` for any other manifest.
    pub fn of(state: &ClusterState, manifest: &ObjectRef) -> Option<Self> {
        let text = state.metadata.get(&manifest.path())?.annotations.get(RETAINED_CLAIM)?;
        let (uid, created) = api::json::from_str::<(Uid, Timestamp)>(text).ok()?;
        Some(Self { uid, created })
    }

    /// Records this in the metadata of the manifest.
    pub fn mark(self, metadata: &mut ObjectMeta) {
        metadata.annotations.insert(RETAINED_CLAIM.to_owned(), json!([self.uid, self.created]).to_string());
    }
}
