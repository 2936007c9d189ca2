//! System containers: implements [`driver::Runtime`] with Debian's LXC tools. The shim runs `lxc-start` in the foreground, like
//! an application container's first process. Both kinds therefore use the same code to handle output and exits, and to find
//! running pods after an agent restart.

mod attach;
pub mod attach_helper;
mod clone_identity;
mod config;
mod etc_files;
mod fstab;
pub mod init;
pub mod launcher;
mod security_options;

use crate::{Error, Options, Result, engine::Engine};
use driver::runtime::{Adjust, ExecHandle, PodChanged, PodRun, PodStatus, Runtime, RuntimeInfo};
use model::{
    InstanceId, Name,
    primitives::quantity::Span,
    spec::{ContainerKind, Limits},
    stream::ExecRequest,
};
use std::path::{Path, PathBuf};

/// Runs system containers.
pub struct Lxc {
    engine: Engine,
}

impl Lxc {
    /// Creates the runtime and watches the pods that are already running. `changed` is called whenever a pod exits or is found to
    /// have exited.
    pub fn new(options: Options, changed: PodChanged) -> Result<Self> {
        Ok(Self { engine: Engine::new(options, ContainerKind::System, changed)? })
    }
}

impl Runtime for Lxc {
    fn info(&self) -> RuntimeInfo {
        let missing = ["lxc-start", "lxc-attach"].into_iter().find(|name| find_tool(name).is_none());
        RuntimeInfo {
            name: "lxc".to_owned(),
            kind: ContainerKind::System,
            cgroups: self.engine.shape().name().to_owned(),
            unavailable: missing.map(|name| format!("{name} is not installed: install Debian's package lxc")),
        }
    }

    fn observe(&self) -> driver::Result<Vec<PodStatus>> {
        Ok(self.engine.observe()?)
    }

    fn ensure(&self, pod: &PodRun) -> driver::Result<PodStatus> {
        if pod.containers.iter().any(|c| c.kind != ContainerKind::System) {
            return Err(
                Error::text(format!("instance {} has application containers: LXC runs only system containers", pod.id)).into()
            );
        }
        Ok(self.engine.ensure(pod)?)
    }

    fn stop(&self, id: InstanceId, grace: Span) -> driver::Result<PodStatus> {
        Ok(self.engine.stop(id, grace)?)
    }

    fn remove(&self, id: InstanceId) -> driver::Result<()> {
        Ok(self.engine.remove(id)?)
    }

    fn freeze(&self, id: InstanceId, frozen: bool) -> driver::Result<()> {
        Ok(self.engine.freeze(id, frozen)?)
    }

    fn signal(&self, id: InstanceId, container: Option<&Name>, signal: i32) -> driver::Result<()> {
        Ok(self.engine.signal(id, container, signal)?)
    }

    fn exec(&self, id: InstanceId, request: &ExecRequest) -> driver::Result<ExecHandle> {
        Ok(attach::attach(&self.engine, id, request)?)
    }
}

impl Adjust for Lxc {
    fn observe_pod(&self, id: InstanceId) -> driver::Result<Option<PodStatus>> {
        Ok(self.engine.observe_pod(id))
    }

    fn prepare(&self, pod: &PodRun) -> driver::Result<PodStatus> {
        Ok(self.engine.prepare(pod)?)
    }

    fn last_run(&self, id: InstanceId) -> Option<PodRun> {
        self.engine.last_run(id)
    }

    fn own_files(&self, id: InstanceId, container: &Name) -> Vec<(&'static str, PathBuf)> {
        self.engine.persistent_files(id, container)
    }

    fn set_limits(&self, id: InstanceId, limits: &[(Name, Limits)]) -> driver::Result<()> {
        Ok(self.engine.update_limits(id, limits)?)
    }

    fn mark_healthy(&self, id: InstanceId, healthy: &Name) -> driver::Result<PodStatus> {
        Ok(self.engine.mark_healthy(id, healthy)?)
    }
}

/// The `lxcpath` passed to the LXC tools. LXC stores nothing there for Roost, but root in the container must be able to enter it.
const LXC_PATH: &str = "/run";

/// Finds an LXC program in the standard binary directories.
fn find_tool(name: &str) -> Option<PathBuf> {
    ["/usr/bin", "/usr/local/bin"].iter().map(|directory| Path::new(directory).join(name)).find(|path| path.exists())
}

fn require_tool(name: &str) -> Result<PathBuf> {
    find_tool(name).ok_or_else(|| Error::text(format!("{name} is not installed: install Debian's package lxc")))
}
