//! Entries of one kind by name, each with its stamp, and when any of them changed last.

use crate::entry::Stamp;
use imbl::OrdMap;
use std::{
    ops::{Bound, Deref},
    sync::Arc,
};

/// An entry with its stamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row<T> {
    /// When it came and changed.
    pub stamp: Stamp,
    /// What it says.
    pub value: T,
}

impl<T> Deref for Row<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.value
    }
}

/// Entries by name.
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
    /// One of them.
    pub fn get(&self, name: &str) -> Option<&Arc<Row<T>>> {
        self.rows.get(name)
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// All names, in order.
    pub fn keys(&self) -> Box<dyn Iterator<Item = &String> + '_> {
        Box::new(self.rows.keys())
    }

    /// All of them, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Arc<Row<T>>)> {
        self.rows.iter()
    }

    /// Those whose names begin so, in order.
    pub fn with_prefix<'a, 'p>(
        &'a self,
        prefix: &'p str,
    ) -> impl Iterator<Item = (&'a String, &'a Arc<Row<T>>)> + use<'a, 'p, T> {
        self.rows
            .range::<_, str>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// The index with which one of them came, changed or went last.
    pub const fn last_modified(&self) -> u64 {
        self.touched
    }

    /// Counts as changed with this index.
    pub(super) fn touch(&mut self, index: u64) {
        self.touched = self.touched.max(index);
    }

    /// Sets one. One that is there keeps the index with which it came, unless another is told.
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
