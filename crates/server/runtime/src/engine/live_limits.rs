//! Changes the resource limits of a running pod.

use super::Engine;
use crate::{
    Result,
    cgroup::{block_io, boot_limits::BootLimits, limits, pod::PodShare},
    record::write_json,
};
use base::sync::IgnorePoison as _;
use model::{
    InstanceId, Name,
    spec::{ContainerKind, Limits},
};

impl Engine {
    /// Changes the resource limits of containers in a running pod, and updates the pod's saved configuration.
    pub fn update_limits(&self, id: InstanceId, wanted: &[(Name, Limits)]) -> Result<()> {
        let lock = self.inner.lock(id);
        let _held = lock.lock().ignore_poison();
        let (mut pod, _) = self.running_pod(id)?;
        let (layout, paths, before) = (self.shape(), self.inner.paths(id), PodShare::of(&pod.containers));
        for container in &mut pod.containers {
            let Some((_, new)) = wanted.iter().find(|(name, _)| *name == container.name) else { continue };
            let cgroup = format!("{}/{}", self.inner.cgroup(id), container.name);
            limits::apply(layout, &cgroup, new)?;
            block_io::update(layout, &cgroup, &container.limits.disks, &new.disks)?;
            if container.kind == ContainerKind::System {
                let settings = limits::replacing_settings(layout, &cgroup, new);
                let at_boot = BootLimits { layout, cgroup: &cgroup, settings, disks: &new.disks };
                at_boot.save(&paths.container(&container.name).lxc())?;
            }
            container.limits = new.clone();
        }
        PodShare::of(&pod.containers).apply(layout, &self.inner.cgroup(id), &before)?;
        write_json(&paths.pod_file(), &pod)
    }
}
