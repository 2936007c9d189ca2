//! Keeps the logs of removed job instances, because users often need an instance's output after it has been replaced. All
//! functions block.
//!
//! The logs stay in the directory that the runtime wrote, which is renamed to `<id>@<name>@<removal time>@<first container>@<job
//! of the run>`. Keeping them therefore needs no free space and no index. Older agents wrote only the first two fields.

use super::instance::InstanceLogs;
use model::{
    collections::Order as _,
    primitives::{
        name::InstanceId,
        quantity::{Span, Timestamp},
    },
};
use std::{
    collections::{BTreeMap, VecDeque},
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

/// The directory for previous instances' logs, inside the agent's state directory.
pub const PREVIOUS_LOGS_DIR: &str = "former";
/// How long an instance's logs are kept after its removal.
const MAX_AGE: Span = Span::seconds(7 * 86_400);
/// The maximum number of instances whose logs are kept. It bounds the time that a search needs to open them all.
const MAX_INSTANCES: usize = 2_000;
/// The maximum total size of the retained logs, in bytes.
const MAX_TOTAL_BYTES: u64 = 1 << 30;
/// The retained logs also use at most the disk's size divided by this number.
const DISK_DIVISOR: u64 = 20;
/// Separates the fields of a directory name. It cannot occur in any of them.
const SEPARATOR: &str = "@";

/// Moves an instance's logs into the directory `root` before the instance is removed.
pub fn retain(root: &Path, logs: &InstanceLogs, now: Timestamp) -> io::Result<()> {
    let [container, run_of] = [&logs.main_container, &logs.run_of].map(|name| name.as_ref().map(ToString::to_string));
    let fields = [
        logs.id.to_string(),
        logs.name.replace('/', "."),
        now.0.to_string(),
        container.unwrap_or_default(),
        run_of.unwrap_or_default(),
    ];
    fs::create_dir_all(root)?;
    fs::rename(&logs.directory, root.join(fields.join(SEPARATOR)))
}

/// Returns the newest instance with this name whose logs were retained.
pub fn find(root: &Path, name: &str) -> Option<InstanceId> {
    list(root).into_iter().filter(|one| one.name == name).map(|one| one.id).max()
}

/// Returns the retained logs of an instance.
pub fn by_id(root: &Path, id: InstanceId) -> Option<InstanceLogs> {
    list(root).into_iter().find(|one| one.id == id)
}

/// Lists all instances with retained logs, in the order of their removal.
pub fn list(root: &Path) -> Vec<InstanceLogs> {
    let mut all: Vec<InstanceLogs> =
        fs::read_dir(root).into_iter().flatten().flatten().filter_map(|entry| parse(&entry)).collect();
    all.order_by_key(|one| (one.removed, one.id));
    all
}

fn parse(entry: &fs::DirEntry) -> Option<InstanceLogs> {
    let file_name = entry.file_name();
    let mut fields = file_name.to_str()?.split(SEPARATOR);
    let (id, name) = (fields.next()?.parse().ok()?, fields.next()?.replace('.', "/"));
    let removed = match fields.next() {
        Some(millis) => Timestamp(millis.parse().ok()?),
        // The directory's status last changed when an older agent renamed it.
        None => Timestamp(u64::try_from(entry.metadata().ok()?.ctime()).ok()?.saturating_mul(1000)),
    };
    let mut names = fields.map(|field| field.parse().ok());
    let (main_container, run_of) = (names.next().flatten(), names.next().flatten());
    Some(InstanceLogs { id, name, run_of, main_container, directory: entry.path(), removed: Some(removed) })
}

/// The state of the disk that decides how many logs it can keep.
#[derive(Clone, Copy, Debug)]
pub struct Disk {
    pub total_bytes: u64,
    /// The number of bytes that must be freed, because the disk is nearly full.
    pub missing_bytes: u64,
    /// The number of inodes that must be freed.
    pub missing_files: u64,
}

/// Deletes the logs that are too old, exceed the limits on count and size, or use space that the disk lacks.
pub fn prune(root: &Path, disk: Disk, now: Timestamp) -> io::Result<()> {
    let max_bytes = MAX_TOTAL_BYTES.min(disk.total_bytes / DISK_DIVISOR);
    // One large log must not displace all others, so it loses its oldest files instead.
    let sized = list(root).into_iter().map(|logs| (trim(&logs.directory, max_bytes / 2), logs));
    let (expired, kept): (Vec<_>, Vec<_>) = sized.partition(|(_, logs)| now.since(logs.removed.unwrap_or(now)) > MAX_AGE);
    let limits = Limits {
        bytes: max_bytes.min(kept.iter().map(|(bytes, _)| bytes).sum::<u64>().saturating_sub(disk.missing_bytes)),
        // Each instance has a directory and at least one file.
        instances: MAX_INSTANCES
            .min(kept.len().saturating_sub(usize::try_from(disk.missing_files.div_ceil(2)).unwrap_or(usize::MAX))),
    };
    let doomed = expired.iter().map(|(_, logs)| logs).chain(over_limits(&kept, limits));
    // Continue after a failure, so that one directory cannot keep all others on the disk.
    let failures: Vec<io::Error> = doomed.filter_map(|logs| fs::remove_dir_all(&logs.directory).err()).collect();
    failures.into_iter().next().map_or(Ok(()), Err)
}

/// Deletes the oldest rotated files in a directory until it has at most `max_bytes`, and returns its remaining size.
fn trim(directory: &Path, max_bytes: u64) -> u64 {
    let describe = |file: fs::DirEntry| {
        let age = file.path().extension().and_then(|number| number.to_str()?.parse::<u32>().ok());
        Some((age, file.metadata().ok()?.len(), file.path()))
    };
    let mut files: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().filter_map(describe).collect();
    files.sort();
    let mut total: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
    while total > max_bytes
        && let Some((Some(_), bytes, path)) = files.pop()
        && fs::remove_file(path).is_ok()
    {
        total -= bytes;
    }
    total
}

/// An instance's logs with their size in bytes.
type SizedLogs = (u64, InstanceLogs);

#[derive(Clone, Copy)]
struct Limits {
    bytes: u64,
    instances: usize,
}

/// Chooses the logs to delete from a list that has the oldest first. It always takes the oldest log of the job that has most,
/// so that a job which crashes or runs every minute does not displace the logs of the others.
fn over_limits(all: &[SizedLogs], limits: Limits) -> Vec<&InstanceLogs> {
    let mut jobs: BTreeMap<&str, (u64, VecDeque<&SizedLogs>)> = BTreeMap::new();
    for one in all {
        let (bytes, logs) = jobs.entry(one.1.owner()).or_default();
        *bytes += one.0;
        logs.push_back(one);
    }
    let (mut total, mut chosen) = (all.iter().map(|(bytes, _)| bytes).sum::<u64>(), Vec::new());
    while total > limits.bytes || all.len() - chosen.len() > limits.instances {
        let is_too_large = total > limits.bytes;
        let largest = jobs.values_mut().max_by_key(|(bytes, logs)| {
            let oldest = logs.front().map(|(_, logs)| std::cmp::Reverse(logs.removed));
            (if is_too_large { *bytes } else { logs.len() as u64 }, oldest)
        });
        let Some((bytes, logs)) = largest else { break };
        let Some((size, oldest)) = logs.pop_front() else { break };
        *bytes -= size;
        total -= size;
        chosen.push(oldest);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::name;

    /// A disk on which the logs may have 1,000 bytes.
    const DISK: Disk = Disk { total_bytes: 1_000 * DISK_DIVISOR, missing_bytes: 0, missing_files: 0 };

    fn instance(root: &Path, id: u64, display: &str) -> InstanceLogs {
        let (id, directory) = (InstanceId(id), root.join("pod"));
        InstanceLogs { id, name: display.to_owned(), run_of: None, main_container: None, directory, removed: None }
    }

    /// Retains logs that have files of these names and sizes. The instance's id is also the time of its removal.
    fn retain_files(root: &Path, logs: &InstanceLogs, files: &[(&str, u64)]) {
        fs::create_dir_all(&logs.directory).unwrap();
        for (file, size) in files {
            fs::File::create(logs.directory.join(file)).unwrap().set_len(*size).unwrap();
        }
        retain(root, logs, Timestamp(logs.id.0)).unwrap();
    }

    fn ids_after_pruning(root: &Path, disk: Disk, now: u64) -> Vec<u64> {
        prune(root, disk, Timestamp(now)).unwrap();
        list(root).iter().map(|one| one.id.0).collect()
    }

    #[test]
    fn logs_are_found_by_name_and_job_also_in_the_format_of_older_agents() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        assert_eq!(find(root, "web/1"), None);
        retain_files(root, &instance(root, 1, "web/1"), &[("main.log", 1)]);
        let run = InstanceLogs { run_of: Some(name("web")), main_container: Some(name("z")), ..instance(root, 3, "web-7/1") };
        retain_files(root, &run, &[("a.log", 1), ("z.log", 1)]);
        fs::create_dir(root.join("2@web.1")).unwrap();
        fs::write(root.join("2@web.1/main.log"), "").unwrap();
        assert_eq!((find(root, "web/1"), find(root, "web/11")), (Some(InstanceId(2)), None));
        assert!(list(root).iter().all(|one| one.job_among(&[name("web")]).is_some() && one.job_among(&[name("we")]).is_none()));
        let container =
            |id, requested: Option<&str>| by_id(root, InstanceId(id)).unwrap().container(requested.map(name).as_ref());
        assert_eq!([container(2, None), container(3, None)], [Some(name("main")), Some(name("z"))]);
        assert_eq!([container(3, Some("a")), container(3, Some("b"))], [Some(name("a")), None]);
        assert_eq!(ids_after_pruning(root, DISK, base::env::now_millis()), [2], "its age counts from the renaming");
    }

    #[test]
    fn logs_go_by_age_by_size_and_when_the_disk_is_full() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        for (id, display) in [(1, "old/1"), (2, "quiet/1"), (3, "loud/1"), (4, "loud/2"), (5, "loud/1"), (6, "loud/1")] {
            retain_files(root, &instance(root, id, display), &[("main.log", if id < 3 { 10 } else { 300 })]);
        }
        assert_eq!(ids_after_pruning(root, DISK, 10), [1, 2, 4, 5, 6], "the job with most gives way");
        assert_eq!(ids_after_pruning(root, DISK, MAX_AGE.0 + 2), [2, 4, 5, 6]);
        assert_eq!(ids_after_pruning(root, Disk { missing_bytes: 1, ..DISK }, 10), [2, 5, 6]);
        assert_eq!(ids_after_pruning(root, Disk { missing_files: 2, ..DISK }, 10), [2, 6]);
        retain_files(root, &instance(root, 7, "huge/1"), &[("main.log", 200), ("main.log.2", 200), ("main.log.10", 900)]);
        assert_eq!(ids_after_pruning(root, DISK, 10), [2, 6, 7]);
        assert_eq!(trim(&by_id(root, InstanceId(7)).unwrap().directory, u64::MAX), 400, "only its oldest file is gone");
        assert!(ids_after_pruning(root, Disk { missing_bytes: 5_000, ..DISK }, 10).is_empty());
    }

    #[test]
    fn the_runs_of_one_job_do_not_displace_the_logs_of_another() {
        let run = |id| InstanceLogs { run_of: Some(name("often")), ..instance(Path::new("/"), id, &format!("often-{id}/1")) };
        let all: Vec<_> =
            [instance(Path::new("/"), 1, "web/1")].into_iter().chain((2..9).map(run)).map(|logs| (0, logs)).collect();
        let chosen = over_limits(&all, Limits { bytes: 0, instances: 5 });
        assert_eq!(chosen.iter().map(|one| one.id.0).collect::<Vec<_>>(), [2, 3, 4]);
    }
}
