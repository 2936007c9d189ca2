//! Injects faults that last until their handle is dropped.

use crate::{Lab, OUTSIDE, Process};
use nix::sys::{signal::Signal, stat};
use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The writes per second of a server with a slow disk.
const SLOW_WRITES: u32 = 60;

/// A fault that is in place. Dropping it undoes the fault, also after a panic, because a frozen disk would block the clean-up.
pub struct Injected<'a>(Option<Box<dyn FnOnce() + 'a>>);

impl<'a> Injected<'a> {
    pub fn new(undo: impl FnOnce() + 'a) -> Self {
        Self(Some(Box::new(undo)))
    }
}

impl Drop for Injected<'_> {
    fn drop(&mut self) {
        if let Some(undo) = self.0.take() {
            undo();
        }
    }
}

/// Runs a command of the sandbox on a server, and its opposite when the result is dropped.
pub fn sandbox<'a>(lab: &'a Lab, server: &'a str, [harm, cure]: [&'static str; 2]) -> Injected<'a> {
    lab.sandbox(&[harm, server]).run().assert_code(0);
    Injected::new(move || drop(lab.sandbox(&[cure, server]).run().assert_code(0)))
}

/// Stops the processes on these servers whose command line contains `text`.
pub fn freeze(lab: &Lab, servers: &[&str], text: &str) -> Injected<'static> {
    let all = servers.iter().flat_map(|server| lab.processes(server));
    let frozen: Vec<Process> = all.filter(|process| process.argv.join(" ").contains(text)).collect();
    assert!(!frozen.is_empty(), "no process on {servers:?} has {text:?} in its command line");
    frozen.iter().for_each(|process| process.try_signal(Signal::SIGSTOP));
    Injected::new(move || frozen.iter().for_each(|process| process.try_signal(Signal::SIGCONT)))
}

/// Limits a server to a percentage of one core, and makes its flushes slow by limiting its writes to the disk.
pub fn slow_down(lab: &Lab, server: &str, percent: u32) -> Injected<'static> {
    let (root, own) = (Path::new("/sys/fs/cgroup"), format!("roost-sandbox/{}/{server}", lab.name()));
    let disk = whole_disk(&lab.server_dir(server)).unwrap_or_else(|error| panic!("the disk of {server} is unknown: {error}"));
    let quota = percent * 1_000;
    // Each entry has a file, its value during the fault, and its value afterwards.
    let mut limits = Vec::new();
    if root.join("cgroup.controllers").exists() {
        limits.push((root.join(&own).join("cpu.max"), quota.to_string(), "max".to_owned()));
        limits.push((root.join(&own).join("io.max"), format!("{disk} wiops={SLOW_WRITES}"), format!("{disk} wiops=max")));
    } else {
        limits.push((root.join("cpu").join(&own).join("cpu.cfs_quota_us"), quota.to_string(), "-1".to_owned()));
        // In version 1, the limit of a cgroup does not hold for its descendants.
        for group in directories(root.join("blkio").join(&own)) {
            limits.push((group.join("blkio.throttle.write_iops_device"), format!("{disk} {SLOW_WRITES}"), format!("{disk} 0")));
        }
    }
    for (file, during, _) in &limits {
        // The cgroup of a pod may have been removed meanwhile.
        assert!(fs::write(file, during).is_ok() || !file.exists(), "cannot write {during} to {}", file.display());
    }
    Injected::new(move || limits.iter().for_each(|(file, _, after)| drop(fs::write(file, after))))
}

/// Returns the numbers of the disk that has a path, such as `8:0`. The kernel limits whole disks, and no partitions.
fn whole_disk(path: &Path) -> io::Result<String> {
    let device = path.metadata()?.dev();
    let own = PathBuf::from(format!("/sys/dev/block/{}:{}", stat::major(device), stat::minor(device)));
    let disk = if own.join("partition").exists() { own.join("..") } else { own };
    Ok(fs::read_to_string(disk.join("dev"))?.trim().to_owned())
}

fn directories(top: PathBuf) -> Vec<PathBuf> {
    let children = fs::read_dir(&top).into_iter().flatten().flatten().map(|entry| entry.path()).filter(|path| path.is_dir());
    children.flat_map(directories).chain([top]).collect()
}

/// Makes the sandbox's switch drop the packets that match an expression of nftables, in which `$s1` is a server's address.
pub fn drop_packets<'a>(lab: &'a Lab, packets: &str) -> Injected<'a> {
    let define = |server: &String| format!("define {server} = {}\n", lab.address(server));
    let rules = format!("table bridge fault {{\nchain pass {{\ntype filter hook forward priority 0\n{packets} drop\n}}\n}}\n");
    let script = String::from_iter(lab.servers().iter().map(define)) + &rules;
    lab.exec_on(OUTSIDE, &["nft", "-f", "-"]).stdin(script).run().assert_code(0);
    Injected::new(move || drop(lab.exec_on(OUTSIDE, &["nft", "delete table bridge fault"]).run().assert_code(0)))
}
