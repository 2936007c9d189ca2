//! Restores one file or directory into an existing volume. The volume's containers may keep running.

use super::{
    check,
    source::{Source, snapshot_of},
};
use crate::storage::backups::{BackupContext, Completion, session::Session};
use api::{
    ClusterState, Error, Name, Result,
    backup::{
        BackupRestore, Subject,
        contents::Contents,
        session::{Files, Merged, Order, Task},
    },
    error::sanitise_message,
};
use plan::backup::{
    contents,
    job::{template, volumes},
    path,
};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct FileRestore {
    /// The restic snapshot that has the file.
    snapshot: String,
    files: Files,
    /// The volume that the file is restored into.
    volume: String,
    server: Name,
}

impl FileRestore {
    pub fn plan(job: &BackupContext, source: &Source, asked: &BackupRestore) -> Result<Self> {
        let (subject, saved) = (&source.subject, &source.definitions.state);
        let container = source.parts.iter().find_map(|(server, contents)| Some((server, source.container(contents)?.1)));
        let pod = match subject {
            Subject::Container(_) => Some(container.ok_or_else(|| source.missing_subject_error())?.1.template.as_ref()),
            Subject::Job(name) => Some(template(saved, name).ok_or_else(|| source.missing_subject_error())?.as_ref()),
            _ => None,
        };
        let from = path::resolve(subject, pod, asked.path.as_deref().unwrap_or_default())?;
        let to = asked.to.as_deref().map_or_else(|| Ok(from.clone()), |text| path::resolve(subject, pod, text))?;
        // Other servers may have unrelated volumes of the same name.
        let has = |server: &Name, contents: &Contents| match subject {
            Subject::Job(name) => volumes(saved, name, server, &contents.volumes).contains(&from.volume),
            _ => {
                let is_near = container.is_none_or(|(home, _)| home == server) || saved.volumes.contains_key(&from.volume);
                is_near && contents.volumes.contains(&from.volume)
            }
        };
        let (origin, _) = source.origin(&Subject::Volume(from.volume.clone()), has)?;
        let state = job.cluster_state();
        let server = asked.server.clone().unwrap_or_else(|| holder(&state, subject, &to.volume, origin));
        let files = Files { volume: from.volume, from: from.path, to: to.path, replace: asked.replace };
        let restore = Self { snapshot: snapshot_of(&source.point, origin)?, files, volume: to.volume, server };
        restore.check(&state).map(|()| restore)
    }

    /// Returns the volume that the file is restored into.
    pub fn volume(&self) -> &str {
        &self.volume
    }

    pub fn summary(&self) -> String {
        sanitise_message(format!("{:?} in volume/{} on {}", self.files.to, self.volume, self.server))
    }

    fn check(&self, state: &ClusterState) -> Result<()> {
        let Self { volume, server, .. } = self;
        admit::container::check_server_alive(state, server)?;
        check::writable(state, &Subject::Volume(volume.clone()), server)?;
        if check::has_volume(state, volume, server) {
            return Ok(());
        }
        Err(Error::not_found(format!("server {server} has no volume {volume} to put the file in"))
            .hint(format!("name its server with --server, or restore all of it with --only volume/{volume}")))
    }

    pub const fn server(&self) -> &Name {
        &self.server
    }

    /// Restores the files. `is_repeated` means that an earlier manager may have restored them already.
    pub async fn run(&self, job: &BackupContext, is_repeated: bool) -> Result<Completion> {
        let mut session = Session::open(job, &self.server).await?;
        session.task::<Contents>(Task::Open(self.snapshot.clone())).await?;
        let state = job.cluster_state();
        self.check(&state)?;
        let storage = state.volumes.get(&self.volume).map(|volume| volume.storage.clone());
        session.set_activity("restoring files");
        let merged: Merged = session.order(Order::Merge { files: self.files.clone(), to: self.volume.clone(), storage }).await?;
        session.close().await;
        let remedy = if self.files.replace {
            "a file and a directory never replace each other, so choose another path with --to"
        } else {
            "overwrite with --replace, or choose another path with --to"
        };
        match merged {
            Merged { kept: 0, .. } => Ok(Completion::default()),
            Merged { restored: 0, .. } if !is_repeated => Err(Error::conflict(format!("{} exists: {remedy}", self.summary()))),
            Merged { kept, .. } => Ok(Completion {
                warnings: vec![format!("existing files were left as they are ({kept}): {remedy}")],
                ..Completion::default()
            }),
        }
    }
}

/// Returns the volume's current server: the one in its record, else the server of its container, else `origin`, which saved the
/// volume.
fn holder(state: &ClusterState, subject: &Subject, volume: &str, origin: &Name) -> Name {
    let whose = match subject {
        Subject::Container(_) if !state.volumes.contains_key(volume) => subject.clone(),
        _ if state.volumes.contains_key(volume) => Subject::Volume(volume.to_owned()),
        _ => return origin.clone(),
    };
    contents::servers(state, &whose).unwrap_or_default().into_iter().next().unwrap_or_else(|| origin.clone())
}
