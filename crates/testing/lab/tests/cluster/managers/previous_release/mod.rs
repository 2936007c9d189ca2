//! Upgrades a cluster that an earlier release runs, grows it to three managers and shrinks it, all under load.

mod three_managers;

use super::{
    fixture::{Cluster, MANAGERS, SITE, TIMEOUT},
    lost_server::start_load,
    writer::Writer,
};
use api::{path, view::Version};
use lab::{
    Lab, Process, RootFs,
    command_line::words,
    eventually,
    release::{FIRST, PREVIOUS, Release, install},
};
use nix::sys::signal::Signal;
use std::path::Path;

/// Replaces the sandbox's cluster with one that `binary` creates, fills and runs.
fn create_cluster(cluster: &Cluster, binary: &str) {
    let lab = &cluster.lab;
    let run =
        |server: &str, line: &str| lab.exec_on(server, &words(&format!("{binary} {line}"))).stdin("kept").run().assert_code(0);
    for server in ["s3", "s2", "s1"] {
        cluster.ok(server, "down -y");
    }
    run("s1", &format!("up -d --name s1 --advertise {}", lab.address("s1")));
    for server in ["s2", "s3"] {
        run(server, &format!("join {} --name {server}", run("s1", "token create").text()));
    }
    let image = lab.files().join("tiny.tar");
    RootFs::tiny().write(&image);
    run("s1", &format!("image import {} --name tiny", image.display()));
    run("s1", "secret add word");
    run("s1", "config add settings");
    run("s1", "network add blue --subnet 10.9.0.0/24");
    run("s1", "run -d --server s2 --name one --stop-timeout 0 -v data:/data --secret word tiny /bin/sleep 900");
    run("s1", "exec -i one -- /bin/busybox tee /data/file");
    run("s1", &format!("job add tiny 3 -s spread {SITE}"));
    for server in MANAGERS {
        cluster.wait_for_page(server, 8090);
    }
}

/// Restarts Roost on a server without systemd, and leaves the containers running.
fn restart_daemon(cluster: &Cluster, server: &str, binary: &str) {
    let daemon = cluster.lab.roost_process(server, "daemon").unwrap();
    daemon.signal(Signal::SIGTERM);
    eventually(TIMEOUT, "the daemon ends", || !daemon.is_alive());
    cluster.exec(server, &format!("{binary} up -d")).assert_code(0);
}

/// Returns the containers' programs. Call it without load, because httpd forks for each request.
fn programs(lab: &Lab) -> Vec<Process> {
    let is_program = |one: &Process| one.argv.first().is_some_and(|name| name == "/bin/httpd" || name == "/bin/sleep");
    lab::eventually_some(TIMEOUT, "four containers run", || {
        let all: Vec<_> = MANAGERS.iter().flat_map(|server| lab.processes(server)).filter(is_program).collect();
        (all.len() == 4).then_some(all)
    })
}

#[test]
#[ignore = "long: needs a build of the release"]
fn a_cluster_of_the_first_release_is_upgraded_without_a_restart_or_a_failed_request() {
    upgrade_grow_and_shrink(&FIRST);
}

#[test]
#[ignore = "long: needs a build of the release"]
fn a_cluster_of_the_previous_release_is_upgraded_without_a_restart_or_a_failed_request() {
    upgrade_grow_and_shrink(&PREVIOUS);
}

fn upgrade_grow_and_shrink(release: &Release) {
    let previous = release.binary();
    let cluster = &Cluster { lab: Lab::up(3) };
    let binary = cluster.lab.files().join("roost").display().to_string();
    install(&previous, Path::new(&binary));
    create_cluster(cluster, &binary);
    // The previous command line must keep working too.
    let list = |kind: &str| cluster.exec("s1", &format!("{previous} {kind} list -q")).assert_code(0).stdout;
    let objects = || ["server", "job", "image", "volume", "network", "config", "secret"].map(list);
    let manager_format = || cluster.get::<Version>("s1", path::VERSION).format;
    assert_eq!(manager_format(), release.format);
    let (before, load) = ((objects(), programs(&cluster.lab)), start_load(cluster, &MANAGERS));

    install(lab::binary(), Path::new(&binary));
    for server in MANAGERS {
        restart_daemon(cluster, server, &binary);
        cluster.instances(server, "site");
    }
    assert_eq!(manager_format(), api::FORMAT_VERSION);
    // The earlier command line names the manager's own image by its own version.
    let planned = cluster.exec("s1", &format!("{previous} lb add haproxy s1 -n trial -b job:site:80 --dry-run"));
    assert!(planned.stdout.contains("lb trial") && !planned.stderr.contains("error: "), "{planned}");
    let writer = Writer::start(cluster, &MANAGERS);
    cluster.ok("s1", "server promote s2 s3");
    cluster.wait_until_tolerates("s3", 1);
    cluster.ok("s1", "server demote s1 s2");
    cluster.assert_only_manager("s3", &["s1", "s2"]);
    writer.finish();
    cluster.ok("s1", "config rm counter");

    let read = "run --rm --pull never -v data:/data --secret word --config settings:/etc/settings tiny /bin/cat";
    assert_eq!(cluster.ok("s3", &format!("{read} /data/file /run/secrets/word /etc/settings")).stdout, "kept".repeat(3));
    load.stop().assert_none_lost(100);
    assert_eq!((objects(), programs(&cluster.lab)), before);
}
