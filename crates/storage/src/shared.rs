//! Shares and pools: nfs-ganesha, GlusterFS and MooseFS as the server's own programs, with configuration that follows from the assignment.
//!
//! *Invariant:* no thread here touches a mounted source. A worker process does, and is killed when it takes too long.

mod check;
mod child;
mod context;
mod daemon;
mod fence;
mod gluster;
mod moosefs;
mod mount;
mod mounts;
mod nfs;
mod part;
mod volumes;
mod worker;

pub use context::Layout;
pub use worker::main as worker;

use api::{
    Name,
    noun::{pool::PoolType, share::Export},
    shared::{AssignedSource, Check, MountState, Source, SourceReport},
    volume::Driver,
};
use base::sync::IgnorePoison as _;
use context::{Context, put};
use driver::{shared::SharedStorage, volume::Volumes};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    sync::{Arc, Mutex, MutexGuard},
};

/// The shares and pools of this server.
pub struct Shared {
    layout: Layout,
    told: Mutex<Option<Arc<Told>>>,
    memories: Mutex<BTreeMap<Name, Memory>>,
    /// Held while the one ganesha of all shares is configured.
    ganesha: Mutex<()>,
}

struct Told {
    server: Name,
    sources: BTreeMap<Name, AssignedSource>,
}

/// What is kept about a source from one look to the next. All that must outlive the agent is in files.
#[derive(Default)]
struct Memory {
    mount: mount::Watch,
    gluster: gluster::Gluster,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().ignore_poison()
}

impl Shared {
    /// Touches nothing yet.
    pub fn new(layout: Layout) -> Self {
        Self { layout, told: Mutex::default(), memories: Mutex::default(), ganesha: Mutex::default() }
    }

    /// The volume drivers `nfs`, `gluster` and `moosefs`.
    pub fn drivers(&self) -> [Arc<dyn Volumes>; 3] {
        [Driver::Nfs, Driver::Gluster, Driver::Moosefs]
            .map(|driver| Arc::new(volumes::SharedVolumes { driver, layout: self.layout.clone() }) as _)
    }

    /// Reads the assignment under the lock, so that an older one never overwrites a newer one.
    fn export_all(&self) -> io::Result<()> {
        let _alone = lock(&self.ganesha);
        let told = lock(&self.told).clone();
        let all = told.iter().flat_map(|all| {
            all.sources.iter().map(|(name, told)| Context { layout: &self.layout, server: &all.server, name, told })
        });
        nfs::ganesha(&self.layout, all)
    }

    /// Nothing is started before its fence stands.
    fn prepare(&self, here: Context<'_>) -> io::Result<()> {
        let (file, created) = (here.file("created"), here.told.created.0.to_string());
        if fs::read_to_string(&file).is_ok_and(|known| known != created) {
            self.remove(here.name)?;
        }
        put(&file, &created)?;
        volumes::sweep(&self.layout, here.name, &here.told.volumes)?;
        fence::ensure(here)
    }

    fn look(&self, here: Context<'_>, memory: &mut Memory, in_use: bool) -> io::Result<SourceReport> {
        let (parts, client) = match &here.told.source {
            Source::Share(share) => (nfs::serve(here, share, || self.export_all()), nfs::client(here, share)),
            Source::Pool(pool) if pool.kind == PoolType::Gluster => {
                (memory.gluster.serve(here, pool)?, gluster::client(here, pool))
            }
            Source::Pool(pool) => (moosefs::serve(here, pool)?, moosefs::client(here, pool)),
        };
        let mount = client.and_then(|client| memory.mount.ensure(here, client, in_use));
        Ok(SourceReport {
            changed: here.told.changed,
            parts,
            mount: mount.unwrap_or_else(|error| MountState::Failed(child::said(&error))),
        })
    }
}

impl SharedStorage for Shared {
    fn check(&self, check: &Check) -> api::Result<Export> {
        worker::ask(&worker::Order::Check(check.clone())).map_err(child::typed)
    }

    fn assign(&self, server: &Name, sources: &BTreeMap<Name, AssignedSource>) {
        *lock(&self.told) = Some(Arc::new(Told { server: server.clone(), sources: sources.clone() }));
    }

    fn present(&self) -> BTreeSet<Name> {
        let running = context::entries(&self.layout.homes()).filter_map(|name| name.parse().ok());
        running.chain(volumes::links(&self.layout).map(|(source, _)| source)).chain(nfs::kernel_exports()).collect()
    }

    fn ensure(&self, name: &Name, in_use: bool) -> Option<SourceReport> {
        let all = lock(&self.told).clone()?;
        let here = Context { layout: &self.layout, server: &all.server, name, told: all.sources.get(name)? };
        let prepared = self.prepare(here);
        let mut memory = lock(&self.memories).remove(name).unwrap_or_default();
        let report = prepared.and_then(|()| self.look(here, &mut memory, in_use));
        lock(&self.memories).insert(name.clone(), memory);
        Some(report.unwrap_or_else(|error| SourceReport {
            changed: here.told.changed,
            mount: MountState::Failed(child::said(&error)),
            parts: Vec::new(),
        }))
    }

    fn remove(&self, name: &Name) -> io::Result<()> {
        let home = self.layout.home(name);
        mount::release(&self.layout, name, !mount::answers(&self.layout, name))?;
        volumes::sweep(&self.layout, name, &BTreeSet::new())?;
        daemon::retain(&home, |_| false)?;
        lock(&self.memories).remove(name);
        nfs::unexport_from_kernel(name)?;
        self.export_all()?;
        fence::remove(name)?;
        // Never recursively: should a mount be left, its data must stay.
        context::entries(&home).try_for_each(|file| context::remove(&home.join(file)))?;
        context::remove(&home)
    }

    fn predates_mount(&self, name: &Name, pid: u32) -> bool {
        daemon::start_ticks(pid).zip(mount::since(&self.layout, name)).is_some_and(|(started, mounted)| started < mounted)
    }
}
