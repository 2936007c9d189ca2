//! Stands in for the backup worker and restic. A repository is in memory, and every server reaches it.
//!
//! A snapshot has the directories and regular files that were saved, without their owners, modes and times.

use crate::os::{self, Process};
use agent::BackupWorker;
use api::{
    Bytes, Error, Result,
    backup::{
        Findings, Repaired, RepositoryLock, ResticSnapshot, VolumeStats,
        contents::{self, Contents, STATE},
        session::{Access, DATA, Reply, Task},
    },
};
use serde::Serialize;
use serde_json::Value;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    io,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{io::DuplexStream, sync::oneshot, time::sleep};
use wire::framing::json_channel;

/// The time that each task takes. A worker that is killed within it has changed nothing.
const TASK_TIME: Duration = Duration::from_millis(20);
/// The size of the pipes between the agent and the worker, in bytes.
const PIPE_BYTES: usize = 64 << 10;

/// The entries below a directory, by relative path. A directory has no content.
pub type Tree = BTreeMap<PathBuf, Option<Vec<u8>>>;

/// What one `Save` task has put into a repository.
#[derive(Clone)]
pub struct Snapshot {
    pub listed: ResticSnapshot,
    pub files: Tree,
    contents: Contents,
    is_damaged: bool,
}

#[derive(Default)]
struct Repository {
    /// Oldest first.
    snapshots: Vec<Snapshot>,
    /// Locks that no process will remove. They block the tasks for which restic takes an exclusive lock.
    locks: Vec<RepositoryLock>,
    /// Whether the index lists corrupt data. As with restic, each new snapshot is then damaged too.
    has_bad_files: bool,
    /// Whether nothing can be written, not even a lock.
    is_full: bool,
}

thread_local! {
    /// The repositories, by location.
    static REPOSITORIES: RefCell<BTreeMap<String, Repository>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns the snapshots of a repository, oldest first.
pub fn snapshots(repository: &str) -> Result<Vec<Snapshot>> {
    with_repository(repository, |own| own.snapshots.clone())
}

/// Makes the volumes in a repository's snapshots unreadable. Everything else can still be read.
pub fn damage(repository: &str) -> Result<()> {
    with_repository(repository, |own| own.set_damaged(true))
}

/// Undoes [`damage`].
pub fn repair(repository: &str) -> Result<()> {
    with_repository(repository, |own| own.set_damaged(false))
}

/// Makes a repository refuse all writes until one of its snapshots is deleted.
pub fn fill(repository: &str) -> Result<()> {
    with_repository(repository, |own| own.is_full = true)
}

/// Undoes [`fill`].
pub fn make_room(repository: &str) -> Result<()> {
    with_repository(repository, |own| own.is_full = false)
}

/// Leaves a lock in a repository, as restic does when the machine `hostname` loses power.
pub fn lock(repository: &str, hostname: &str) -> Result<()> {
    with_repository(repository, |own| own.locks.push(RepositoryLock { id: hostname.to_owned(), hostname: hostname.to_owned() }))
}

/// Makes a repository's snapshots look like those of a cluster that was founded earlier.
pub fn disown(repository: &str) -> Result<()> {
    let (prefix, other) = (ResticSnapshot::tag("cluster", ""), ResticSnapshot::tag("cluster", 1));
    with_repository(repository, |own| {
        let tags = own.snapshots.iter_mut().flat_map(|snapshot| &mut snapshot.listed.tags);
        tags.filter(|tag| tag.starts_with(&prefix)).for_each(|tag| tag.clone_from(&other));
    })
}

fn with_repository<T>(location: &str, action: impl FnOnce(&mut Repository) -> T) -> Result<T> {
    let missing = || Error::not_found(format!("there is no repository in {location}"));
    REPOSITORIES.with_borrow_mut(|all| all.get_mut(location).map(action).ok_or_else(missing))
}

/// Starts a worker on the current machine. It is an [`agent::StartBackupWorker`].
pub fn start(scratch: &Path) -> Result<BackupWorker> {
    let data = scratch.join(DATA);
    fs::create_dir_all(&data).map_err(failed)?;
    let ((agents_end, own_end), (handle, killed)) = (tokio::io::duplex(PIPE_BYTES), oneshot::channel::<()>());
    Process::new("backup worker", &os::current().machine).spawn(async move {
        tokio::select! {
            biased;
            _ = killed => {}
            _ = serve(own_end, data) => {}
        }
    });
    Ok(BackupWorker::new(agents_end, handle))
}

async fn serve(stream: DuplexStream, data: PathBuf) -> Result<()> {
    let (mut tasks, mut replies) = json_channel::split(stream);
    let Access { repository, .. } = tasks.receive().await?;
    let mut worker = Worker { repository, data, sources: BTreeMap::new(), opened: None };
    loop {
        let task = tasks.receive().await?;
        sleep(TASK_TIME).await;
        replies.send(&Reply::Done(worker.run(task))).await?;
    }
}

struct Worker {
    repository: String,
    /// The directory that is saved as a snapshot, or restored from one.
    data: PathBuf,
    /// The directories of the last `Copy` task, by item.
    sources: BTreeMap<String, PathBuf>,
    /// The id of the snapshot that the last `Open` task selected.
    opened: Option<String>,
}

impl Worker {
    fn run(&mut self, task: Task) -> Result<Value> {
        match task {
            Task::Create => {
                REPOSITORIES.with_borrow_mut(|all| {
                    all.entry(self.repository.clone()).or_default();
                });
                Ok(Value::Null)
            }
            Task::List => encode(snapshots(&self.repository)?.into_iter().map(|one| one.listed).collect::<Vec<_>>()),
            Task::Copy(sources) => {
                self.sources = sources;
                self.copy().map_err(failed).and_then(encode)
            }
            Task::CatchUp => self.copy().map_err(failed).and_then(encode),
            Task::Discard(items) => items.iter().try_for_each(|item| self.discard(item)).map_err(failed).and_then(encode),
            Task::Save { host, tags, contents, state, .. } => {
                if let Some(state) = state {
                    let file = (PathBuf::from(STATE), Some(encode(state)?.to_string().into_bytes()));
                    write_tree(&Tree::from([file]), &self.data).map_err(failed)?;
                }
                encode(self.save(host, tags, *contents)?)
            }
            Task::Check => with_repository(&self.repository, |own| own.check())?.and_then(encode),
            Task::Repair => with_repository(&self.repository, Repository::repair)?.and_then(encode),
            Task::Locks => with_repository(&self.repository, |own| own.locks.clone()).and_then(encode),
            Task::Unlock(dead) => with_repository(&self.repository, |own| own.unlock(dead.as_deref())).and_then(encode),
            Task::Open(id) => {
                let contents = self.find(&id)?.contents;
                self.opened = Some(id);
                encode(contents)
            }
            Task::Stats(id) => encode(self.find(&id)?.stats()),
            Task::Fetch(only) => self.fetch(only.as_deref()).and_then(|()| encode(&self.data)),
            Task::State => serde_json::from_slice(&fs::read(self.data.join(STATE)).map_err(failed)?).map_err(failed),
            Task::Install { item, to, .. } => replace_tree(&self.data.join(item), &to).map_err(failed).and_then(encode),
            Task::Forget(ids) => with_repository(&self.repository, |own| own.forget(&ids))?.and_then(encode),
            Task::MakeRoom(ids) => with_repository(&self.repository, |own| own.delete(&ids)).and_then(encode),
            Task::Drop(ids) => with_repository(&self.repository, |own| own.forget(&ids))?.and_then(encode),
            Task::Merge { .. } => Err(Error::usage("the simulation does not restore single files")),
        }
    }

    fn copy(&self) -> io::Result<()> {
        self.sources.iter().try_for_each(|(item, from)| replace_tree(from, &self.data.join(item)))
    }

    fn discard(&mut self, item: &str) -> io::Result<()> {
        self.sources.retain(|copied, _| !Path::new(copied).starts_with(item));
        let copy = self.data.join(item);
        if copy.exists() { fs::remove_dir_all(copy) } else { Ok(()) }
    }

    fn find(&self, id: &str) -> Result<Snapshot> {
        let found = snapshots(&self.repository)?.into_iter().find(|one| one.listed.id == id);
        found.ok_or_else(|| Error::not_found(format!("the repository has no snapshot {id}")))
    }

    fn save(&self, hostname: String, tags: Vec<String>, contents: Contents) -> Result<String> {
        let files = read_tree(&self.data).map_err(failed)?;
        if let Some(gone) = contents.volumes.iter().find(|name| !files.contains_key(Path::new(&contents::volume(name)))) {
            return Err(Error::not_found(format!("volume {gone} has vanished")));
        }
        let id = format!("{:08x}", u32::from_le_bytes(base::env::random_bytes()));
        let size = ResticSnapshot::tag("size", files.values().flatten().map(Vec::len).sum::<usize>());
        let listed = ResticSnapshot { id: id.clone(), hostname, tags };
        let mut snapshot = Snapshot { listed, files, contents, is_damaged: false };
        let volumes = VolumeStats::tags(&snapshot.stats());
        snapshot.listed.tags.extend(volumes.into_iter().chain([size]));
        with_repository(&self.repository, |own| own.add(snapshot))?.map(|()| id)
    }

    fn fetch(&self, only: Option<&[String]>) -> Result<()> {
        let mut snapshot = self.find(self.opened.as_deref().ok_or_else(|| Error::failed("no snapshot is open"))?)?;
        snapshot.files.retain(|path, _| only.is_none_or(|items| items.iter().any(|item| path.starts_with(item))));
        snapshot.check()?;
        write_tree(&snapshot.files, &self.data).map_err(failed)
    }
}

impl Repository {
    fn set_damaged(&mut self, is_damaged: bool) {
        self.has_bad_files = is_damaged;
        self.snapshots.iter_mut().for_each(|snapshot| snapshot.is_damaged = is_damaged);
    }

    fn require_space(&self) -> Result<()> {
        if self.is_full { Err(Error::failed("the repository has no space left")) } else { Ok(()) }
    }

    fn lock_exclusively(&self) -> Result<()> {
        match self.locks.first() {
            Some(lock) => Err(Error::failed(format!("the repository is already locked by {}", lock.hostname))),
            None => self.require_space(),
        }
    }

    fn unlock(&mut self, dead: Option<&[String]>) {
        if dead.is_none_or(|dead| self.locks.iter().all(|lock| dead.contains(&lock.id))) {
            self.locks.clear();
        }
    }

    fn add(&mut self, snapshot: Snapshot) -> Result<()> {
        self.require_space()?;
        self.snapshots.push(Snapshot { is_damaged: self.has_bad_files, ..snapshot });
        Ok(())
    }

    fn damaged_snapshots(&self) -> BTreeSet<String> {
        self.snapshots.iter().filter(|one| one.check().is_err()).map(|one| one.listed.id.clone()).collect()
    }

    fn check(&self) -> Result<Option<Findings>> {
        self.lock_exclusively()?;
        let details: Vec<_> = self.snapshots.iter().filter_map(|one| Some(one.check().err()?.message)).collect();
        let snapshots = if self.has_bad_files { BTreeSet::new() } else { self.damaged_snapshots() };
        Ok((!details.is_empty()).then_some(Findings { has_bad_files: self.has_bad_files, snapshots, details }))
    }

    fn repair(&mut self) -> Result<Repaired> {
        self.lock_exclusively()?;
        self.has_bad_files = false;
        Ok(Repaired { changes: Vec::new(), snapshots: self.damaged_snapshots() })
    }

    /// Removes snapshots. Like restic, it then fails if one that is left lacks data.
    fn forget(&mut self, ids: &[String]) -> Result<()> {
        self.lock_exclusively()?;
        self.delete(ids);
        self.snapshots.iter().try_for_each(Snapshot::check)
    }

    fn delete(&mut self, ids: &[String]) {
        self.is_full &= ids.is_empty();
        self.snapshots.retain(|one| !ids.contains(&one.listed.id));
    }
}

impl Snapshot {
    fn check(&self) -> Result<()> {
        let has_volumes = self.files.keys().any(|path| path.starts_with(contents::volume("")));
        if self.is_damaged && has_volumes {
            Err(Error::failed(format!("snapshot {} is damaged", self.listed.id)))
        } else {
            Ok(())
        }
    }

    fn stats(&self) -> Vec<VolumeStats> {
        let stats = |name: &String| {
            let own: Vec<_> = self.files.iter().filter(|(path, _)| path.starts_with(contents::volume(name))).collect();
            let sizes: Vec<u64> = own.iter().filter_map(|(_, content)| Some(content.as_ref()?.len() as u64)).collect();
            VolumeStats {
                name: name.clone(),
                size: Bytes(sizes.iter().sum()),
                files: Some(sizes.len() as u64),
                digest: format!("{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(own)),
                born: None,
                record: self.contents.records.get(name).copied(),
            }
        };
        self.contents.volumes.iter().map(stats).collect()
    }
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::failed(error.to_string())
}

fn encode(value: impl Serialize) -> Result<Value> {
    api::json::to_value(value).map_err(failed)
}

/// Reads everything below a directory.
pub fn read_tree(top: &Path) -> io::Result<Tree> {
    let (mut tree, mut pending) = (Tree::new(), vec![PathBuf::new()]);
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(top.join(&directory))? {
            let path = directory.join(entry?.file_name());
            let content = if top.join(&path).is_dir() { None } else { Some(fs::read(top.join(&path))?) };
            pending.extend(content.is_none().then(|| path.clone()));
            tree.insert(path, content);
        }
    }
    Ok(tree)
}

fn write_tree(tree: &Tree, top: &Path) -> io::Result<()> {
    fs::create_dir_all(top)?;
    tree.iter().try_for_each(|(path, content)| {
        let path = top.join(path);
        let Some(content) = content else { return fs::create_dir_all(path) };
        fs::create_dir_all(path.parent().unwrap_or(top)).and_then(|()| fs::write(&path, content))
    })
}

/// Makes `to` a copy of `from`. Like the real worker, it skips a source that does not exist.
fn replace_tree(from: &Path, to: &Path) -> io::Result<()> {
    if !from.exists() {
        return Ok(());
    }
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    write_tree(&read_tree(from)?, to)
}
