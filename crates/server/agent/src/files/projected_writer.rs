//! Writes containers' projected files: configs, secrets and inline texts from templates. A file is updated in place, so that a
//! container that has it mounted sees the new content. The container's process is then notified.

use crate::{
    engine::context::AgentContext,
    files::{
        bundles::PodBundles,
        projected::{FileVersions, containers_to_notify, host_path, mounts, versions},
    },
    pod::{desired::Desired, exec},
};
use base::supervise::Scope;
use base64::Engine as _;
use driver::DriverError;
use model::{
    Name,
    assignment::ProjectedText,
    primitives::name::InstanceId,
    spec::{ContainerTemplate, OnChange, ProjectedFile, Source},
    stream::ExecRequest,
};
use nix::{
    fcntl::{FallocateFlags, fallocate},
    mount::{MsFlags, mount},
};
use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use wire::encryption::Keys;

/// The directory for projected files, inside the run directory.
pub const PROJECTED_DIR: &str = "given";
/// The mount options of the tmpfs. The size limits all projected files together.
const TMPFS_OPTIONS: &str = "mode=700,size=256m";
/// The timeout for the command that a container runs after its files have changed.
const ON_CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// A file to be written.
struct PendingFile {
    host_path: PathBuf,
    file: ProjectedFile,
    text: ProjectedText,
}

/// The projected files to write for a pod, the containers to notify, and the versions that the pod has afterwards.
pub struct Delivery {
    files: Vec<PendingFile>,
    directories: Vec<PathBuf>,
    bundles: Option<Box<PodBundles>>,
    notifications: Vec<Notification>,
    versions: FileVersions,
}

/// A container to notify of changed files, and how.
struct Notification {
    container: Name,
    action: OnChange,
}

impl Delivery {
    /// Plans the update of a pod's projected files, which currently have the versions `current`. `None` means that the pod is not
    /// running yet, so no container is notified.
    pub fn new(told: Desired<'_>, current: Option<&FileVersions>, directory: &Path) -> Self {
        let versions = versions(told.template, told.file_sources);
        let one = |container: &ContainerTemplate| Notification {
            container: container.name.clone(),
            action: container.on_change.clone(),
        };
        let notifications =
            current.into_iter().flat_map(|had| containers_to_notify(told.template, had, &versions)).map(one).collect();
        let text = |source: &Source| match source {
            Source::Text(text) => Some(ProjectedText::Plain(text.as_str().into())),
            other => told.file_sources.get(&other.key()?).map(|given| given.text.clone()),
        };
        let all = told.template.containers.iter().flat_map(|container| container.files.iter().map(move |file| (container, file)));
        let files = all.filter_map(|(container, file)| {
            Some(PendingFile {
                host_path: host_path(container, directory, &file.path),
                file: file.clone(),
                text: text(&file.from)?,
            })
        });
        let own = told
            .template
            .containers
            .iter()
            .flat_map(|container| mounts(container, directory).into_iter().take(container.folders.len()));
        Self {
            files: files.collect(),
            directories: own.map(|mount| mount.source).collect(),
            bundles: None,
            notifications,
            versions,
        }
    }

    /// Adds the pod's bundle mounts.
    #[must_use]
    pub fn with_bundles(self, bundles: PodBundles) -> Self {
        Self { bundles: Some(Box::new(bundles)), ..self }
    }

    /// Writes the files, and deletes files that no longer belong in the projected directories. This blocks.
    pub fn write(&self, keys: &Keys) -> Result<(), DriverError> {
        let failed = |error: io::Error| DriverError::retryable(format!("files cannot be written: {error}"));
        for folder in &self.directories {
            DirBuilder::new().recursive(true).mode(0o755).create(folder).map_err(failed)?;
            for entry in fs::read_dir(folder).map_err(failed)?.flatten().map(|entry| entry.path()) {
                if self.files.iter().all(|writing| writing.host_path != entry) {
                    fs::remove_file(&entry).map_err(failed)?;
                }
            }
        }
        for PendingFile { host_path, file, text } in &self.files {
            let path = &file.path;
            let text = match text {
                ProjectedText::Plain(text) => text.as_bytes().to_vec(),
                ProjectedText::Sealed(text) => {
                    decrypt(keys, text).map_err(|why| DriverError::retryable(format!("{path}: {why}")))?
                }
            };
            write_in_place(host_path, file, &text)
                .map_err(|error| DriverError::retryable(format!("{path} cannot be written: {error}")))?;
        }
        self.bundles.as_ref().map_or(Ok(()), |bundles| bundles.write(keys))
    }
}

/// Returns the value of a sealed secret.
pub(super) fn decrypt(keys: &Keys, text: &str) -> Result<Vec<u8>, String> {
    let value = keys.open(text).map_err(|error| error.message)?;
    base64::engine::general_purpose::STANDARD.decode(value).map_err(|_| "the secret is not valid Base64".to_owned())
}

/// Overwrites a file in place, so that processes that have it open or mounted see the new text. During the write the file is
/// never empty, and never exceeds both its old and its new length.
fn write_in_place(place: &Path, file: &ProjectedFile, text: &[u8]) -> io::Result<()> {
    if let Some(parent) = place.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    let mut to = File::options().write(true).create(true).truncate(false).mode(0o600).open(place)?;
    fchown(&to, Some(file.uid), Some(file.gid))?;
    to.set_permissions(fs::Permissions::from_mode(file.mode))?;
    // Allocate the space first, so that a full tmpfs leaves the old text intact.
    if !text.is_empty() {
        fallocate(&to, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, (text.len() as u64).cast_signed())?;
    }
    to.write_all(text)?;
    to.set_len(text.len() as u64)
}

/// Writes a running pod's new files and notifies its containers.
pub async fn deliver(ctx: &Arc<AgentContext>, id: InstanceId, delivery: Delivery) -> Result<FileVersions, DriverError> {
    let own = Arc::clone(ctx);
    let delivery = Scope::blocking(move || delivery.write(&own.secrets).map(|()| delivery));
    let Delivery { notifications, versions, .. } = delivery.await.map_err(DriverError::retryable)??;
    for Notification { container, action } in notifications {
        notify_container(ctx, id, &container, &action).await.map_err(|why| {
            DriverError::retryable(format!("container {container} has new files, and could not be notified: {why}"))
        })?;
    }
    Ok(versions)
}

async fn notify_container(ctx: &Arc<AgentContext>, id: InstanceId, container: &Name, what: &OnChange) -> Result<(), String> {
    match what {
        // A restart is handled as a separate step.
        OnChange::Nothing | OnChange::Restart => Ok(()),
        OnChange::Signal(signal) => {
            let number = base::signals::number(signal).ok_or_else(|| format!("{signal:?} is not a signal"))?;
            let (runtime, name) = (exec::runtime(ctx, id).map_err(|error| error.message)?, container.clone());
            Scope::blocking(move || runtime.signal(id, Some(&name), number)).await?.map_err(|error| error.message)
        }
        OnChange::Exec(command) => {
            let request = ExecRequest::new(container.clone(), command.clone());
            exec::run_to_end(ctx, id, request, crate::overload::time_limit::TimeLimit::fixed(ON_CHANGE_TIMEOUT)).await
        }
    }
}

/// Creates the directory for projected files in the run directory and mounts a tmpfs on it. Secrets therefore never reach a disk,
/// even if the run directory is on one. Call this before running an agent.
pub fn mount_projected_tmpfs(run_dir: &Path) -> io::Result<()> {
    let directory = &run_dir.join(PROJECTED_DIR);
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let above = directory.parent().unwrap_or(directory);
    if fs::metadata(directory)?.dev() != fs::metadata(above)?.dev() {
        // A previous agent has already mounted the tmpfs, and containers may be using files in it.
        return Ok(());
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("tmpfs"), directory, Some("tmpfs"), flags, Some(TMPFS_OPTIONS)).map_err(io::Error::from)
}

/// Removes a pod's projected files, if there are any.
pub fn remove(directory: &Path, id: InstanceId) {
    if let Err(error) = fs::remove_dir_all(directory.join(id.to_string()))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%id, %error, "cannot remove the projected files of a container");
    }
}

/// Removes the projected files of all pods that are not in `known`.
pub fn remove_unknown(directory: &Path, known: &BTreeSet<InstanceId>) {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<InstanceId>().ok());
    ids.filter(|id| !known.contains(id)).for_each(|id| remove(directory, id));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;

    #[test]
    fn an_open_file_changes_in_place_as_root() {
        let folder = tempfile::tempdir().unwrap();
        let one = folder.path().join(InstanceId(1).to_string());
        let place = one.join("main/0");
        let own = |file: &Path| fs::metadata(file).map(|file| (file.uid(), file.gid())).unwrap();
        let (uid, gid) = own(folder.path());
        let file = ProjectedFile { path: "/a".to_owned(), from: Source::Text(String::new()), mode: 0o440, uid, gid };
        write_in_place(&place, &file, b"a long text").unwrap();
        let mut open = File::open(&place).unwrap();
        write_in_place(&place, &file, b"short").unwrap();
        let mut text = String::new();
        open.read_to_string(&mut text).unwrap();
        assert_eq!((text.as_str(), fs::metadata(&place).unwrap().permissions().mode() & 0o777), ("short", 0o440));
        let known = BTreeSet::from([InstanceId(1)]);
        remove_unknown(folder.path(), &known);
        assert!(place.exists());
        remove_unknown(folder.path(), &BTreeSet::new());
        assert!(!place.exists() && !one.exists());
    }
}
