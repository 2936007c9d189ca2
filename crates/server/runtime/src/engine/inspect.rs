//! Read-only access to a pod: resource usage, logs, files and consoles.

use crate::{
    Error, Options, Result,
    cgroup::CgroupLayout,
    engine::shim_client,
    paths::PodPaths,
    record::read_json,
    rootfs::{self, Rootfs},
    security::idmap,
    shim::control::{ConsoleInfo, Request, Response},
    sys::procfs,
};
use driver::{
    counters::{Meter, Reading},
    image::{IdRange, Upper},
    runtime::{Console, ContainerRun, Inspect, Listeners, PodRun, PodUsage},
};
use model::{InstanceId, Name, report::InstanceStats, stream::ContainerProcess};
use std::{
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::net::UnixListener,
    },
    path::PathBuf,
};

/// The maximum number of processes that are listed for one container, which bounds the response.
const PROCESSES_MAX: usize = 4096;

/// Implements [`Inspect`] for pods of application and system containers.
pub struct Inspector {
    options: Options,
    layout: CgroupLayout,
}

impl Inspector {
    /// Creates an inspector for the pods in the directories of `options`.
    pub fn new(options: Options) -> Result<Self> {
        Ok(Self { options, layout: CgroupLayout::detect()? })
    }

    fn find(&self, id: InstanceId, container: Option<&Name>) -> Result<ContainerRun> {
        let pod: PodRun = read_json(&PodPaths::new(&self.options, id).pod_file())?
            .ok_or_else(|| Error::text(format!("instance {id} is not on this server")))?;
        let wanted = |c: &ContainerRun| container.is_none_or(|name| c.name == *name);
        pod.containers.into_iter().find(wanted).ok_or_else(|| Error::text(format!("instance {id} has no container of that name")))
    }

    /// Returns the container's writable layer, or `None` if it has none yet, as in a pod without a saved configuration.
    fn upper(&self, id: InstanceId, container: Option<&Name>) -> Result<Option<Upper>> {
        let paths = PodPaths::new(&self.options, id);
        if !paths.pod_file().exists() {
            return Ok(None);
        }
        let container = self.find(id, container)?;
        let path = paths.container(&container.name).upper();
        let ids = container.user_namespace.then_some(IdRange { first: idmap::FIRST_HOST_ID, count: idmap::COUNT });
        Ok(path.is_dir().then_some(Upper { path, ids }))
    }

    fn root(&self, id: InstanceId, container: Option<&Name>) -> Result<PathBuf> {
        let paths = PodPaths::new(&self.options, id);
        let _mounts = paths.lock_mounts()?;
        let container = self.find(id, container)?;
        let asked =
            shim_client::connect(&paths.run).and_then(|connection| shim_client::send_request(connection, &Request::Status));
        if let Ok((_, Response::Running(running))) = asked {
            let pid = running.containers.iter().find(|c| c.name == container.name).and_then(|c| c.pid);
            let pid = pid.ok_or_else(|| Error::Retryable(format!("container {} is exiting", container.name)))?;
            return Ok(PathBuf::from(format!("/proc/{pid}/root")));
        }
        let view = paths.container(&container.name).view();
        if !rootfs::mounts_below(&view).contains(&view) {
            mount_stopped_root(&container, &paths)?;
        }
        Ok(view)
    }

    fn console(&self, id: InstanceId, container: Option<&Name>, whole: bool) -> Result<Console> {
        let shim = shim_client::connect(&PodPaths::new(&self.options, id).run)?;
        match shim_client::send_request(shim, &Request::Console { container: container.cloned(), whole })? {
            (stream, Response::Opened(ConsoleInfo { terminal, input, logged })) => {
                Ok(Console { stream, terminal, input, logged })
            }
            (_, Response::Refused(why)) => Err(Error::text(why)),
            (_, other) => Err(Error::text(format!("the pod's shim answered {other:?}"))),
        }
    }
}

fn not_running(id: InstanceId) -> driver::DriverError {
    driver::DriverError::retryable(format!("instance {id} does not run on this server"))
}

/// Mounts the root file system of a stopped container. This uses a separate thread, because mounting changes the working
/// directory.
fn mount_stopped_root(container: &ContainerRun, paths: &PodPaths) -> Result<()> {
    std::thread::scope(|scope| {
        let mounted = scope.spawn(|| {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS).map_err(|e| Error::call("leave the working directory", e))?;
            let space = container.user_namespace.then(idmap::create_namespace).transpose()?;
            let paths = paths.container(&container.name);
            let userns = space.as_ref().map(OwnedFd::as_fd);
            Rootfs { layers: &container.layers, paths: &paths, userns, volatile: false }.mount(&paths.view())
        });
        mounted.join().unwrap_or_else(|_| Err(Error::text("the mounting thread panicked")))
    })
}

impl Meter for Inspector {
    fn oom_kills(&self, id: InstanceId) -> driver::Result<u64> {
        Ok(self.layout.pod_oom_kills(&format!("{}/{id}", self.options.cgroup_parent)))
    }

    fn disk_io(&self, id: InstanceId) -> u64 {
        self.layout.disk_io(&format!("{}/{id}", self.options.cgroup_parent))
    }

    fn reading(&self, id: InstanceId, container: &Name) -> driver::Result<Reading> {
        self.layout.metrics(&format!("{}/{id}/{container}", self.options.cgroup_parent)).ok_or_else(|| not_running(id))
    }

    fn waits(&self, pod: Option<InstanceId>) -> driver::counters::Waits {
        use crate::cgroup::pressure::{of_cgroup, of_server};
        pod.map_or_else(of_server, |id| of_cgroup(&self.layout, &format!("{}/{id}", self.options.cgroup_parent)))
    }

    fn processes(&self, id: InstanceId, container: &Name) -> Vec<ContainerProcess> {
        let pids = self.layout.processes(&format!("{}/{id}/{container}", self.options.cgroup_parent));
        pids.into_iter().filter_map(procfs::describe).take(PROCESSES_MAX).collect()
    }
}

impl Listeners for Inspector {
    fn listeners(&self, id: InstanceId) -> driver::Result<Vec<UnixListener>> {
        let shim = shim_client::connect(&PodPaths::new(&self.options, id).run)?;
        Ok(shim_client::request_listeners(shim)?.into_iter().map(UnixListener::from).collect())
    }
}

impl Inspect for Inspector {
    fn stats(&self, id: InstanceId) -> driver::Result<InstanceStats> {
        let path = format!("{}/{id}", self.options.cgroup_parent);
        let there = self.layout.hierarchy("pids").is_some_and(|root| root.join(&path).is_dir());
        if !there {
            return Err(not_running(id));
        }
        Ok(self.layout.stats(&path))
    }

    fn usage(&self, id: InstanceId) -> driver::Result<PodUsage> {
        let used = self.layout.usage(&format!("{}/{id}", self.options.cgroup_parent));
        // All counters of a removed cgroup read as 0, which never happens while it has a process.
        if used == PodUsage::default() { Err(not_running(id)) } else { Ok(used) }
    }

    fn log_directory(&self, id: InstanceId) -> PathBuf {
        PodPaths::new(&self.options, id).log
    }

    fn pid_namespace(&self, id: InstanceId, container: &Name) -> driver::Result<PathBuf> {
        let shim = shim_client::connect(&PodPaths::new(&self.options, id).run)?;
        let pid = match shim_client::send_request(shim, &Request::Status)? {
            (_, Response::Running(running)) => running.containers.iter().find(|c| c.name == *container).and_then(|c| c.pid),
            _ => None,
        };
        let pid = pid.ok_or_else(|| Error::Retryable(format!("container {container} does not run")))?;
        Ok(PathBuf::from(format!("/proc/{pid}/ns/pid")))
    }

    fn root_directory(&self, id: InstanceId, container: Option<&Name>) -> driver::Result<PathBuf> {
        Ok(self.root(id, container)?)
    }

    fn attach(&self, id: InstanceId, container: Option<&Name>, whole: bool) -> driver::Result<Console> {
        Ok(self.console(id, container, whole)?)
    }

    fn writable_layer(&self, id: InstanceId, container: Option<&Name>) -> driver::Result<Option<Upper>> {
        Ok(self.upper(id, container)?)
    }

    fn root_host_id(&self, id: InstanceId, container: Option<&Name>) -> driver::Result<u32> {
        Ok(if self.find(id, container)?.user_namespace { idmap::FIRST_HOST_ID } else { 0 })
    }
}
