//! The daemons and mounts of shares and pools on one server.

use api::{
    Name,
    resource::share::Export,
    volume::shared_storage::{AssignedSource, Check, SourceReport},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

/// Methods block for a bounded time, also when a storage server hangs. Calls about different sources may run side by side.
pub trait SharedStorage: Send + Sync {
    /// Answers the manager before it stores a change.
    fn check(&self, check: &Check) -> api::Result<Export>;

    /// Remembers what the other methods make true. It does not block.
    fn assign(&self, server: &Name, sources: &BTreeMap<Name, AssignedSource>);

    /// The sources that have left anything on this server.
    fn present(&self) -> BTreeSet<Name>;

    /// Makes one source what was assigned; None if nothing was. A mount that hangs is aborted unless it is `in_use`.
    fn ensure(&self, name: &Name, in_use: bool) -> Option<SourceReport>;

    /// Unmounts a source and stops its daemons. Its data stays.
    fn remove(&self, name: &Name) -> io::Result<()>;

    /// Whether a process was started before the present mount was made, and so still has an earlier one.
    fn predates_mount(&self, name: &Name, pid: u32) -> bool;
}
