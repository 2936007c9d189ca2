//! A table of discovery entries of one kind. It tracks the indexes of each entry, and the index of the table's last change.

use crate::entry::Stamp;
use imbl::OrdMap;
use std::{
    ops::{Bound, Deref},
    sync::Arc,
};

/// An entry together with the indexes at which it was created and last modified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row<T> {
    /// The indexes at which the entry was created and last modified.
    pub stamp: Stamp,
    /// The content of the entry.
    pub value: T,
}

impl<T> Deref for Row<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.value
    }
}

/// The entries of one kind, ordered by name.
#[derive(Clone, Debug)]
pub struct Table<T> {
    rows: OrdMap<String, Arc<Row<T>>>,
    touched: u64,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { rows: OrdMap::new(), touched: 0 }
    }
}

impl<T> Table<T> {
    /// Returns the entry with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Row<T>>> {
        self.rows.get(name)
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the names of all entries, in order.
    pub fn keys(&self) -> Box<dyn Iterator<Item = &String> + '_> {
        Box::new(self.rows.keys())
    }

    /// Returns all entries, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Arc<Row<T>>)> {
        self.rows.iter()
    }

    /// Returns the entries whose names start with `prefix`, in order.
    pub fn with_prefix<'a, 'p>(
        &'a self,
        prefix: &'p str,
    ) -> impl Iterator<Item = (&'a String, &'a Arc<Row<T>>)> + use<'a, 'p, T> {
        self.rows
            .range::<_, str>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Returns the index at which an entry was last added, modified or removed.
    pub const fn last_modified(&self) -> u64 {
        self.touched
    }

    /// Marks the table as modified at this index.
    pub(super) fn touch(&mut self, index: u64) {
        self.touched = self.touched.max(index);
    }

    /// Inserts or replaces an entry. If `stamp.created` is 0, an existing entry keeps its creation index.
    pub(super) fn put(&mut self, name: &str, value: T, mut stamp: Stamp) {
        if stamp.created == 0 {
            stamp.created = self.rows.get(name).map_or(stamp.modified, |row| row.stamp.created);
        }
        self.touch(stamp.modified);
        self.rows.insert(name.to_owned(), Arc::new(Row { stamp, value }));
    }

    pub(super) fn remove(&mut self, name: &str, index: u64) {
        if self.rows.remove(name).is_some() {
            self.touch(index);
        }
    }
}
