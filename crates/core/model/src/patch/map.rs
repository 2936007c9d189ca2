//! Patches of maps and sets, by key.

use super::{Edit, Gap, Patchable};
use imbl::{OrdMap, ordmap::DiffItem};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The changed entries of a map.
pub(crate) type MapPatch<K, V> = Vec<(K, Edit<V, <V as Patchable>::Patch>)>;

impl<K: Ord + Clone, V: Patchable + Clone> Patchable for BTreeMap<K, V> {
    type Patch = MapPatch<K, V>;

    fn patch_to(&self, new: &Self) -> Option<Self::Patch> {
        let (mut edits, mut old) = (Vec::new(), self.iter().peekable());
        for (key, value) in new {
            while let Some((removed, _)) = old.next_if(|(other, _)| *other < key) {
                edits.push((removed.clone(), Edit::Remove));
            }
            match old.next_if(|(other, _)| *other == key) {
                Some((_, old)) => edits.extend(old.patch_to(value).map(|patch| (key.clone(), Edit::Patch(patch)))),
                None => edits.push((key.clone(), Edit::Set(value.clone()))),
            }
        }
        edits.extend(old.map(|(removed, _)| (removed.clone(), Edit::Remove)));
        (!edits.is_empty()).then_some(edits)
    }

    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap> {
        for (key, edit) in patch {
            match edit {
                Edit::Set(value) => drop(self.insert(key.clone(), value.clone())),
                Edit::Patch(patch) => self.get_mut(key).ok_or(Gap::Content)?.apply_patch(patch)?,
                Edit::Remove => drop(self.remove(key).ok_or(Gap::Content)?),
            }
        }
        Ok(())
    }
}

/// The nodes that two maps share are skipped, and a patched clone keeps sharing its other nodes.
impl<K: Ord + Clone, V: Patchable + Clone + PartialEq> Patchable for OrdMap<K, V> {
    type Patch = MapPatch<K, V>;

    fn patch_to(&self, new: &Self) -> Option<Self::Patch> {
        let edits = self.diff(new).filter_map(|item| match item {
            DiffItem::Add(key, value) => Some((key.clone(), Edit::Set(value.clone()))),
            DiffItem::Update { old: (key, old), new: (_, new) } => Some((key.clone(), Edit::Patch(old.patch_to(new)?))),
            DiffItem::Remove(key, _) => Some((key.clone(), Edit::Remove)),
        });
        let edits: Self::Patch = edits.collect();
        (!edits.is_empty()).then_some(edits)
    }

    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap> {
        for (key, edit) in patch {
            match edit {
                Edit::Set(value) => drop(self.insert(key.clone(), value.clone())),
                Edit::Patch(patch) => self.get_mut(key).ok_or(Gap::Content)?.apply_patch(patch)?,
                Edit::Remove => drop(self.remove(key).ok_or(Gap::Content)?),
            }
        }
        Ok(())
    }
}

/// The elements that a set gains and loses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SetPatch<T> {
    insert: Vec<T>,
    remove: Vec<T>,
}

impl<T: Ord + Clone> Patchable for BTreeSet<T> {
    type Patch = SetPatch<T>;

    fn patch_to(&self, new: &Self) -> Option<Self::Patch> {
        let (remove, insert): (Vec<T>, Vec<T>) = self.symmetric_difference(new).cloned().partition(|one| self.contains(one));
        (!insert.is_empty() || !remove.is_empty()).then_some(SetPatch { insert, remove })
    }

    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap> {
        self.extend(patch.insert.iter().cloned());
        patch.remove.iter().all(|one| self.remove(one)).then_some(()).ok_or(Gap::Content)
    }
}
