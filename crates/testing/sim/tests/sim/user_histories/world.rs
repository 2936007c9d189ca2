//! What can be seen between two steps: the objects that a user can list, and the marks on the disks.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

/// A number that one program has written once.
pub type Mark = u32;
pub type Marks = BTreeSet<Mark>;

/// The [`Place::directory`] of the files that a container has written outside its volumes.
pub const OWN_FILES: &str = "(its own files)";

#[derive(Clone, Debug, Default)]
pub struct World {
    pub listed: Listed,
    pub mounts: Vec<Mount>,
    /// The marks in every volume and directory of every server, including the servers that are off.
    pub disks: Vec<(Place, Marks)>,
    /// The entries in the trash of every server, oldest first.
    pub trash: Vec<TrashEntry>,
    /// The names of the running containers and instances, by server and process id.
    pub processes: BTreeMap<(String, u32), String>,
    /// The instances of a version that fails its health check. Their job replaces them without any command.
    pub failing: BTreeSet<String>,
    pub servers_off: Vec<String>,
    /// Whether every server is up, and no earlier change is still in progress.
    pub is_at_rest: bool,
}

impl World {
    /// Whether a container that a failed `docker compose up` has left under its temporary name runs with this data, which another
    /// container has too. As in Docker, a user may start both.
    pub fn runs_compose_leftover(&self, data: &str) -> bool {
        let is_id = |word: &str| word.len() == 12 && word.bytes().all(|digit| digit.is_ascii_hexdigit());
        let users = || self.mounts.iter().filter(|mount| mount.data == data && self.listed.containers.contains(&mount.reader));
        users().count() > 1 && users().any(|mount| mount.is_running && mount.reader.split('-').next().is_some_and(is_id))
    }

    /// Returns the newest entry of the trash with this [key](TrashEntry::key).
    pub fn newest_entry(&self, key: &str) -> Option<&TrashEntry> {
        self.trash.iter().rfind(|entry| key.split_once('/') == Some((&entry.kind, &entry.name)))
    }
}

/// An entry of the trash, as it is on a server's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrashEntry {
    /// The time of the deletion, in milliseconds.
    pub deleted: u64,
    pub id: String,
    pub kind: String,
    pub name: String,
    pub server: String,
    pub marks: Marks,
    /// The marks that a restore must bring back. A database that starts on a replica's data lacks the rows that were not applied.
    pub lasting: Marks,
}

impl TrashEntry {
    /// Returns a text such as `volume/data`. Unlike the id, it stays the same when a history is shrunk.
    pub fn key(&self) -> String {
        format!("{}/{}", self.kind, self.name)
    }

    pub fn is_container(&self) -> bool {
        self.kind == "container"
    }

    /// Returns the [`Place::directory`] that the data had.
    pub fn directory(&self) -> &str {
        if self.is_container() { OWN_FILES } else { &self.name }
    }
}

/// What the APIs list.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// The names of all containers and instances.
    pub instances: BTreeSet<String>,
    /// The names of the containers that belong to no job or database.
    pub containers: Vec<String>,
    pub jobs: Vec<String>,
    /// The jobs that have an earlier revision.
    pub changed_jobs: Vec<String>,
    pub volumes: Vec<String>,
    /// The server of each database's primary.
    pub databases: BTreeMap<String, String>,
    /// The kind and name of the object that each backup saves, such as `db/main`. The key is the name of the backup.
    pub backups: BTreeMap<String, String>,
    pub stacks: Vec<String>,
    /// The stacks that have an earlier revision.
    pub changed_stacks: Vec<String>,
    pub apps: Vec<String>,
    /// The name of each claim's data, and whether its PersistentVolume retains it.
    pub claims: BTreeMap<String, (String, bool)>,
    /// The name of each PersistentVolume's data, by the volume that it refers to.
    pub persistent_volumes: BTreeMap<String, String>,
    /// The claims whose PersistentVolumes are released.
    pub released: Vec<String>,
    /// The names of the data that an object needs, each with a description of that object.
    pub needed: Vec<(String, String)>,
    /// The replicas, copies and backups. The value of a backup is its repository.
    pub protection: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub server: String,
    /// The name of the volume or the directory.
    pub directory: String,
    pub path: PathBuf,
}

/// A place where a container or instance keeps data. It is listed, but need not run.
#[derive(Clone, Debug, Default)]
pub struct Mount {
    /// The name of the container or instance.
    pub reader: String,
    /// The name of the data that the user meant it to have.
    pub data: String,
    /// Where its runtime was told to find the data.
    pub place: Place,
    pub is_running: bool,
    /// Whether a new reader may lack the data. Each server has its own host directory, and its own volume of a job with several
    /// instances.
    pub may_start_empty: bool,
    pub marks: Marks,
}

/// Whether a name matches a pattern in which `*` stands for any text.
pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    name.strip_prefix(start)
        .is_some_and(|tail| (0..=tail.len()).any(|skip| tail.get(skip..).is_some_and(|end| matches(rest, end))))
}
