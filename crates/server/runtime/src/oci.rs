//! Application containers: implements [`driver::Runtime`] with libcontainer.

use crate::{Error, Options, Result, engine::Engine, exec};
use driver::runtime::{Adjust, ExecHandle, PodChanged, PodRun, PodStatus, Runtime, RuntimeInfo};
use model::{
    InstanceId, Name,
    primitives::quantity::Span,
    spec::{ContainerKind, Limits},
    stream::ExecRequest,
};

/// Runs application containers.
pub struct Oci {
    engine: Engine,
}

impl Oci {
    /// Creates the runtime and watches the pods that are already running. `changed` is called whenever a pod exits or is found to
    /// have exited.
    pub fn new(options: Options, changed: PodChanged) -> Result<Self> {
        Ok(Self { engine: Engine::new(options, ContainerKind::App, changed)? })
    }
}

impl Runtime for Oci {
    fn info(&self) -> RuntimeInfo {
        RuntimeInfo {
            name: "oci".to_owned(),
            kind: ContainerKind::App,
            cgroups: self.engine.shape().name().to_owned(),
            unavailable: unavailable_reason(),
        }
    }

    fn observe(&self) -> driver::Result<Vec<PodStatus>> {
        Ok(self.engine.observe()?)
    }

    fn ensure(&self, pod: &PodRun) -> driver::Result<PodStatus> {
        if pod.containers.iter().any(|c| c.kind != ContainerKind::App) {
            return Err(Error::text(format!("instance {} has system containers: they are run by LXC", pod.id)).into());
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
        Ok(exec::run_in_app(&self.engine, id, request)?)
    }
}

impl Adjust for Oci {
    fn observe_pod(&self, id: InstanceId) -> driver::Result<Option<PodStatus>> {
        Ok(self.engine.observe_pod(id))
    }

    fn prepare(&self, pod: &PodRun) -> driver::Result<PodStatus> {
        Ok(self.engine.prepare(pod)?)
    }

    fn last_run(&self, id: InstanceId) -> Option<PodRun> {
        self.engine.last_run(id)
    }

    fn own_files(&self, id: InstanceId, container: &Name) -> Vec<(&'static str, std::path::PathBuf)> {
        self.engine.persistent_files(id, container)
    }

    fn set_limits(&self, id: InstanceId, limits: &[(Name, Limits)]) -> driver::Result<()> {
        Ok(self.engine.update_limits(id, limits)?)
    }

    fn mark_healthy(&self, id: InstanceId, healthy: &Name) -> driver::Result<PodStatus> {
        Ok(self.engine.mark_healthy(id, healthy)?)
    }

    fn restart_container(&self, pod: &PodRun, container: &Name) -> driver::Result<PodStatus> {
        Ok(self.engine.restart_container(pod, container)?)
    }

    fn stop_container(&self, id: InstanceId, container: &Name, grace: Span) -> driver::Result<PodStatus> {
        Ok(self.engine.stop_container(id, container, grace)?)
    }
}

/// Returns the reason why this server cannot run application containers, or `None` if it can.
fn unavailable_reason() -> Option<String> {
    if !nix::unistd::geteuid().is_root() {
        return Some("containers are run by root only: start the agent as root".to_owned());
    }
    let overlay = std::fs::read_to_string("/proc/filesystems").unwrap_or_default().lines().any(|l| l.ends_with("\toverlay"));
    (!overlay).then(|| "the kernel has no overlay file system: load the module with modprobe overlay".to_owned())
}
