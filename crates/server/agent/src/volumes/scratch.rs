//! The scratch directories of instances. Those in memory are separate tmpfs mounts beside the pod's projected files.

use crate::{engine::context::AgentContext, pod::run_spec::mount_run};
use driver::runtime::MountRun;
use model::{
    Bytes, InstanceId,
    spec::{ContainerTemplate, PodTemplate, ScratchDirectory},
    volume::anonymous::is_covered,
};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

/// The name of the directory that independent containers share as [`SHM_PATH`]. Users' directories cannot have this name.
const SHM: &str = "+shm";
const SHM_PATH: &str = "/dev/shm";
/// The size of that directory if no container asks for another. It is the default of Docker and Kubernetes.
const SHM_SIZE: Bytes = Bytes(64 << 20);

/// Returns the directory that the containers share as [`SHM_PATH`], if they do.
fn shared_memory(template: &PodTemplate) -> Option<ScratchDirectory> {
    let size = template.containers.iter().filter_map(|one| one.tuning.shm).max().or(Some(SHM_SIZE));
    (template.independent_containers && !template.shared.ipc).then_some(ScratchDirectory { memory: true, size })
}

/// The directories that hold one instance's scratch directories.
pub struct Scratch {
    pub disk: PathBuf,
    memory: PathBuf,
}

impl Scratch {
    pub fn of(ctx: &AgentContext, id: InstanceId) -> Self {
        let id = id.to_string();
        Self { disk: ctx.state_dir.join("pod-scratch").join(&id), memory: ctx.projected_dir.join(&id).join(".scratch") }
    }

    fn parent(&self, template: &PodTemplate, name: &str) -> &Path {
        let is_in_memory = name == SHM || template.scratch.get(name).is_some_and(|directory| directory.memory);
        if is_in_memory { &self.memory } else { &self.disk }
    }

    /// Returns a container's mounts of scratch directories.
    pub fn mounts(&self, template: &PodTemplate, container: &ContainerTemplate) -> Vec<MountRun> {
        let shm = shared_memory(template).filter(|_| !is_covered(container, SHM_PATH));
        let shm =
            shm.map(|_| MountRun { source: self.memory.join(SHM), subpath: None, target: SHM_PATH.to_owned(), read_only: false });
        container.scratch_mounts.iter().map(|one| mount_run(one, self.parent(template, &one.source))).chain(shm).collect()
    }

    /// Creates the missing directories, and returns the paths of all.
    pub fn create(&self, template: &PodTemplate) -> io::Result<Vec<PathBuf>> {
        let mut lasting = template.containers.iter().filter(|one| !one.init_container);
        let limit = lasting.try_fold(0, |sum: u64, one| Some(sum.saturating_add(one.limits.memory?.0)));
        let mut paths = Vec::new();
        let shm = shared_memory(template);
        let own = template.scratch.iter().map(|(name, directory)| (name.as_str(), directory));
        for (name, directory) in own.chain(shm.iter().map(|directory| (SHM, directory))) {
            let parent = self.parent(template, name);
            let path = parent.join(name);
            if !path.exists() {
                // The rename ensures that an interruption leaves no directory with the wrong mode.
                let new = parent.join(".new");
                DirBuilder::new().recursive(true).mode(0o700).create(&new)?;
                fs::set_permissions(&new, Permissions::from_mode(0o777))?;
                fs::rename(&new, &path)?;
            }
            if directory.memory && path.metadata()?.dev() == parent.metadata()?.dev() {
                let size = directory.size.map(|size| size.0).into_iter().chain(limit).min();
                let options = size.map_or_else(|| "mode=777".to_owned(), |size| format!("mode=777,size={size}"));
                mount(Some("tmpfs"), &path, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some(options.as_str()))?;
            }
            paths.push(path);
        }
        Ok(paths)
    }

    /// Discards all contents. The mount points are removed with the projected files.
    pub fn remove(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.memory).into_iter().flatten().flatten() {
            // This fails for a directory that is no longer mounted.
            let _ = umount2(&entry.path(), MntFlags::MNT_DETACH);
        }
        if self.disk.exists() { fs::remove_dir_all(&self.disk) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_writable_for_all_and_is_kept_until_it_is_removed() {
        let root = tempfile::tempdir().unwrap();
        let scratch = Scratch { disk: root.path().join("disk"), memory: root.path().join("memory") };
        let mut template = crate::testing::template();
        template.scratch.insert("work".to_owned(), Default::default());
        let work = scratch.create(&template).unwrap().remove(0);
        assert_eq!(work.metadata().unwrap().mode() & 0o777, 0o777);
        fs::write(work.join("file"), "").unwrap();
        scratch.create(&template).unwrap();
        assert!(work.join("file").exists());
        scratch.remove().unwrap();
        assert!(!scratch.disk.exists());
    }
}
