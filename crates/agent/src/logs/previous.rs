//! Logs of jobs' instances that are gone: a program's last words are asked for when another is in its place already. Blocking.

use api::primitives::name::{InstanceId, Name};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Where they are, below the agent's state.
pub const PREVIOUS_LOGS_DIR: &str = "former";
/// So many instances' logs are kept, those of the youngest.
const MAX_INSTANCES: usize = 64;
/// All of them together are no larger, in bytes.
const MAX_TOTAL_BYTES: u64 = 64 << 20;
/// Between an instance's number and its name, in the name of its directory. It is in neither.
const SEPARATOR: char = '@';

/// Takes over the logs of an instance that is about to be removed.
pub fn retain_logs(root: &Path, id: InstanceId, name: &str, logs: &Path) -> io::Result<()> {
    fs::create_dir_all(root)?;
    fs::rename(logs, root.join(format!("{id}{SEPARATOR}{}", name.replace('/', "."))))?;
    prune(root)
}

/// The youngest instance of this name whose logs are kept.
pub fn find(root: &Path, name: &str) -> Option<InstanceId> {
    let name = name.replace('/', ".");
    list_instances(root).into_iter().find(|one| one.name == name).map(|one| one.id)
}

/// Where the logs of an instance are, and the container whose log that is when none is named.
pub fn open(root: &Path, id: InstanceId) -> Option<(PathBuf, Name)> {
    let directory = list_instances(root).into_iter().find(|one| one.id == id)?.path;
    let files = fs::read_dir(&directory).ok()?.flatten();
    let names = files.filter_map(|file| Name::parse("container", file.file_name().to_str()?.strip_suffix(".log")?).ok());
    names.min().map(|first| (directory, first))
}

/// One that is gone.
struct PreviousInstance {
    id: InstanceId,
    name: String,
    path: PathBuf,
}

/// All, the youngest first.
fn list_instances(root: &Path) -> Vec<PreviousInstance> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    let read = |entry: fs::DirEntry| {
        let (id, name) = entry.file_name().to_str()?.split_once(SEPARATOR).map(|(id, name)| (id.parse(), name.to_owned()))?;
        Some(PreviousInstance { id: id.ok()?, name, path: entry.path() })
    };
    let mut all: Vec<PreviousInstance> = entries.filter_map(read).collect();
    all.sort_by_key(|one| std::cmp::Reverse(one.id));
    all
}

/// Removes the oldest, as far as they are too many or too large.
fn prune(root: &Path) -> io::Result<()> {
    let mut left = MAX_TOTAL_BYTES;
    for (place, one) in list_instances(root).into_iter().enumerate() {
        let sizes = fs::read_dir(&one.path)?.flatten().filter_map(|file| file.metadata().ok()).map(|file| file.len());
        left = left.saturating_sub(sizes.sum());
        if place >= MAX_INSTANCES || left == 0 {
            fs::remove_dir_all(&one.path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retain_fake_log(root: &Path, id: u64, name: &str, size: u64) {
        let logs = root.join("pod");
        fs::create_dir_all(&logs).unwrap();
        let file = fs::File::create(logs.join("main.log")).unwrap();
        file.set_len(size).unwrap();
        retain_logs(&root.join("kept"), InstanceId(id), name, &logs).unwrap();
    }

    #[test]
    fn the_newest_instance_of_a_name_is_found_and_the_oldest_are_pruned() {
        let root = tempfile::tempdir().unwrap();
        let kept = root.path().join("kept");
        assert_eq!(find(&kept, "web/1"), None);
        for id in 1..=70 {
            retain_fake_log(root.path(), id, if id % 2 == 0 { "web/1" } else { "web/11" }, 10);
        }
        assert_eq!((find(&kept, "web/1"), find(&kept, "web/11")), (Some(InstanceId(70)), Some(InstanceId(69))));
        assert_eq!(fs::read_dir(&kept).unwrap().count(), MAX_INSTANCES);
        assert!(open(&kept, InstanceId(6)).is_none() && open(&kept, InstanceId(7)).is_some());
        let (directory, container) = open(&kept, InstanceId(70)).unwrap();
        assert!(directory.join(format!("{container}.log")).is_file());
        retain_fake_log(root.path(), 71, "web/1", MAX_TOTAL_BYTES / 2);
        retain_fake_log(root.path(), 72, "web/1", MAX_TOTAL_BYTES / 2 + 1);
        assert_eq!(fs::read_dir(&kept).unwrap().count(), 1, "together they are too large");
    }
}
