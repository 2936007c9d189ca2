//! A sandbox as a test's own cluster.

use crate::{
    Output, Process, RootFs, TestCommand, debian::base_cache, eventually_some, network::netns::Netns, server::processes,
};
use api::{
    path,
    view::{ContainerView, JobView, ServerView},
};
use base::sync::IgnorePoison as _;
use serde::de::DeserializeOwned;
use std::{
    collections::BTreeMap,
    ffi::OsStr,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

/// The pseudo server beside the cluster: the machine's own files, with a network of only the underlay.
pub const OUTSIDE: &str = "outside";
/// Names of the lab's sandboxes: this, the number of the test's process, a dash, a number.
const PREFIX: &str = "lab";
/// A container that is said to run may still be about to become its program.
const EXEC_TIMEOUT: Duration = Duration::from_secs(20);
/// How long making or removing a sandbox may take on a loaded machine.
const SANDBOX_TIMEOUT: Duration = Duration::from_secs(90);
/// Longest time to remove a sandbox. A disk that discards each freed block takes minutes to delete unpacked database images.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(400);

/// A sandbox of a test: a whole cluster, removed when this is dropped.
pub struct Lab {
    name: String,
    servers: u16,
    files: tempfile::TempDir,
    keep_sandbox: bool,
    resolvers: Mutex<BTreeMap<String, Ipv4Addr>>,
}

impl Lab {
    /// A cluster of servers `s1`, `s2`, …, all up. With `ROOST_LAB_KEEP` set it is left there for looking at.
    #[track_caller]
    pub fn up(servers: u16) -> Self {
        Self::up_with(servers, &[])
    }

    /// The same, with more said to `roost sandbox up`.
    #[track_caller]
    pub fn up_with(servers: u16, more: &[&str]) -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        remove_stale_sandboxes();
        let name = format!("{PREFIX}{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let files =
            tempfile::Builder::new().prefix("roost-lab-").tempdir().unwrap_or_else(|error| panic!("a temporary folder: {error}"));
        let lab = Self {
            name,
            servers,
            files,
            keep_sandbox: std::env::var_os("ROOST_LAB_KEEP").is_some(),
            resolvers: Mutex::default(),
        };
        let path = base_cache::path().to_string_lossy().into_owned();
        lab.sandbox(&[&["up", "--servers", &servers.to_string()], more].concat())
            .env("PATH", &path)
            .timeout(SANDBOX_TIMEOUT)
            .run()
            .assert_code(0);
        lab
    }

    /// [`Lab::up`], and the image [`Root::tiny`] under the name `tiny`.
    #[track_caller]
    pub fn with_tiny(servers: u16) -> Self {
        let lab = Self::up(servers);
        lab.import("tiny", RootFs::tiny());
        lab
    }

    /// The sandbox's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its servers' names.
    pub fn servers(&self) -> Vec<String> {
        (1..=self.servers).map(|n| format!("s{n}")).collect()
    }

    /// The address of a server on the underlay, as clients outside know it.
    pub fn address(&self, server: &str) -> Ipv4Addr {
        let index = server.trim_start_matches('s').parse().unwrap_or_else(|_| panic!("{server} is no server"));
        Ipv4Addr::new(10, 200, 0, index)
    }

    /// A folder on the machine, seen by the servers as well, that goes with the lab.
    pub fn files(&self) -> &Path {
        self.files.path()
    }

    /// A server's directory on the machine: `lib` is its `/var/lib/roost`, `run` its `/run`.
    pub fn server_dir(&self, server: &str) -> PathBuf {
        Path::new(path::SANDBOX_DIR).join(&self.name).join(server)
    }

    /// The API socket of a server.
    pub fn socket(&self, server: &str) -> PathBuf {
        self.server_dir(server).join("run/roost/api.sock")
    }

    /// A command of Roost, typed on the machine, to this cluster.
    pub fn command(&self, args: &[&str]) -> TestCommand {
        let mut command = Command::new(binary());
        command.args(args);
        TestCommand::new(command).env("ROOST_SOCKET", &self.socket("s1").display().to_string())
    }

    /// A command of Roost, typed on a server (or [`OUTSIDE`], where none runs).
    pub fn command_on(&self, server: &str, args: &[&str]) -> TestCommand {
        let own = binary();
        let words: Vec<&OsStr> = std::iter::once(own.as_os_str()).chain(args.iter().map(OsStr::new)).collect();
        self.exec_on(server, &words)
    }

    /// A program with its arguments, run on a server or [`OUTSIDE`].
    pub fn exec_on(&self, server: &str, argv: &[impl AsRef<OsStr>]) -> TestCommand {
        let mut command = Command::new(binary());
        command.args(["sandbox", "enter", "--name", &self.name, server, "--"]).args(argv);
        TestCommand::new(command)
    }

    /// `roost sandbox <verb> …` for this sandbox: `["kill", "s2"]`.
    pub fn sandbox(&self, words: &[&str]) -> TestCommand {
        let (verb, rest) = words.split_first().unwrap_or_else(|| panic!("a sandbox command has a verb"));
        let mut command = Command::new(binary());
        command.args(["sandbox", verb, "--name", &self.name]).args(rest);
        TestCommand::new(command)
    }

    /// Runs a command of Roost, whatever its exit code.
    #[track_caller]
    pub fn roost(&self, args: &[&str]) -> Output {
        self.command(args).run()
    }

    /// Runs a command of Roost that must exit with 0.
    #[track_caller]
    pub fn ok(&self, args: &[&str]) -> Output {
        self.roost(args).assert_code(0)
    }

    /// Runs a command of Roost that must exit with this code, having said why in one sentence that begins with `error: `.
    #[track_caller]
    pub fn fails(&self, args: &[&str], code: i32) -> Output {
        let out = self.roost(args).assert_code(code);
        assert!(out.stderr.lines().any(|line| line.starts_with("error: ") && line.len() > 12), "no sentence\n{out}");
        out
    }

    /// The answer of a command with `-o json` added, as a value of the API.
    #[track_caller]
    pub fn get<T: DeserializeOwned>(&self, args: &[&str]) -> T {
        let out = self.ok(&[args, &["-o", "json"]].concat());
        serde_json::from_str(&out.stdout).unwrap_or_else(|error| panic!("{error}\n{out}"))
    }

    /// The answer of a command with `-o json` added.
    #[track_caller]
    pub fn json(&self, args: &[&str]) -> serde_json::Value {
        self.get(args)
    }

    /// `roost ls`: every container and instance.
    #[track_caller]
    pub fn containers(&self) -> Vec<ContainerView> {
        self.get(&["ls"])
    }

    /// One container or instance by name; panics when there is none.
    #[track_caller]
    pub fn container(&self, name: &str) -> ContainerView {
        let found = self.containers().into_iter().find(|container| container.name == name);
        found.unwrap_or_else(|| panic!("no container {name} in `roost ls`"))
    }

    /// One job; panics when there is none.
    #[track_caller]
    pub fn job(&self, name: &str) -> JobView {
        self.get(&["showjob", name])
    }

    /// The instances of a job that are on a server.
    #[track_caller]
    pub fn instances_on(&self, job: &str, server: &str) -> Vec<ContainerView> {
        let mut all = self.job(job).instances;
        all.retain(|one| one.server.as_ref().is_some_and(|at| at.as_str() == server));
        all
    }

    /// `roost server list`.
    #[track_caller]
    pub fn server_views(&self) -> Vec<ServerView> {
        self.get(&["server", "list"])
    }

    /// Takes a root file system in as an image.
    #[track_caller]
    pub fn import(&self, name: &str, root: RootFs) {
        let file = self.files().join(format!("{name}.tar"));
        root.write(&file);
        self.ok(&["image", "import", &file.display().to_string(), "--name", name]);
    }

    /// Creates the file that a container's program waits for before it ends. That end may kill the command that created it.
    #[track_caller]
    pub fn release(&self, container: &str, file: &str) {
        let out = self.roost(&["exec", container, "--", "/bin/touch", file]);
        assert!([0, 137].contains(&out.code), "{out}");
    }

    /// `dig +short` on a server, asking that server's own DNS server: addresses of a name; none when there is no such name.
    #[track_caller]
    pub fn dig(&self, server: &str, name: &str) -> Vec<Ipv4Addr> {
        let resolver = format!("@{}", self.resolver(server));
        let out = self.exec_on(server, &["dig", &resolver, "+short", "+time=2", "+tries=2", name]).run().assert_code(0);
        out.stdout.lines().filter_map(|line| line.trim().parse().ok()).collect()
    }

    /// The address of a server's DNS server: the first of its containers' subnet. It needs the manager, the first time.
    #[track_caller]
    pub fn resolver(&self, server: &str) -> Ipv4Addr {
        let mut known = self.resolvers.lock().ignore_poison();
        if known.is_empty() {
            let first = |view: &ServerView| view.spec.subnet.hosts().next().unwrap_or(Ipv4Addr::UNSPECIFIED);
            known.extend(self.server_views().iter().map(|view| (view.spec.name.to_string(), first(view))));
        }
        known.get(server).copied().unwrap_or_else(|| panic!("{server} is no server"))
    }

    /// One GET from outside with `curl`, the body on standard output: `http://10.200.0.1:8080/`.
    pub fn curl(&self, url: &str) -> Output {
        self.exec_on(OUTSIDE, &["curl", "--silent", "--show-error", "--fail", "--max-time", "5", url]).run()
    }

    /// A server's network (or that of [`OUTSIDE`]) for threads of the test itself.
    #[track_caller]
    pub fn netns(&self, server: &str) -> Netns {
        Netns::from_pid(self.init_pid(server))
    }

    /// The network of a container, for threads of the test itself: that of the process which runs this, or soon will.
    #[track_caller]
    pub fn container_netns(&self, server: &str, argv: &[&str]) -> Netns {
        let find = || self.processes(server).into_iter().find(|process| process.argv.iter().eq(argv));
        Netns::from_pid(eventually_some(EXEC_TIMEOUT, &format!("{argv:?} on {server}"), find).pid)
    }

    /// The first process of a server, or the one that holds [`OUTSIDE`]'s network, as the machine numbers it.
    #[track_caller]
    pub fn init_pid(&self, server: &str) -> i32 {
        let file = Path::new(path::SANDBOX_DIR).join(&self.name).join("state.json");
        let text = std::fs::read(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let state: serde_json::Value =
            serde_json::from_slice(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let process = match server {
            OUTSIDE => state["switch"].clone(),
            _ => {
                let found = state["servers"].as_array().and_then(|all| all.iter().find(|one| one["name"] == server).cloned());
                found.unwrap_or_default()["init"].clone()
            }
        };
        let pid = process["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok());
        pid.unwrap_or_else(|| panic!("{server} is off, or not in sandbox {}", self.name))
    }

    /// Every process of a server, its containers' included, as the machine numbers them.
    #[track_caller]
    pub fn processes(&self, server: &str) -> Vec<Process> {
        processes::process_tree(self.init_pid(server))
    }

    /// The process of Roost's own with this first argument (`agent`, `manager`, `daemon`) on a server, if it runs.
    #[track_caller]
    pub fn roost_process(&self, server: &str, word: &str) -> Option<Process> {
        self.processes(server).into_iter().find(|process| process.is_roost(word))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if self.keep_sandbox {
            eprintln!("left for looking at: roost sandbox down --name {}", self.name);
            return;
        }
        if std::thread::panicking() {
            self.print_log_tails();
        }
        let out = self.sandbox(&["down"]).timeout(REMOVAL_TIMEOUT).run();
        // A panic within a panic would hide the first.
        assert!(out.code == 0 || std::thread::panicking(), "the sandbox does not go\n{out}");
    }
}

impl Lab {
    /// The ends of the servers' logs, for whoever reads why a test failed.
    fn print_log_tails(&self) {
        for server in self.servers() {
            for part in ["manager", "agent"] {
                let text =
                    std::fs::read_to_string(self.server_dir(&server).join(format!("lib/log/{part}.log"))).unwrap_or_default();
                let last: Vec<&str> = text.lines().rev().take(15).collect();
                last.iter().rev().for_each(|line| eprintln!("{server} {part}: {line}"));
            }
        }
    }
}

/// The binary under test: `ROOST_BIN`, else `roost` two directories above this test.
pub fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os("ROOST_BIN") {
        return path.into();
    }
    let test = std::env::current_exe().unwrap_or_else(|error| panic!("this test's own path: {error}"));
    let found = test.ancestors().nth(2).map(|dir| dir.join("roost")).filter(|file| file.exists());
    found.unwrap_or_else(|| panic!("no roost beside {}: cargo build -p roost, or set ROOST_BIN", test.display()))
}

/// Removes sandboxes of tests that were killed before they could.
fn remove_stale_sandboxes() {
    let names = std::fs::read_dir(path::SANDBOX_DIR).into_iter().flatten().flatten();
    for name in names.filter_map(|entry| entry.file_name().into_string().ok()) {
        let pid = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next()?.parse::<u32>().ok());
        if pid.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists()) && std::env::var_os("ROOST_LAB_KEEP").is_none() {
            let mut command = Command::new(binary());
            command.args(["sandbox", "down", "--name", &name]);
            // Several tests may sweep at once: the first one does it.
            TestCommand::new(command).timeout(SANDBOX_TIMEOUT).run();
        }
    }
}
