//! Resolves a pod's variables and bundle mounts from the bundles in its assignment and the facts of the instance.
//!
//! No error contains a value, and no type that holds one implements `Debug`.

mod directory;
mod inputs;
mod variables;

pub use directory::create_mount_points;

use crate::{identity::credentials::Credentials, pod::desired::Desired};
use driver::{
    DriverError,
    runtime::{MountRun, PodRun},
};
use inputs::{Inputs, Reader};
use model::{
    InstanceId,
    assignment::Assignment,
    collections::CollectMap as _,
    spec::{BundleMount, ContainerTemplate, PodTemplate},
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use wire::encryption::Keys;

/// Returns a container's bundle mounts, each with its directory below that of the pod's projected files.
fn places<'a>(container: &'a ContainerTemplate, pod_dir: &Path) -> Vec<(PathBuf, &'a BundleMount)> {
    let place = |index: usize| pod_dir.join(directory::BUNDLES_DIR).join(format!("{}.{index}", container.name));
    container.bundle_mounts.iter().enumerate().map(|(index, mount)| (place(index), mount)).collect()
}

/// Returns the runtime's mounts for a container's bundle mounts.
pub fn mounts(container: &ContainerTemplate, pod_dir: &Path) -> Vec<MountRun> {
    let all = places(container, pod_dir).into_iter().map(|(place, mount)| MountRun {
        source: directory::mount_source(&place, mount),
        subpath: None,
        target: Path::new("/").join(base::rooted_dir::relative(&mount.target)).display().to_string(),
        read_only: true,
    });
    all.collect()
}

/// Returns the directory of the service account's files, which the containers of a pod share.
fn account_place(pod_dir: &Path) -> PathBuf {
    pod_dir.join(directory::BUNDLES_DIR).join("account")
}

/// Returns the runtime's mount for the service account's files, if the container gets them unasked.
pub fn account_mount(credentials: &Credentials, container: &ContainerTemplate, pod_dir: &Path) -> Option<MountRun> {
    let target = credentials.automatic_mount(container)?.target;
    Some(MountRun { source: account_place(pod_dir), subpath: None, target, read_only: true })
}

/// A pod's bundles and bundle mounts, as of one assignment.
pub struct PodBundles {
    inputs: Inputs,
    mounts: Vec<(PathBuf, BundleMount)>,
}

impl PodBundles {
    /// Collects what a pod needs. `pod_dir` is the directory of its projected files.
    pub fn new(id: InstanceId, told: Desired<'_>, assignment: &Assignment, pod_dir: &Path) -> Self {
        let mounts = told.template.containers.iter().flat_map(|container| places(container, pod_dir));
        Self {
            inputs: Inputs::new(id, told, assignment),
            mounts: mounts.map(|(place, mount)| (place, mount.clone())).collect_map(),
        }
    }

    /// Adds the files of the pod's service account.
    #[must_use]
    pub fn with_account(mut self, told: Desired<'_>, credentials: Option<Arc<Credentials>>, pod_dir: &Path) -> Self {
        let Some(credentials) = credentials else { return self };
        let automatic = told.template.containers.iter().find_map(|container| credentials.automatic_mount(container));
        self.mounts.extend(automatic.map(|mount| (account_place(pod_dir), mount)));
        self.inputs.add_account(told.template, credentials);
        self
    }

    /// Leaves out the mounts of subpaths, which cannot be replaced while the pod runs.
    #[must_use]
    pub fn for_update(mut self) -> Self {
        self.mounts.retain(|(_, mount)| mount.subpath.is_none());
        self
    }

    /// Resolves the variables and commands of a pod that is about to start, and checks that its mounts are complete.
    pub fn prepare_start(&self, run: &mut PodRun, template: &PodTemplate, keys: &Keys) -> Result<(), DriverError> {
        let mut reader = Reader::new(&self.inputs, keys);
        for (container, template) in run.containers.iter_mut().zip(&template.containers) {
            variables::apply(container, template, &mut reader)?;
        }
        self.mounts.iter().try_for_each(|(_, mount)| directory::files(mount, &mut reader).map(drop))
    }

    /// Writes the mounts that have changed. A mount keeps its files while a bundle or key that it requires is missing. This blocks.
    pub fn write(&self, keys: &Keys) -> Result<(), DriverError> {
        let mut reader = Reader::new(&self.inputs, keys);
        for (place, mount) in &self.mounts {
            let files = match directory::files(mount, &mut reader) {
                Err(error) if error.is_waiting => continue,
                other => other?,
            };
            directory::write(place, mount, &files, self.inputs.fingerprint(mount))
                .map_err(|error| DriverError::retryable(format!("{} cannot be written: {error}", mount.target)))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
