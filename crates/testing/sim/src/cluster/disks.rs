//! Saves, reverts, clones and wipes the disks of servers, and restores the store from a backup.

use super::{
    Cluster, Layout, Server, founding,
    server::{self, Hardware},
};
use crate::os;
use api::{Error, InstanceId, Result, path};
use driver::runtime::{PodRun, PodStatus};
use std::{
    collections::BTreeMap,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
};
use store::{Entry, Store as _, memory::Memory};
use wire::identity::Identity;

/// A copy of one server's disk.
pub struct DiskSnapshot {
    server: usize,
    files: PathBuf,
    pods: BTreeMap<InstanceId, (PodRun, PodStatus)>,
    /// The number of commits in the store, if the server is the only manager.
    commits: Option<usize>,
}

fn failed(error: impl ToString) -> Error {
    Error::failed(error.to_string())
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => copy_tree(&entry.path(), &to.join(entry.file_name()))?,
            false => drop(fs::copy(entry.path(), to.join(entry.file_name()))?),
        }
    }
    Ok(())
}

/// Gives a server that is switched off the content of a snapshot.
fn load(server: &Server, snapshot: &DiskSnapshot) -> io::Result<()> {
    fs::remove_dir_all(server.layout.state()).ok();
    copy_tree(&snapshot.files, &server.layout.state())?;
    server.machine.record_sync_below(&server.layout.state());
    server.fakes.runtime.set_stopped_pods(snapshot.pods.clone());
    Ok(())
}

impl Cluster {
    /// Copies the disk of a server, which may be running.
    pub fn snapshot_disk(&self, number: usize) -> Result<DiskSnapshot> {
        let server = self.server(number);
        os::note(format_args!("the disk of {} is copied", server.name));
        let files = os::directory().join(format!("snapshot-{number}-{}", os::elapsed().as_millis()));
        copy_tree(&server.layout.state(), &files).map_err(failed)?;
        let commits = (self.managers() == [number]).then(|| self.store.log_length());
        Ok(DiskSnapshot { server: number, files, pods: server.fakes.runtime.pods(), commits })
    }

    /// Cuts a server's power, and boots it from a snapshot of its disk.
    pub fn revert_disk(&self, snapshot: &DiskSnapshot) -> Result<()> {
        let server = self.server(snapshot.server);
        server.power_off();
        os::note(format_args!("the disk of {} is reverted", server.name));
        load(server, snapshot).map_err(failed)?;
        snapshot.commits.into_iter().for_each(|commits| self.store.revert(commits));
        server.power_on();
        Ok(())
    }

    /// Boots a snapshot of an ordinary server on another machine, whose address ends in `number`.
    pub fn boot_clone(&self, snapshot: &DiskSnapshot, number: u8) -> Result<Server> {
        let (original, hardware) = (self.server(snapshot.server), founding::hardware(number)?);
        os::note(format_args!("a clone of {} boots at {}", original.name, server::address(number)));
        let (layout, identity) = (Layout::of(&hardware.name), Identity::clone(&original.role.identity().current()));
        let manager = SocketAddr::new(self.server(self.leader()).machine.address.into(), path::MANAGER_PORT);
        let clone = Server::with_layout(Hardware { name: original.name.clone(), ..hardware }, identity, manager, layout);
        load(&clone, snapshot).map_err(failed)?;
        clone.power_on();
        Ok(clone)
    }

    /// Cuts a server's power, and empties its disk.
    pub fn wipe_disk(&self, number: usize) -> Result<()> {
        let server = self.server(number);
        server.power_off();
        os::note(format_args!("the disk of {} is wiped", server.name));
        server.fakes.runtime.set_stopped_pods(BTreeMap::new());
        fs::remove_dir_all(server.layout.state()).map_err(failed)
    }

    /// Joins a new machine as `s<number>`, after that server has been deleted. The result is not among [`Self::servers`].
    pub async fn join_again(&self, number: u8) -> Result<Server> {
        os::network::set_powered(server::address(number), true);
        let server = founding::join(&self.root, number).await?;
        server.power_on();
        Ok(server)
    }

    /// Lets pods start without a volume's data, which an operator is about to give up.
    pub fn give_up_volume(&self, name: &str) {
        self.programs.forget(name);
    }

    /// Gives the only manager an earlier content of its store, with the counters that a restore skips.
    pub async fn restore_store(&self, backup: Vec<Entry>) -> Result<()> {
        let (manager, target) = (self.server(self.leader()), Memory::new());
        let authority = manager.role.authority().ok_or_else(|| Error::failed("the leader has no CA"))?;
        control::recover::from_survivor(backup, &manager.name, &target).await?;
        self.replace_store(self.leader(), target.read("").await.map_err(failed)?.1, authority).await
    }
}
