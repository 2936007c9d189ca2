//! Powers sandbox servers off and on.

use crate::{
    cgroup::Cgroups,
    error::{Result, SandboxError},
    lifecycle::create::Sandbox,
    network::{self, NetNamespace},
    state::{Link, Server, State},
};
use std::{fs, io, path::Path};

impl Sandbox {
    /// Powers a server off: kills all its processes at once and removes its link, but keeps its disk. Succeeds if the server is
    /// already off.
    pub fn kill(&self, server: &str) -> Result<()> {
        let _lock = self.layout.lock()?;
        let mut state = State::load(&self.layout)?;
        let server = state.server(&self.layout, server)?.clone();
        self.power_off(&server)?;
        state.change(server.index, |server| {
            server.init = None;
            server.link = Link::Whole;
        });
        state.save(&self.layout)
    }

    /// Powers a server on and runs its boot command. It has the same disk and addresses as before, an empty `/run` and a link
    /// without faults.
    pub fn start(&self, server: &str) -> Result<()> {
        let _lock = self.layout.lock()?;
        let state = State::load(&self.layout)?;
        let server = state.server(&self.layout, server)?.clone();
        if server.running().is_ok() {
            return Err(SandboxError::On(server.name));
        }
        self.power_on(state, &server)
    }

    /// Starts a server that is off. The caller holds the lock.
    pub(crate) fn power_on(&self, mut state: State, server: &Server) -> Result<()> {
        let (_, switch) = self.switch(&state)?;
        // Clean up first. A server that died by itself leaves its cgroups and link behind.
        self.power_off(server)?;
        clear_dir(&self.layout.server(&server.name).join("run"))?;
        let ready = self.start_init(&server.name)?.wait_until_ready()?;
        state.change(server.index, |server| {
            server.init = Some(ready.process);
            server.link = Link::Whole;
        });
        state.save(&self.layout)?;
        network::connect(&switch, ready.process, server.index)?;
        ready.resume()
    }

    /// Removes a server's processes, cgroups and link.
    pub(crate) fn power_off(&self, server: &Server) -> Result<()> {
        let (groups, group) = (Cgroups::find()?, self.layout.group(&server.name));
        groups.kill_inits(&group, server.init.as_slice())?;
        // The kernel kills the other processes with the init process. Kill any that are still left.
        if !groups.wait_empty(&group) {
            groups.kill(&group)?;
        }
        groups.remove(&group)?;
        self.unplug(server)
    }

    fn unplug(&self, server: &Server) -> Result<()> {
        let state = State::load(&self.layout)?;
        // If the underlay's network namespace is gone, the server's link has gone with it.
        let Ok((_, switch)) = self.switch(&state) else { return Ok(()) };
        self.remove_relay(&switch, server)?;
        delete_link(&switch, &network::port(server.index))
    }
}

/// Deletes a link. Succeeds if the link has already disappeared with the namespace at its other end.
pub fn delete_link(switch: &NetNamespace, link: &str) -> Result<()> {
    match switch.ip(&format!("link delete {link}")) {
        Err(SandboxError::Tool { stderr, .. }) if is_missing_device(&stderr) => Ok(()),
        other => other,
    }
}

/// Whether the error output of `ip` means that the device is gone, either before `ip` looked it up or just afterwards.
fn is_missing_device(stderr: &str) -> bool {
    stderr.contains("Cannot find device") || stderr.contains("No such device")
}

/// Removes the contents of a directory, as a reboot does to `/run`.
fn clear_dir(dir: &Path) -> Result<()> {
    let failed = |e: io::Error| SandboxError::io(format!("empty {}", dir.display()))(e);
    for entry in fs::read_dir(dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let directory = entry.file_type().map_err(failed)?.is_dir();
        if directory { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) }.map_err(failed)?;
    }
    Ok(())
}
