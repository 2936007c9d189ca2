//! Keeps the copy of a volume that a backup has made, its *mirror*, so that the next backup copies only the changes. All
//! functions block.
//!
//! A backup session moves the mirror into its scratch directory, and moves it back once restic has ended. Nothing else can change
//! or delete it meanwhile, and an interrupted session takes it along. A mirror is only a cache, which the worker checks against
//! the volume, so any part of it may be missing.

use super::locks::{VolumeLock, WAIT_TIMEOUT};
use crate::engine::{context::AgentContext, state::State};
use base::supervise::Scope;
use model::{
    backup::{Subject, contents, session::DATA},
    primitives::name::database_volume,
    resource::Kind,
};
use serde::Deserialize as _;
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The directory that holds the mirrors, inside the state directory.
const MIRRORS_DIR: &str = "backup-mirrors";

fn directory(ctx: &AgentContext, volume: &str) -> PathBuf {
    ctx.state_dir.join(MIRRORS_DIR).join(volume)
}

/// Lists the volumes that have a mirror which no session is using.
pub fn list(ctx: &AgentContext) -> BTreeSet<String> {
    super::names(&ctx.state_dir.join(MIRRORS_DIR))
}

/// Returns the paths of a mirror's tree and index between sessions.
fn kept_paths(directory: &Path) -> [PathBuf; 2] {
    [directory.join(DATA), directory.join("index")]
}

/// Returns the paths at which the worker expects a mirror's tree and index.
fn session_paths(scratch: &Path, volume: &str) -> [PathBuf; 2] {
    [scratch.join(DATA).join(contents::volume(volume)), scratch.join(contents::volume(volume))]
}

fn move_all(from: &[PathBuf; 2], to: &[PathBuf; 2]) -> io::Result<()> {
    from.iter().zip(to).try_for_each(|(from, to)| {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(to.parent().unwrap_or(to))?;
        fs::rename(from, to)
    })
}

/// Runs `work` on the locked directory of a mirror, and returns whether it succeeded. A failure never fails a backup.
fn with_lock(ctx: &AgentContext, volume: &str, wait: Duration, work: impl FnOnce(&Path) -> io::Result<()>) -> bool {
    let done = VolumeLock::with_timeout(ctx, volume, MIRRORS_DIR, wait).and_then(|_claim| work(&directory(ctx, volume)));
    done.inspect_err(|error| tracing::debug!(%error, volume, "a backup mirror was not moved or deleted")).is_ok()
}

/// Moves a volume's mirror, if it has one, into a session's scratch directory.
pub fn lend(ctx: &AgentContext, volume: &str, scratch: &Path) {
    with_lock(ctx, volume, Duration::ZERO, |kept| {
        kept.metadata()?;
        move_all(&kept_paths(kept), &session_paths(scratch, volume)).and(fs::remove_dir_all(kept))
    });
}

/// Keeps a session's copy of a volume as its mirror, if the worker has written its index and no other session was faster.
pub fn keep(ctx: &AgentContext, volume: &str, scratch: &Path) {
    let from = session_paths(scratch, volume);
    if from.iter().all(|path| path.exists()) {
        with_lock(ctx, volume, Duration::ZERO, |kept| move_all(&from, &kept_paths(kept)));
    }
}

/// Deletes a volume's mirror, and returns whether there was one.
pub fn discard(ctx: &AgentContext, volume: &str) -> bool {
    with_lock(ctx, volume, WAIT_TIMEOUT, |kept| fs::remove_dir_all(kept))
}

/// Starts to delete the mirrors of volumes that have left this server or that no backup saves.
pub fn discard_unneeded(ctx: &Arc<AgentContext>) {
    let kept = list(ctx);
    if kept.is_empty() {
        return;
    }
    let Some(needed) = saved_volumes(&ctx.lock()) else { return };
    for volume in kept.into_iter().filter(|name| !needed.contains(name) || ctx.volumes.join(name).symlink_metadata().is_err()) {
        let own = Arc::clone(ctx);
        let delete = move || with_lock(&own, &volume, Duration::ZERO, |kept| fs::remove_dir_all(kept));
        ctx.scope.job(async move { drop(Scope::blocking(delete).await) });
    }
}

/// Returns the volumes that a backup saves if they are on this server, or `None` without an assignment.
fn saved_volumes(state: &State) -> Option<BTreeSet<String>> {
    let assignment = state.assignment.as_ref()?;
    let section = assignment.section_value(Kind::Backup.as_str());
    let (mut volumes, mut owners) = (BTreeSet::new(), BTreeSet::new());
    for subject in section.and_then(|section| Vec::<Subject>::deserialize(section).ok()).unwrap_or_default() {
        match subject {
            Subject::Cluster => volumes.extend(state.usage.volumes.iter().cloned()),
            Subject::Volume(name) => volumes.extend([name]),
            Subject::Db(name) => volumes.extend([database_volume(&name)]),
            Subject::Container(name) | Subject::Job(name) => owners.extend([name.to_string()]),
            Subject::Config(_) | Subject::Secret(_) => {}
        }
    }
    for (id, told) in assignment.pods.keys().filter_map(|id| Some((*id, state.desired(*id)?))) {
        if told.pod.display.split('/').next().is_some_and(|owner| owners.contains(owner)) {
            volumes.extend(super::mounted_by(state, id, told.template));
        }
    }
    Some(volumes)
}
