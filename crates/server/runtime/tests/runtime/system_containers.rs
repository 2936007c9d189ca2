//! Tests that apply only to system containers: the init process, its console, shutdown and reboot.

use crate::{
    console::ConsoleClient,
    test_bed::{TestBed, until},
};
use driver::runtime::{MountRun, PodRun, PodState};
use model::{primitives::quantity::Span, spec::ContainerKind};
use std::{os::unix::fs::MetadataExt as _, path::PathBuf};

/// Returns a pod whose first process is busybox's init, with `table` as its `/etc/inittab`.
fn with_init(bed: &TestBed, table: &str) -> PodRun {
    let mut pod = bed.pod("");
    std::fs::write(bed.layer.join("etc/inittab"), table).unwrap();
    pod.containers[0].argv = vec!["/bin/init".to_owned()];
    pod.containers[0].user_namespace = true;
    pod
}

const INITTAB: &str = "::sysinit:/bin/sh -c 'echo up; cat /kept; echo once >> /kept'\n\
    ::respawn:/bin/sh -c 'read line; echo got $line'\n::shutdown:/bin/echo going down\n";

#[test]
fn an_init_has_a_console_that_is_logged_and_shuts_down_when_asked() {
    let bed = TestBed::new(ContainerKind::System);
    let pod = with_init(&bed, INITTAB);
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "up");
    ConsoleClient::attach(&bed, pod.id, false).send_input("word\n");
    bed.until_logged(pod.id, "got word");
    let begin = std::time::Instant::now();
    let stopped = bed.rt().stop(pod.id, Span::seconds(15)).unwrap();
    assert!(begin.elapsed() < std::time::Duration::from_secs(10), "{:?}", begin.elapsed());
    assert_eq!((stopped.state, stopped.exit_code), (PodState::Stopped, Some(0)));
    assert!(bed.log(pod.id, "main").contains(&"going down".to_owned()));
}

#[test]
fn a_system_that_reboots_is_the_same_with_another_first_process() {
    let bed = TestBed::new(ContainerKind::System);
    let pod = with_init(&bed, INITTAB);
    let first = bed.rt().ensure(&pod).unwrap().pid.unwrap();
    bed.until_logged(pod.id, "up");
    // Ignore the result: the reboot may kill the command that requested it.
    bed.exec(pod.id, &["reboot"]);
    bed.until_logged(pod.id, "once");
    until("another first process", || bed.status(pod.id).pid.is_some_and(|pid| pid != first));
    assert_eq!(bed.exec(pod.id, &["cat", "/proc/1/comm"]), (0, "init\n".to_owned()));
    let stopped = bed.rt().stop(pod.id, Span::seconds(15)).unwrap();
    assert_eq!((stopped.state, stopped.exit_code), (PodState::Stopped, Some(0)), "it stays down when it is asked to");
    bed.rt().remove(pod.id).unwrap();
    until("the shim is gone", || bed.shims().is_empty());
    assert_eq!(bed.leftovers(), Vec::<String>::new());
}

#[test]
fn etc_files_are_editable_and_poweroff_stops_the_pod() {
    let bed = TestBed::new(ContainerKind::System);
    let pod = with_init(&bed, "::respawn:/bin/sleep 600\n::shutdown:/bin/echo going down\n");
    // Replace the symlink with a copy, so that init cannot be recognised as busybox by its path.
    std::fs::remove_file(bed.layer.join("bin/init")).unwrap();
    std::fs::copy("/usr/bin/busybox", bed.layer.join("bin/init")).unwrap();
    bed.rt().ensure(&pod).unwrap();
    let sh = |script: &str| bed.exec(pod.id, &["sh", "-c", script]);
    for file in ["hosts", "hostname", "resolv.conf"] {
        let script = format!("cd /etc; cp {file} new && echo '# mine' >> new && mv new {file} && sed -i 's/mine/ours/' {file}");
        assert_eq!(sh(&script), (0, String::new()), "{file}");
    }
    assert_eq!(
        sh("echo 192.0.2.7 added >> /etc/hosts; ln -s hosts /etc/link; rm /etc/link; stat -c %u /etc/hosts"),
        (0, "0\n".into())
    );
    assert_eq!(sh("cat /proc/sys/net/ipv4/ping_group_range"), (0, "0\t65535\n".into()), "every user in the container may ping");
    // Ignore the result: the shutdown may kill the command that requested it.
    sh("poweroff");
    bed.until_stopped(pod.id);
    assert_eq!(bed.status(pod.id).exit_code, Some(0));
    // Restart the pod with a new address, as if it had moved to another server.
    let moved = PodRun { address: "10.9.7.6".parse().unwrap(), ..pod.clone() };
    bed.rt().ensure(&moved).unwrap();
    let (code, text) = sh("grep -c '# ours' /etc/hosts /etc/hostname /etc/resolv.conf; cat /etc/hosts; hostname");
    assert_eq!(code, 0);
    assert!(text.starts_with("/etc/hosts:1\n/etc/hostname:1\n/etc/resolv.conf:1\n") && text.ends_with("\nc1\n"), "{text}");
    assert!(text.contains("192.0.2.7 added") && text.contains("10.9.7.6\tc1") && !text.contains("10.9.8.7"), "{text}");
    let stopped = bed.rt().stop(pod.id, Span::seconds(60)).unwrap();
    assert_eq!(stopped.exit_code, Some(0), "it was not killed");
    assert_eq!(bed.log(pod.id, "main").iter().filter(|line| *line == "going down").count(), 2);
}

#[test]
fn a_changed_limit_survives_a_reboot() {
    let bed = TestBed::new(ContainerKind::System);
    let limits = |megabytes: u64| model::spec::Limits { memory: Some(model::Bytes(megabytes << 20)), ..Default::default() };
    let mut pod = with_init(&bed, INITTAB);
    pod.containers[0].limits = limits(64);
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "up");
    bed.rt().set_limits(pod.id, &[(pod.containers[0].name.clone(), limits(128))]).unwrap();
    bed.exec(pod.id, &["reboot"]);
    bed.until_logged(pod.id, "once");
    assert_eq!(crate::limits::visible_memory_limit(&bed, pod.id), 128);
}

#[test]
fn proc_and_nproc_follow_the_limits() {
    let bed = TestBed::new(ContainerKind::System);
    let limits = |megabytes: u64, cpu: Option<u32>| model::spec::Limits {
        memory: Some(model::Bytes(megabytes << 20)),
        cpu: cpu.map(model::Cpu),
        ..Default::default()
    };
    let mut pod = with_init(&bed, INITTAB);
    pod.containers[0].limits = limits(64, Some(1000));
    // No program of the server may be needed in the container's `PATH`.
    pod.containers[0].env = vec!["PATH=/opt/bin".to_owned()];
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "up");
    let script = "PATH=/bin; echo $(awk '/^MemTotal/ { print $2 / 1024 }' /proc/meminfo) $(nproc)";
    let shown = |script: &str| bed.exec(pod.id, &["/bin/sh", "-c", script]).1;
    assert_eq!([shown(script), shown("/bin/grep -c ^processor /proc/cpuinfo")], ["64 1\n", "1\n"]);
    bed.rt().set_limits(pod.id, &[(pod.containers[0].name.clone(), limits(128, None))]).unwrap();
    let unbound = format!("128 {}\n", std::thread::available_parallelism().unwrap());
    assert_eq!(shown(script), unbound);
    bed.exec(pod.id, &["/bin/reboot"]);
    until("the second boot", || bed.log(pod.id, "main").iter().filter(|line| *line == "up").count() == 2);
    assert_eq!(shown(script), unbound);
}

/// A FUSE mount that stands for a pool. Dropping it unmounts it.
struct FuseMount(PathBuf);

impl Drop for FuseMount {
    fn drop(&mut self) {
        let _ = nix::mount::umount2(&self.0, nix::mount::MntFlags::MNT_DETACH);
    }
}

#[test]
fn a_volume_on_fuse_stores_the_owners_that_the_container_sees() {
    let bed = TestBed::new(ContainerKind::System);
    let [data, pool] = ["data", "pool"].map(|name| bed.dir.path().join(name));
    [&data, &pool].into_iter().for_each(|directory| std::fs::create_dir(directory).unwrap());
    crate::test_bed::run("bindfs", &[data.to_str().unwrap(), pool.to_str().unwrap()]);
    let pool = FuseMount(pool);
    let mut pod =
        bed.pod("cd /v; touch root web; chown 33:44 web; stat -c %u:%g root web; touch /ro/no 2>/dev/null || echo refused");
    let container = &mut pod.containers[0];
    container.user_namespace = true;
    for (target, read_only) in [("/v", false), ("/ro", true)] {
        container.mounts.push(MountRun { subpath: None, source: pool.0.clone(), target: target.to_owned(), read_only });
        container.mapped_volumes.push(target.to_owned());
    }
    bed.run(&pod);
    assert_eq!(bed.log(pod.id, "main"), ["0:0", "33:44", "refused"]);
    let owners = ["root", "web"].map(|name| data.join(name).metadata().map(|file| (file.uid(), file.gid())).unwrap());
    assert_eq!(owners, [(0, 0), (33, 44)]);
}
