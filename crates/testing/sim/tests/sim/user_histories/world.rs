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
    /// The names of the running containers and instances, by server and process id.
    pub processes: BTreeMap<(String, u32), String>,
    pub servers_off: Vec<String>,
    /// Whether every server is up, and no earlier change is still in progress.
    pub is_at_rest: bool,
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
    /// The name of each backup's subject.
    pub backups: BTreeMap<String, String>,
    pub stacks: Vec<String>,
    /// The stacks that have an earlier revision.
    pub changed_stacks: Vec<String>,
    pub apps: Vec<String>,
    /// The name of each claim's data, and whether its PersistentVolume retains it.
    pub claims: BTreeMap<String, (String, bool)>,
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
