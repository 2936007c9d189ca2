//! Tests that builds do not take down a site on the same server.

use lab::{Background, Client, Lab, OUTSIDE, Requests, eventually};
use nix::sys::signal::Signal;
use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(45);
/// The memory of the test's server, in bytes.
const SERVER_MEMORY: u64 = 1 << 30;
/// A command that prints [`READY`], which is not in the text of its step, and then keeps its build running.
const STAY: &str = "echo ready-$((6 * 7)); sleep 120";
const READY: &str = "ready-42";

/// Starts one small server. Its cgroup has a memory limit, so a build cannot exhaust the machine even if Roost sets none.
fn small_server() -> Lab {
    let lab = Lab::with_tiny(1);
    let groups = fs::read_to_string(format!("/proc/{}/cgroup", lab.init_pid("s1"))).unwrap();
    let path_of = |mark: &str| groups.lines().find_map(|line| Some(line.split_once(mark)?.1));
    let (root, path, memory, swap) = match path_of(":memory:/") {
        Some(path) => ("/sys/fs/cgroup/memory", path, "memory.limit_in_bytes", ("memory.memsw.limit_in_bytes", SERVER_MEMORY)),
        None => ("/sys/fs/cgroup", path_of("0::/").unwrap(), "memory.max", ("memory.swap.max", 0)),
    };
    let server: PathBuf = Path::new(root).join(path).ancestors().find(|one| one.ends_with("s1")).unwrap().to_owned();
    fs::write(server.join(memory), SERVER_MEMORY.to_string()).unwrap();
    // A kernel without swap accounting lacks this file.
    let _ = fs::write(server.join(swap.0), swap.1.to_string());
    lab
}

fn start_site(lab: &Lab) -> SocketAddr {
    lab.ok(&["addjob", "tiny", "1", "--name", "web", "-p", "8080:80", "--", "/bin/httpd", "-f", "-p", "80", "-h", "/www"]);
    let (site, outside) = ((lab.address("s1"), 8080).into(), lab.netns(OUTSIDE));
    eventually(TIMEOUT, "the site answers", || outside.run(|| Client::get(site)).is_ok());
    site
}

/// Starts a build with one command.
fn start_build(lab: &Lab, name: &str, command: &str) -> Background {
    let folder = lab.files().join(name);
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), format!("FROM tiny\nRUN {command}\n")).unwrap();
    lab.command(&["build", &folder.display().to_string()]).start()
}

fn wait_for_line(build: &Background, text: &str) {
    eventually(TIMEOUT, text, || build.stderr().contains(text));
}

fn cancel(build: Background) {
    build.signal(Signal::SIGINT);
    build.wait(TIMEOUT);
}

fn start_busy_build(lab: &Lab) -> Background {
    let cores = std::thread::available_parallelism().unwrap();
    let build = start_build(lab, "busy", &format!("for core in $(seq {cores}); do yes > /dev/null & done; {STAY}"));
    wait_for_line(&build, READY);
    build
}

/// Returns a command that allocates this many mebibytes, one at a time, and runs `then` while it holds them.
fn allocate(mebibytes: u32, then: &str) -> String {
    let fill = format!(r#"s = "x"; for (i = 0; i < 20; i++) s = s s; for (i = 0; i < {mebibytes}; i++) all[i] = s i"#);
    format!(r#"awk 'BEGIN {{ {fill}; system("{then}") }}'"#)
}

#[test]
fn a_site_survives_builds_that_take_all_memory_and_every_core() {
    let lab = small_server();
    let requests = Requests::start(&lab.netns(OUTSIDE), vec![start_site(&lab)]);
    let mut busy = start_busy_build(&lab);

    // Like a build tool, the shell outlives the killed process and exits with a code of its own.
    let greedy = start_build(&lab, "greedy", &format!("{} || exit 3", allocate(4096, "true")));
    // An emulated processor needs minutes to fill the memory.
    let greedy = greedy.wait(if std::env::var_os(lab::IN_VM_ENV).is_some() { TIMEOUT * 6 } else { TIMEOUT }).assert_code(1);
    for words in ["Dockerfile line 2", "ran out of memory", "M that the server can spare for builds", "roost.builds=true"] {
        assert!(greedy.stderr.contains(words), "{words}\n{greedy}");
    }
    assert!(busy.is_running(), "{}", busy.stderr());
    cancel(busy);
    requests.stop().assert_none_lost(10);
}

#[test]
fn a_small_build_does_not_wait_and_large_ones_take_turns() {
    let lab = small_server();
    let holder = start_build(&lab, "holder", &allocate(260, STAY));
    let slow: Vec<_> = (0..4).map(|number| start_build(&lab, &format!("slow{number}"), STAY)).collect();
    slow.iter().chain([&holder]).for_each(|build| wait_for_line(build, READY));
    start_build(&lab, "small", "grep -x 1000 /proc/self/oom_score_adj").wait(TIMEOUT).assert_code(0);
    slow.into_iter().for_each(cancel);

    // Builds get between half and three quarters of the server's memory, which is enough for either, but not for both.
    let large = start_build(&lab, "large", &allocate(520, "true"));
    wait_for_line(&large, "other builds took the memory");
    cancel(holder);
    large.wait(TIMEOUT).assert_code(0);
}

#[test]
#[ignore = "long: runs builds under emulation"]
fn a_site_survives_builds_on_cgroups_v2_as_well() {
    let own = std::env::current_exe().unwrap();
    let out = lab::Vm::new().run(&[own.to_str().unwrap(), "--color=never", "a_site_survives_builds_that_take"]).assert_code(0);
    assert!(out.stdout.contains("test result: ok. 1 passed"), "{out}");
}
