//! The driver for shares and storage pools. It runs nfs-ganesha, GlusterFS and MooseFS directly on the server, with configuration
//! generated from the assignment. "Source" is the common term for a share or a pool.
//!
//! *Invariant:* no thread of the agent accesses a mounted source, because that can hang. A worker process does so instead, and is
//! killed on timeout.

mod brick_handles;
mod check;
mod context;
mod daemon;
mod dht_layout;
mod external;
mod firewall;
mod gluster;
mod heal_index;
mod moosefs;
mod mount;
mod mount_table;
mod nfs;
mod part;
mod subprocess;
mod survey;
mod volumes;
mod worker;
mod write_probes;

pub use context::Layout;
pub use worker::main as worker;

use base::sync::IgnorePoison as _;
use context::{Context, write_if_changed};
use driver::{shared_storage::SharedStorage, volume::Volumes};
use model::{
    Error, Name,
    resource::{pool::PoolType, share::Export},
    volume::{
        Driver,
        shared_storage::{AssignedSource, Check, MountState, Source, SourceReport, Survey},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    sync::{Arc, Mutex, MutexGuard},
};

/// The driver that serves and mounts this server's shares and storage pools.
pub struct SharedDriver {
    layout: Layout,
    desired: Mutex<Option<Arc<DesiredSources>>>,
    states: Mutex<BTreeMap<Name, SourceState>>,
    /// Serialises configuration of the single nfs-ganesha process that serves all shares.
    ganesha: Mutex<()>,
}

struct DesiredSources {
    server: Name,
    sources: BTreeMap<Name, AssignedSource>,
}

/// The in-memory state of a share or pool between reconciliations. Anything that must survive an agent restart is in files.
#[derive(Default)]
struct SourceState {
    mount: mount::MountMonitor,
    gluster: gluster::Gluster,
    moosefs: moosefs::Moosefs,
    write_probes: write_probes::WriteProbes,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().ignore_poison()
}

impl SharedDriver {
    /// Creates the driver without accessing any file or process.
    pub fn new(layout: Layout) -> Self {
        Self { layout, desired: Mutex::default(), states: Mutex::default(), ganesha: Mutex::default() }
    }

    /// Returns the volume drivers `nfs`, `gluster`, `moosefs` and `external`.
    pub fn drivers(&self) -> [Arc<dyn Volumes>; 4] {
        [Driver::Nfs, Driver::Gluster, Driver::Moosefs, Driver::External]
            .map(|driver| Arc::new(volumes::SharedVolumes { driver, layout: self.layout.clone() }) as _)
    }

    /// Reconfigures nfs-ganesha with all of this server's shares. The assignment is read while the `ganesha` lock is held, so
    /// that an older configuration never overwrites a newer one.
    fn export_all(&self) -> io::Result<()> {
        let _alone = lock(&self.ganesha);
        let told = lock(&self.desired).clone();
        let all = told.iter().flat_map(|all| {
            all.sources.iter().map(|(name, assigned)| Context { layout: &self.layout, server: &all.server, name, assigned })
        });
        nfs::ensure_ganesha(&self.layout, all)
    }

    /// Cleans up after any earlier share or pool of the same name, detaches volumes that are no longer assigned, and installs the
    /// firewall rules. This must succeed before any daemon of the share or pool starts.
    fn prepare(&self, here: Context<'_>) -> io::Result<()> {
        let (file, created) = (here.file("created"), here.assigned.created.0.to_string());
        if fs::read_to_string(&file).is_ok_and(|known| known != created) {
            self.remove(here.name)?;
        }
        write_if_changed(&file, &created)?;
        volumes::detach_except(&self.layout, here.name, &here.assigned.volumes)?;
        if matches!(here.assigned.source, Source::External(_)) { Ok(()) } else { firewall::ensure(here) }
    }

    fn reconcile(&self, here: Context<'_>, state: &mut SourceState, in_use: bool) -> io::Result<SourceReport> {
        let mut report = SourceReport { changed: here.assigned.changed, ..SourceReport::default() };
        let failed = state.write_probes.test_disks(here);
        let client = match &here.assigned.source {
            Source::Share(share) => {
                report.parts = nfs::serve(here, share, || self.export_all());
                nfs::client(here, share)
            }
            Source::Pool(pool) if pool.kind == PoolType::Gluster => {
                report.unreachable = survey::unreachable_parts(here, pool);
                report.parts = state.gluster.serve(here, pool, &failed)?;
                gluster::client(here, pool)
            }
            Source::Pool(pool) => {
                report.unreachable = survey::unreachable_parts(here, pool);
                (report.parts, report.unconfirmed) = state.moosefs.serve(here, pool, &failed)?;
                moosefs::client(here, pool)
            }
            Source::External(directory) => Ok(Some(mount::MountMethod::External(directory.clone()))),
        };
        let mount = client.and_then(|client| state.mount.ensure(here, client, in_use));
        report.mount = mount.unwrap_or_else(|error| MountState::Failed(subprocess::error_message(&error)));
        state.write_probes.complete(here, &mut report);
        Ok(report)
    }
}

impl SharedStorage for SharedDriver {
    fn check(&self, check: &Check) -> model::Result<Export> {
        worker::call(&worker::Operation::Check(check.clone())).map_err(subprocess::to_api_error)
    }

    fn survey(&self, name: &Name) -> model::Result<Survey> {
        let unknown = || Error::not_found(format!("it has no pool {name}"));
        let all = lock(&self.desired).clone().ok_or_else(unknown)?;
        let assigned = all.sources.get(name).ok_or_else(unknown)?;
        let Source::Pool(pool) = &assigned.source else { return Err(unknown()) };
        Ok(survey::take(Context { layout: &self.layout, server: &all.server, name, assigned }, pool))
    }

    fn assign(&self, server: &Name, sources: &BTreeMap<Name, AssignedSource>) {
        *lock(&self.desired) = Some(Arc::new(DesiredSources { server: server.clone(), sources: sources.clone() }));
    }

    fn present(&self) -> BTreeSet<Name> {
        let running = context::entries(&self.layout.sources_dir()).filter_map(|name| name.parse().ok());
        running.chain(volumes::links(&self.layout).map(|(source, _)| source)).chain(nfs::kernel_exports()).collect()
    }

    fn ensure(&self, name: &Name, in_use: bool) -> Option<SourceReport> {
        let all = lock(&self.desired).clone()?;
        let here = Context { layout: &self.layout, server: &all.server, name, assigned: all.sources.get(name)? };
        let prepared = self.prepare(here);
        let mut memory = lock(&self.states).remove(name).unwrap_or_default();
        let report = prepared.and_then(|()| self.reconcile(here, &mut memory, in_use));
        lock(&self.states).insert(name.clone(), memory);
        Some(report.unwrap_or_else(|error| SourceReport {
            changed: here.assigned.changed,
            mount: MountState::Failed(subprocess::error_message(&error)),
            ..SourceReport::default()
        }))
    }

    fn remove(&self, name: &Name) -> io::Result<()> {
        let home = self.layout.source_dir(name);
        mount::release(&self.layout, name, !mount::is_responsive(&self.layout, name))?;
        volumes::detach_except(&self.layout, name, &BTreeSet::new())?;
        daemon::retain(&home, |_| false)?;
        lock(&self.states).remove(name);
        nfs::unexport_from_kernel(name)?;
        self.export_all()?;
        firewall::remove(name)?;
        // Never remove recursively: if a mount is still there, its data must not be deleted.
        context::entries(&home).try_for_each(|file| context::remove(&home.join(file)))?;
        context::remove(&home)
    }

    fn predates_mount(&self, name: &Name, pid: u32) -> bool {
        daemon::start_ticks(pid).zip(mount::mounted_since(&self.layout, name)).is_some_and(|(started, mounted)| started < mounted)
    }
}
