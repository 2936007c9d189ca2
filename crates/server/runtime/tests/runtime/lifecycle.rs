//! Tests for the pod life cycle: start, exit, stop, restart and removal.

use crate::test_bed::{NO_GRACE, TestBed, request, until};
use driver::runtime::{ContainerRun, Inspect as _, MountRun, PodState, PodStatus, StartState};
use model::{
    Name,
    primitives::quantity::Span,
    spec::{Condition, StartDependency},
};
use std::time::{Duration, Instant};

pub fn a_pod_runs_is_observed_and_stops(bed: &mut TestBed) {
    let pod = bed.pod("trap 'echo bye; exit 7' TERM; echo hello; while :; do sleep 0.05; done");
    let status = bed.rt().ensure(&pod).unwrap();
    assert_eq!(status.state, PodState::Running);
    assert!(status.started.is_some());
    bed.until_logged(pod.id, "hello");
    let again = bed.rt().ensure(&pod).unwrap();
    assert_eq!((again.pid, again.state), (status.pid, PodState::Running), "one that runs is left alone");
    let begin = Instant::now();
    let stopped = bed.rt().stop(pod.id, Span::seconds(10)).unwrap();
    assert!(begin.elapsed() < Duration::from_secs(5));
    assert_eq!(stopped.state, PodState::Stopped);
    assert_eq!(stopped.exit_code, Some(bed.reported_code(7)));
    assert!(bed.log(pod.id, "main").contains(&"bye".to_owned()));
    assert_eq!(bed.ended.recv_timeout(Duration::from_secs(5)).unwrap(), pod.id);
    until("the shim is gone", || bed.shims().is_empty());
}

pub fn exit_codes_output_and_environment_come_through(bed: &mut TestBed) {
    let pod = bed.pod("echo out $COLOUR; echo err >&2; hostname; cat /etc/hosts /etc/resolv.conf; exit 42");
    assert_eq!(bed.run(&pod), (Some(bed.reported_code(42)), None));
    let log = bed.log(pod.id, "main");
    for line in ["out blue", "!err", "c1", "10.9.8.7\tc1", "nameserver 10.9.8.1"] {
        assert!(log.contains(&line.to_owned()), "{line}: {log:?}");
    }
    assert_eq!(bed.ended.recv_timeout(Duration::from_secs(5)).unwrap(), pod.id);
}

pub fn a_pod_that_ignores_sigterm_is_killed_after_its_grace(bed: &mut TestBed) {
    let pod = bed.pod("trap '' TERM; echo ready; while :; do sleep 0.05; done");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let begin = Instant::now();
    let stopped = bed.rt().stop(pod.id, Span::millis(400)).unwrap();
    let took = begin.elapsed();
    assert!(took >= Duration::from_millis(400) && took < Duration::from_secs(5), "{took:?}");
    assert_eq!(stopped.exit_code, Some(137));
    assert_eq!(stopped.state, PodState::Stopped);
}

pub fn files_are_kept_over_stop_and_start(bed: &mut TestBed) {
    let pod = bed.pod("cat /kept; echo once >> /kept; echo ready; trap 'exit 0' TERM; while :; do sleep 0.05; done");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    bed.rt().stop(pod.id, Span::seconds(5)).unwrap();
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "once");
    assert!(!bed.layer.join("kept").exists(), "layers are never written");
    bed.rt().stop(pod.id, NO_GRACE).unwrap();
}

pub fn removing_leaves_nothing(bed: &mut TestBed) {
    let pod = bed.pod("echo ready; sleep 600 & sleep 600");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    assert!(!bed.leftovers().is_empty(), "the test sees what is there");
    bed.rt().remove(pod.id).unwrap();
    until("the shim is gone", || bed.shims().is_empty());
    assert_eq!(bed.leftovers(), Vec::<String>::new());
    bed.rt().remove(pod.id).unwrap();
    assert!(bed.rt().observe().unwrap().is_empty());
}

pub fn signals_reach_the_main_process(bed: &mut TestBed) {
    let pod = bed.pod("trap 'echo hup' HUP; echo ready; while :; do sleep 0.05; done");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    bed.rt().signal(pod.id, None, libc::SIGHUP).unwrap();
    bed.until_logged(pod.id, "hup");
}

pub fn a_frozen_pod_is_paused_and_can_be_stopped(bed: &mut TestBed) {
    let pod = bed.pod("trap 'exit 0' TERM; while :; do echo tick; sleep 0.02; done");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "tick");
    bed.rt().freeze(pod.id, true).unwrap();
    assert_eq!(bed.status(pod.id).state, PodState::Frozen);
    std::thread::sleep(Duration::from_millis(100));
    let before = bed.log(pod.id, "main").len();
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(bed.log(pod.id, "main").len(), before);
    assert!(bed.rt().exec(pod.id, &request(&["true"])).err().unwrap().message.contains("frozen"));
    bed.rt().freeze(pod.id, false).unwrap();
    until("it ticks again", || bed.log(pod.id, "main").len() > before);
    bed.rt().freeze(pod.id, true).unwrap();
    assert_eq!(bed.rt().stop(pod.id, Span::seconds(5)).unwrap().state, PodState::Stopped);
}

pub fn a_failed_start_reports_why_and_leaves_nothing_running(bed: &mut TestBed) {
    for (program, code, words) in [
        ("nonesuch", 127, "\"nonesuch\" is not in the container's PATH"),
        ("/bin/nonesuch", 127, "does not exist in the container"),
        ("/bin/data", 126, "cannot be executed"),
    ] {
        let mut pod = bed.pod("");
        pod.containers[0].argv = vec![program.to_owned()];
        let error = bed.rt().ensure(&pod).unwrap_err();
        assert!(error.message.contains(words), "{}", error.message);
        assert!(!error.retryable);
        let status = bed.status(pod.id);
        assert_eq!((status.state, status.exit_code), (PodState::Stopped, Some(code)));
        bed.rt().remove(pod.id).unwrap();
    }
    let mut pod = bed.pod("true");
    pod.containers[0].user = "nobody-here".to_owned();
    let error = bed.rt().ensure(&pod).unwrap_err();
    assert!(error.message.contains("there is no user \"nobody-here\""), "{}", error.message);
    bed.rt().remove(pod.id).unwrap();
    until("no shim is left", || bed.shims().is_empty());
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

pub fn bind_mounts_are_writable_or_read_only(bed: &mut TestBed) {
    let data = bed.dir.path().join("data");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("in"), "from outside\n").unwrap();
    let mut pod = bed.pod("cat /data/in; echo x > /data/out && echo written; echo x > /fixed/out || echo refused; echo done");
    let mount = |target: &str, read_only| MountRun { subpath: None, source: data.clone(), target: target.to_owned(), read_only };
    pod.containers[0].mounts = vec![mount("/data", false), mount("/fixed", true)];
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "done");
    let log = bed.log(pod.id, "main");
    for line in ["from outside", "written", "refused"] {
        assert!(log.contains(&line.to_owned()), "{line}: {log:?}");
    }
    assert!(data.join("out").exists());
}

/// Stopping or removing a pod succeeds even if the pod exits by itself at the same moment.
pub fn a_pod_that_is_just_ending_is_stopped(bed: &mut TestBed) {
    for delay in (0..20).map(|n| std::time::Duration::from_micros(n * 800)) {
        let pod = bed.pod("exit 3");
        bed.rt().ensure(&pod).unwrap();
        std::thread::sleep(delay);
        bed.rt().remove(pod.id).unwrap();
    }
}

/// A tmpfs that stays mounted until this value is dropped.
struct TmpfsMount(std::path::PathBuf);

impl TmpfsMount {
    fn new(path: &std::path::Path) -> Self {
        std::fs::create_dir_all(path).unwrap();
        nix::mount::mount(Some("tmpfs"), path, Some("tmpfs"), nix::mount::MsFlags::empty(), Some("size=64k")).unwrap();
        Self(path.to_owned())
    }
}

impl Drop for TmpfsMount {
    fn drop(&mut self) {
        nix::mount::umount2(&self.0, nix::mount::MntFlags::MNT_DETACH).unwrap();
    }
}

/// Read-only also applies to file systems that are mounted below the source, as when a user mounts the server's `/`.
pub fn nothing_below_a_read_only_mount_can_be_written(bed: &mut TestBed) {
    let data = bed.dir.path().join("data");
    let below = TmpfsMount::new(&data.join("below"));
    std::fs::write(data.join("file"), "").unwrap();
    for user_namespace in [false, true] {
        let mut pod = bed.pod("for f in /all/x /all/below/x /one; do echo x >$f || echo refused; done; echo x >/rw/x; echo done");
        let mount = |name: &str, target: &str, read_only| MountRun {
            subpath: None,
            source: data.join(name),
            target: target.to_owned(),
            read_only,
        };
        pod.containers[0].mounts = vec![mount("", "/all", true), mount("file", "/one", true), mount("below", "/rw", false)];
        pod.containers[0].user_namespace = user_namespace;
        bed.rt().ensure(&pod).unwrap();
        bed.until_logged(pod.id, "done");
        let refused = bed.log(pod.id, "main").iter().filter(|line| *line == "refused").count();
        assert_eq!((refused, below.0.join("x").exists()), (3, true), "{:?}", bed.log(pod.id, "main"));
        std::fs::remove_file(below.0.join("x")).unwrap();
        bed.rt().remove(pod.id).unwrap();
    }
}

/// A mount below another mount is visible, in whichever order the two are listed.
pub fn mounts_within_mounts_are_seen(bed: &mut TestBed) {
    let folder = |name: &str| {
        let path = bed.dir.path().join(name);
        std::fs::create_dir_all(path.join("b/c")).unwrap();
        std::fs::write(path.join("name"), format!("{name}\n")).unwrap();
        path
    };
    let all = [("/a", folder("one")), ("/a/b", folder("two")), ("/a/b/c", folder("three"))];
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let mut pod = bed.pod("cat /a/name /a/b/name /a/b/c/name; echo done");
        let mount = |(target, source): &(&str, std::path::PathBuf)| MountRun {
            subpath: None,
            source: source.clone(),
            target: (*target).to_owned(),
            read_only: false,
        };
        pod.containers[0].mounts = order.iter().map(|index: &usize| mount(&all[*index])).collect();
        bed.rt().ensure(&pod).unwrap();
        bed.until_logged(pod.id, "done");
        assert_eq!(bed.log(pod.id, "main")[..3], ["one", "two", "three"], "{order:?}");
    }
}

#[test]
fn a_container_can_raise_its_open_file_limit() {
    let bed = TestBed::app();
    let pod = bed.pod("ulimit -S -n; ulimit -H -n; (ulimit -S -n $(ulimit -H -n) && echo raised); sleep 600");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "raised");
    let log = bed.log(pod.id, "main");
    assert_eq!(log[0], "1024");
    assert!(log[1].parse::<u64>().unwrap() > 1024, "{log:?}");
    assert_eq!(bed.exec(pod.id, &["sh", "-c", "ulimit -S -n"]).1, "1024\n");
}

#[test]
fn a_working_directory_is_made() {
    let bed = TestBed::app();
    let mut pod = bed.pod("echo $HOME $PWD");
    pod.containers[0].workdir = "/srv/made".to_owned();
    assert_eq!(bed.run(&pod), (Some(0), None));
    assert_eq!(bed.log(pod.id, "main"), ["/root /srv/made"]);
}

#[test]
fn a_root_can_be_read_only() {
    let bed = TestBed::app();
    let mut pod = bed.pod("echo x > /file || echo refused; echo x > /dev/shm/file && echo written");
    pod.containers[0].read_only = true;
    bed.run(&pod);
    let log = bed.log(pod.id, "main");
    assert!(log.contains(&"refused".to_owned()) && log.contains(&"written".to_owned()), "{log:?}");
}

#[test]
fn many_layers_are_one_root() {
    let bed = TestBed::app();
    let mut pod = bed.pod("cat /number; ls / | grep -c layer");
    for n in 0..200 {
        let layer = bed.dir.path().join(format!("a-long-name-of-a-directory-as-digests-are-{n:064}"));
        std::fs::create_dir(&layer).unwrap();
        std::fs::write(layer.join(format!("layer{n}")), "").unwrap();
        std::fs::write(layer.join("number"), format!("{n}\n")).unwrap();
        pod.containers[0].layers.push(layer);
    }
    assert_eq!(bed.run(&pod), (Some(0), None));
    assert_eq!(bed.log(pod.id, "main"), ["199", "200"]);
}

#[test]
fn containers_of_a_pod_share_network_names_and_end_together() {
    let bed = TestBed::app();
    // The main container exits once the other one has started.
    let own = "readlink /proc/self/ns/net /proc/self/ns/ipc /proc/self/ns/uts";
    let mut pod = bed.pod(&format!("{own}; until [ -e /both/side ]; do sleep 0.05; done; exit 3"));
    let side = format!("{own}; trap 'exit 0' TERM; touch /both/side; while :; do sleep 0.05; done");
    pod.containers.push(bed.container("side", &side));
    let both = MountRun { subpath: None, source: bed.dir.path().to_owned(), target: "/both".to_owned(), read_only: false };
    pod.containers.iter_mut().for_each(|container| container.mounts = vec![both.clone()]);
    let (code, message) = bed.run(&pod);
    assert_eq!(code, Some(3));
    assert_eq!(message.as_deref(), Some("container main ended with exit code 3, so the pod was stopped"));
    let (main, side) = (bed.log(pod.id, "main"), bed.log(pod.id, "side"));
    assert_eq!(main[..3], side[..3]);
}

pub fn files_can_be_seen_from_outside_running_or_stopped(bed: &mut TestBed) {
    let pod = bed.pod("echo content > /made; echo ready; trap 'exit 0' TERM; while :; do sleep 0.05; done");
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let inspector = bed.inspector();
    let read = || std::fs::read_to_string(inspector.root_directory(pod.id, None).unwrap().join("made")).unwrap();
    assert_eq!(read(), "content\n");
    let stats = inspector.stats(pod.id).unwrap();
    assert!(stats.pids >= 1 && stats.memory.0 > 0 && stats.cpu_micros > 0, "{stats:?}");
    bed.rt().stop(pod.id, Span::seconds(5)).unwrap();
    assert_eq!((read(), read()), ("content\n".to_owned(), "content\n".to_owned()));
    bed.rt().ensure(&pod).unwrap();
    bed.rt().remove(pod.id).unwrap();
    until("the shim is gone", || bed.shims().is_empty());
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

#[test]
fn reading_files_while_the_pod_starts_deletes_none_of_them() {
    let bed = TestBed::app();
    let pod = bed.pod("echo run >> /runs");
    let (inspector, is_done) = (bed.inspector(), std::sync::atomic::AtomicBool::new(false));
    let starts = 25;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let attempts = (0..1_000_000).take_while(|_| !is_done.load(std::sync::atomic::Ordering::Relaxed));
            attempts.for_each(|_| drop(inspector.root_directory(pod.id, None)));
        });
        let started = (0..starts).try_for_each(|_| {
            let started = bed.rt().ensure(&pod).map(drop);
            until("it has ended", || bed.shims().is_empty());
            started
        });
        is_done.store(true, std::sync::atomic::Ordering::Relaxed);
        started.unwrap();
    });
    let runs = std::fs::read_to_string(inspector.root_directory(pod.id, None).unwrap().join("runs")).unwrap();
    assert_eq!(runs.lines().count(), starts);
    bed.rt().remove(pod.id).unwrap();
}

#[test]
fn heavy_output_is_rotated_and_costs_the_shim_no_memory() {
    let bed = TestBed::app();
    let pod = bed.pod(&format!("yes {} | head -c 25000000; touch /ready; sleep 600", "x".repeat(1000)));
    let pid = bed.rt().ensure(&pod).unwrap().pid.unwrap();
    until("all is written", || std::path::Path::new(&format!("/proc/{pid}/root/ready")).exists());
    let directory = bed.options.log_dir.join(pod.id.to_string());
    let mut names: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    assert_eq!(names, ["main.log", "main.log.1", "main.log.2"]);
    let shim = bed.shims()[0];
    let rollup = std::fs::read_to_string(format!("/proc/{shim}/smaps_rollup")).unwrap();
    let private: u64 = rollup
        .lines()
        .filter(|l| l.starts_with("Private_"))
        .map(|l| l.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap())
        .sum();
    eprintln!("private memory of the shim: {private} KiB");
    assert!(private < 4096, "{private} KiB private, in a build without optimisation");
}

#[test]
fn init_containers_run_to_their_end_before_the_others_start() {
    let bed = &mut TestBed::app();
    let shared = bed.dir.path().join("shared");
    std::fs::create_dir(&shared).unwrap();
    let mount = || MountRun { subpath: None, source: shared.clone(), target: "/shared".to_owned(), read_only: false };
    let with = |name: &str, script: &str, init_container| ContainerRun {
        mounts: vec![mount()],
        init_container,
        ..bed.container(name, script)
    };
    let mut pod = bed.pod("");
    let go = "while [ ! -e /shared/go ]; do sleep 0.1; done; echo first >> /shared/all";
    pod.containers = vec![
        with("main", "echo main >> /shared/all; cat /shared/all; exec sleep 600", false),
        with("one", go, true),
        with("side", "exec sleep 600", false),
        with("two", "echo second >> /shared/all", true),
    ];
    let begun = bed.rt().ensure(&pod).unwrap();
    assert_eq!((begun.state, begun.all_started(), begun.pid), (PodState::Running, false, None));
    let error = bed.inspector().attach(pod.id, None, false).err().unwrap().message;
    assert!(error.contains("container main has not started yet: it comes after one, which has not done"), "{error}");
    // A restarted agent finds the pod in the same state.
    bed.restart_agent();
    assert!(!bed.status(pod.id).all_started());
    bed.ended.try_iter().for_each(drop);
    std::fs::write(shared.join("go"), "").unwrap();
    assert_eq!(bed.ended.recv_timeout(std::time::Duration::from_secs(20)), Ok(pod.id), "the change is notified without polling");
    until("all have begun", || bed.status(pod.id).all_started());
    assert!(bed.status(pod.id).pid.is_some());
    until("all came in turn", || bed.log(pod.id, "main") == ["first", "second", "main"]);
    bed.rt().remove(pod.id).unwrap();
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

/// Returns a container that starts only after the given conditions on other containers of its pod are met.
fn container_after(bed: &TestBed, name: &str, script: &str, after: &[(&str, Condition)]) -> ContainerRun {
    let after = after.iter().map(|(name, is)| StartDependency { name: Name::parse("container", name).unwrap(), is: *is });
    ContainerRun { after: after.collect(), ..bed.container(name, script) }
}

#[test]
fn containers_wait_for_their_dependencies_at_every_start() {
    let bed = &mut TestBed::app();
    let mut pod = bed.pod("");
    pod.containers = vec![
        container_after(
            bed,
            "main",
            "echo main; exec sleep 600",
            &[("load", Condition::Completed), ("side", Condition::Started)],
        ),
        container_after(bed, "load", "echo loaded", &[("db", Condition::Healthy)]),
        container_after(bed, "side", "trap exit TERM; while :; do sleep 0.05; done", &[]),
        container_after(bed, "db", "exec sleep 600", &[]),
    ];
    let db = Name::parse("container", "db").unwrap();
    for round in 1..=2 {
        let begun = bed.rt().ensure(&pod).unwrap();
        let waiting = |status: &PodStatus| -> Vec<String> {
            pod.containers.iter().map(|one| &one.name).filter(|name| !status.has_started(name)).map(Name::to_string).collect()
        };
        assert_eq!((begun.state, waiting(&begun)), (PodState::Running, vec!["main".to_owned(), "load".to_owned()]));
        // Only the agent checks health, and a restarted agent can still report it to the shim.
        bed.restart_agent();
        assert_eq!(waiting(&bed.status(pod.id)), ["main", "load"]);
        let told = bed.rt().mark_healthy(pod.id, &db).unwrap();
        assert_eq!(told.turns[&pod.containers[1].name], StartState::Next);
        until("all have begun", || bed.status(pod.id).all_started());
        until("the pod continues after a container has completed", || bed.log(pod.id, "main").len() == round);
        assert_eq!((bed.status(pod.id).state, bed.log(pod.id, "load").len()), (PodState::Running, round));
        bed.rt().stop(pod.id, Span::seconds(0)).unwrap();
    }
    // A container that exits before its dependants have started stops the pod. The pod then counts as failed, even if that exit
    // code was 0.
    for (code, pods) in [(3, 3), (0, 137)] {
        pod.containers[3] = container_after(bed, "db", &format!("exit {code}"), &[]);
        let said = format!("container db ended with exit code {code}, so the pod was stopped");
        assert_eq!(bed.run(&pod), (Some(pods), Some(said)));
    }
    bed.rt().remove(pod.id).unwrap();
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

#[test]
fn no_container_starts_after_a_failed_or_stopped_init_container() {
    let bed = TestBed::app();
    let pod = |init: &str, main: &str| {
        let mut pod = bed.pod(main);
        pod.containers.push(ContainerRun { init_container: true, ..bed.container("init", init) });
        pod
    };
    let failing = pod("echo no; exit 3", "echo never");
    let said = "init container init ended with exit code 3, so the others were not started";
    assert_eq!(bed.run(&failing), (Some(3), Some(said.to_owned())));
    assert_eq!((bed.log(failing.id, "init"), bed.log(failing.id, "main")), (vec!["no".to_owned()], Vec::new()));
    assert_eq!(bed.run(&pod("true", "exit 4")), (Some(4), None), "a lone container behind it ends as any other");
    let mut missing = pod("true", "");
    missing.containers[0].argv = vec!["nonesuch".to_owned()];
    let (code, message) = bed.run(&missing);
    assert!(
        code == Some(127) && message.as_ref().is_some_and(|why| why.contains("container main could not be started")),
        "{message:?}"
    );
    let long = pod("exec sleep 600", "echo never");
    bed.rt().ensure(&long).unwrap();
    let stopped = bed.rt().stop(long.id, Span::seconds(0)).unwrap();
    assert_eq!((stopped.state, stopped.exit_code), (PodState::Stopped, Some(137)));
    assert!(bed.log(long.id, "main").is_empty());
}

#[test]
fn a_pod_whose_files_a_power_cut_has_emptied_is_only_interrupted() {
    let bed = TestBed::app();
    let pod = bed.pod("echo run >>/runs; exit $(busybox wc -l </runs)");
    assert_eq!(bed.run(&pod).0, Some(1));
    let directory = bed.options.state_dir.join(pod.id.to_string());
    std::fs::write(directory.join("pod.json"), "").unwrap();
    let status = bed.status(pod.id);
    assert_eq!((status.state, status.exit_code, status.message), (PodState::Stopped, None, None));
    assert_eq!(bed.run(&pod).0, Some(2), "its own files have stayed");
}
