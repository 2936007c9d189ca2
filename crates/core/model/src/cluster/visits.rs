//! Counts the instances that code examines, so that tests can show that the cost of a change does not grow with the cluster.
//!
//! A plan's list counts each placement that it hands out, copies or compares. The placement index and the lookups of reports
//! count too. No decision reads the count.

use std::cell::Cell;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

/// Records that this thread has examined `instances` instances.
#[inline]
pub fn add(instances: usize) {
    VISITS.set(VISITS.get().wrapping_add(instances));
}

/// Returns how many instances this thread has examined.
pub fn total() -> usize {
    VISITS.get()
}
