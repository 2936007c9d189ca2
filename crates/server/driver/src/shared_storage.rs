//! The driver for the daemons and mounts of shared storage (NFS shares and distributed pools) on one server.

use model::{
    Name,
    resource::share::Export,
    volume::shared_storage::{AssignedSource, Check, SourceReport, Survey},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

/// Manages this server's storage sources: NFS shares and distributed pools. Every method blocks for a bounded time, even if a
/// storage server hangs. Calls for different sources may run concurrently.
pub trait SharedStorage: Send + Sync {
    /// Checks a share or pool from this server. The manager requests the check before it stores a change.
    fn check(&self, check: &Check) -> model::Result<Export>;

    /// Examines the copies that this server's parts of a pool have now. The manager asks before it removes a part.
    fn survey(&self, pool: &Name) -> model::Result<Survey>;

    /// Records the shares and pools that this server should have, which the other methods then apply. Does not block.
    fn assign(&self, server: &Name, sources: &BTreeMap<Name, AssignedSource>);

    /// Lists the shares and pools that have any state on this server.
    fn present(&self) -> BTreeSet<Name>;

    /// Brings one share or pool into its assigned state and returns its report, or `None` if it is not assigned. A hung mount is
    /// aborted unless `in_use` is set.
    fn ensure(&self, name: &Name, in_use: bool) -> Option<SourceReport>;

    /// Unmounts a share or pool and stops its daemons. Its data is kept.
    fn remove(&self, name: &Name) -> io::Result<()>;

    /// Returns whether a process started before the share or pool was last mounted, and therefore still uses an older mount.
    fn predates_mount(&self, name: &Name, pid: u32) -> bool;
}
