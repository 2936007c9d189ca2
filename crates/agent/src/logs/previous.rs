//! Keeps the logs of removed job instances, because users often need an instance's last output after it has been replaced. All
//! functions block.

use api::primitives::name::{InstanceId, Name};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The directory for previous instances' logs, inside the agent's state directory.
pub const PREVIOUS_LOGS_DIR: &str = "former";
/// The maximum number of instances whose logs are kept. The newest are preferred.
const MAX_INSTANCES: usize = 64;
/// The maximum total size of the retained logs, in bytes.
const MAX_TOTAL_BYTES: u64 = 64 << 20;
/// Separates the instance id from the instance name in a directory name. It cannot occur in either.
const SEPARATOR: char = '@';

/// Moves an instance's logs into the directory `root` before the instance is removed, and prunes old logs.
pub fn retain_logs(root: &Path, id: InstanceId, name: &str, logs: &Path) -> io::Result<()> {
    fs::create_dir_all(root)?;
    fs::rename(logs, root.join(format!("{id}{SEPARATOR}{}", name.replace('/', "."))))?;
    prune(root)
}

/// Returns the newest instance with this name whose logs were retained.
pub fn find(root: &Path, name: &str) -> Option<InstanceId> {
    let name = name.replace('/', ".");
    list_instances(root).into_iter().find(|one| one.name == name).map(|one| one.id)
}

/// Returns the directory of an instance's retained logs, and the container to show by default.
pub fn open(root: &Path, id: InstanceId) -> Option<(PathBuf, Name)> {
    let directory = list_instances(root).into_iter().find(|one| one.id == id)?.path;
    let files = fs::read_dir(&directory).ok()?.flatten();
    let names = files.filter_map(|file| Name::parse("container", file.file_name().to_str()?.strip_suffix(".log")?).ok());
    names.min().map(|first| (directory, first))
}

/// A removed instance whose logs were retained.
struct PreviousInstance {
    id: InstanceId,
    name: String,
    path: PathBuf,
}

/// Lists all instances with retained logs, newest first.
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

/// Deletes the oldest logs until the limits on count and total size are met.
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
