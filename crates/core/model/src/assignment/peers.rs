//! The list of a server's peers, which the assignments of all servers can share.

use super::Peer;
use crate::{
    Name,
    patch::{Gap, ListPatch, Patchable},
};
use serde::{Deserialize, Serialize, Serializer};
use std::{fmt, sync::Arc};

/// The other servers of the cluster. Cheap to clone. In JSON it is a plain list.
#[derive(Clone, Default, Deserialize)]
#[serde(from = "Vec<Peer>")]
pub struct Peers {
    all: Arc<Vec<Peer>>,
    excluded: Option<Name>,
}

impl Peers {
    /// Returns the peers of the server `own`, without copying the list of all servers.
    pub const fn except(all: Arc<Vec<Peer>>, own: Name) -> Self {
        Self { all, excluded: Some(own) }
    }

    /// Returns the peers in the order of the list.
    pub fn iter(&self) -> impl Iterator<Item = &Peer> + Clone {
        self.all.iter().filter(|peer| Some(&peer.name) != self.excluded.as_ref())
    }

    /// Returns each peer once, as a ring that starts `skip` places after the server with the number `own`. The list is in the
    /// order of numbers, so finding the start does not read all of it.
    pub fn ring(&self, own: u16, skip: usize) -> impl Iterator<Item = &Peer> {
        let start = self.all.partition_point(|peer| peer.number <= own) + skip;
        let (last, first) = self.all.split_at(start.checked_rem(self.all.len()).unwrap_or(0));
        first.iter().chain(last).filter(|peer| Some(&peer.name) != self.excluded.as_ref())
    }

    /// Whether the server is alone in the cluster.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.all, &other.all) && self.excluded == other.excluded
    }
}

impl PartialEq for Peers {
    fn eq(&self, other: &Self) -> bool {
        // At most one server is excluded, so lists whose lengths differ by more cannot be equal.
        self.ptr_eq(other) || (self.all.len().abs_diff(other.all.len()) <= 1 && self.iter().eq(other.iter()))
    }
}

impl Eq for Peers {}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl From<Vec<Peer>> for Peers {
    fn from(peers: Vec<Peer>) -> Self {
        Self { all: Arc::new(peers), excluded: None }
    }
}

impl FromIterator<Peer> for Peers {
    fn from_iter<I: IntoIterator<Item = Peer>>(peers: I) -> Self {
        Vec::from_iter(peers).into()
    }
}

impl Serialize for Peers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl Patchable for Peers {
    type Patch = ListPatch<Peer>;

    fn patch_to(&self, new: &Self) -> Option<Self::Patch> {
        if self.ptr_eq(new) { None } else { ListPatch::between(&Vec::from_iter(self.iter()), &Vec::from_iter(new.iter())) }
    }

    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap> {
        *self = patch.apply(self.iter().cloned().collect())?.into();
        Ok(())
    }
}
