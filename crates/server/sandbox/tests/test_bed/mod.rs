//! The test fixture: a sandbox with a unique name and directory that is always taken down, and helpers that list what it leaves
//! behind.

use sandbox::{Options, Sandbox};
use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::Output,
    sync::atomic::{AtomicU32, Ordering},
};
use tempfile::TempDir;

/// The options and temporary directory for one sandbox, which is taken down on drop.
pub struct TestBed {
    pub options: Options,
    dir: TempDir,
}

static NEXT: AtomicU32 = AtomicU32::new(0);

impl TestBed {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let name = format!("t{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let options = Options { name, base_dir: dir.path().join("base"), binary: helper() };
        Self { options, dir }
    }

    pub fn up(&self, servers: u16) -> Sandbox {
        Sandbox::create(self.options.clone(), servers).unwrap()
    }

    /// Describes every directory, mount, cgroup, process and link on this machine that belongs to the sandbox.
    pub fn leftovers(&self) -> Vec<String> {
        let mut left = Vec::new();
        let base = self.options.base_dir.to_string_lossy().into_owned();
        if self.options.base_dir.exists() {
            left.push(format!("directory {base}"));
        }
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        left.extend(mounts.lines().filter(|line| line.contains(&base)).map(|line| format!("mount {line}")));
        left.extend(groups_named(&self.options.name).iter().map(|dir| format!("control group {}", dir.display())));
        left.extend(processes(|text| text.contains(&base) || text.contains(&format!("/{}@", self.options.name))));
        let links = std::process::Command::new("ip").args(["-o", "link"]).output().unwrap();
        let links = String::from_utf8_lossy(&links.stdout).into_owned();
        left.extend(
            links.lines().filter(|line| line.contains(": ul0") || line.contains(": p1@")).map(|line| format!("link {line}")),
        );
        left
    }
}

impl Drop for TestBed {
    fn drop(&mut self) {
        if let Err(error) = Sandbox::remove(self.options.clone()) {
            eprintln!("the sandbox in {} stays: {error}", self.dir.path().display());
        }
    }
}

/// Returns the path of the `sandbox-helper` example, which Cargo builds with the tests.
fn helper() -> PathBuf {
    let deps = std::env::current_exe().unwrap();
    let helper = deps.parent().unwrap().parent().unwrap().join("examples/sandbox-helper");
    assert!(helper.exists(), "{} is missing: build the crate's examples too", helper.display());
    helper
}

/// Lists the cgroups of the sandbox with this name, in all hierarchies.
fn groups_named(name: &str) -> Vec<PathBuf> {
    let below = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten().map(|e| e.path()).collect::<Vec<_>>();
    let tops: Vec<PathBuf> = below(Path::new("/sys/fs/cgroup")).into_iter().chain([PathBuf::from("/sys/fs/cgroup")]).collect();
    let found = tops.iter().flat_map(|top| below(&top.join("roost-sandbox")));
    found.filter(|dir| dir.file_name().is_some_and(|n| n.to_string_lossy().starts_with(&format!("{name}@")))).collect()
}

/// Describes the running processes whose command line or cgroups match the filter.
fn processes(matches: impl Fn(&str) -> bool) -> Vec<String> {
    let pids = fs::read_dir("/proc").unwrap().flatten().filter_map(|e| e.file_name().to_string_lossy().parse::<u32>().ok());
    let described = pids.filter(|pid| *pid != std::process::id()).filter_map(|pid| {
        let read =
            |file: &str| fs::read(format!("/proc/{pid}/{file}")).map(|b| String::from_utf8_lossy(&b).replace('\0', " ")).ok();
        is_alive(Path::new(&format!("/proc/{pid}")))
            .then(|| format!("process {pid}: {} {}", read("cmdline").unwrap_or_default(), read("cgroup").unwrap_or_default()))
    });
    described.filter(|text| matches(text)).collect()
}

/// Whether a process exists and is not a zombie. The machine's init may be slow to reap zombies.
fn is_alive(proc: &Path) -> bool {
    let stat = fs::read_to_string(proc.join("stat")).unwrap_or_default();
    stat.rsplit(')').next().is_some_and(|rest| !rest.trim_start().starts_with('Z') && !rest.is_empty())
}

/// A process. Its start time tells it from a later process with the same id.
#[derive(Debug, PartialEq)]
pub struct Process {
    proc: PathBuf,
    start_ticks: u64,
}

impl Process {
    /// Returns the process with this directory in `/proc`, unless it has ended.
    fn running(proc: PathBuf) -> Option<Self> {
        let stat = fs::read_to_string(proc.join("stat")).ok()?;
        // The start time is field 22 of proc_pid_stat(5).
        let start_ticks = stat.rsplit(')').next()?.split_whitespace().nth(19)?.parse().ok()?;
        is_alive(&proc).then_some(Self { proc, start_ticks })
    }
}

/// Lists the processes that share a namespace with a running process. Call it before the namespaces end, because the kernel gives
/// their ids to other namespaces at once.
pub fn in_namespaces_of(pid: i32) -> Vec<Process> {
    let of =
        |proc: &Path| ["pid", "mnt", "net", "uts", "ipc", "cgroup"].map(|kind| fs::read_link(proc.join("ns").join(kind)).ok());
    let spaces = of(Path::new(&format!("/proc/{pid}"))).map(Option::unwrap);
    let all = fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| Process::running(entry.path()));
    all.filter(|process| of(&process.proc).iter().flatten().any(|space| spaces.contains(space))).collect()
}

/// Returns those of the processes that still run.
pub fn survivors(processes: &[Process]) -> Vec<Process> {
    processes.iter().filter_map(|old| Process::running(old.proc.clone()).filter(|now| now == old)).collect()
}

pub fn argv(words: &[&str]) -> Vec<OsString> {
    words.iter().map(OsString::from).collect()
}

/// Runs a program in a server.
pub fn run(sandbox: &Sandbox, server: &str, words: &[&str]) -> Output {
    sandbox.command(server, &argv(words)).unwrap().output().unwrap()
}

/// Runs a program in a server and returns its trimmed output. Panics if the program fails.
pub fn stdout_of(sandbox: &Sandbox, server: &str, words: &[&str]) -> String {
    let output = run(sandbox, server, words);
    assert!(output.status.success(), "{words:?} in {server}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Whether a ping from the server `from` to `address` gets a reply within a second.
pub fn pings(sandbox: &Sandbox, from: &str, address: &str) -> bool {
    run(sandbox, from, &["ping", "-n", "-q", "-c1", "-W1", address]).status.success()
}

/// Waits until `done` returns true. Panics after ten seconds.
pub fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    for _ in 0..1000 {
        if done() {
            return;
        }
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    panic!("not within ten seconds: {what}");
}
