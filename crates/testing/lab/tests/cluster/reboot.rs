//! Tests the orderly shutdown of a server, and what runs after its boot. `install::reboot` does the same under systemd.

use api::view::InstanceState;
use lab::{
    Client, Lab, OUTSIDE, Requests,
    command_line::{ok, script},
    eventually,
};
use nix::sys::signal::Signal;
use std::{fs, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `line` with a program that writes `name` to the file `stops` when it gets `signal`, and then exits with 0.
fn start(lab: &Lab, line: &str, name: &str, signal: &str) {
    let line = format!("{line} --stop-signal {signal} -v {}:/test", lab.files().display());
    script(lab, &line, &format!("trap 'echo {name} >>/test/stops; exit 0' {signal}; httpd -h /www; sleep 600 & wait"));
}

fn is_running(lab: &Lab, name: &str) -> bool {
    lab.container(name).state == InstanceState::Running
}

#[test]
fn a_shutdown_loses_no_request_and_stops_in_order_and_the_boot_brings_everything_back() {
    let lab = &Lab::with_tiny(2);
    start(lab, "run -d s2:store tiny", "store", "USR1");
    start(lab, "run -d --after store s2:app tiny", "app", "TERM");
    start(lab, "job add tiny 1 --name task --restart no --on s2 --detach", "task", "TERM");
    ok(lab, "job add tiny 2 --name web -p 8080:80 --health-tcp 80 --stop-timeout 0 -- /bin/httpd -f -h /www");
    assert_eq!(lab.instances_on("web", "s2").len(), 1);
    eventually(TIMEOUT, "the task runs", || is_running(lab, "task/1"));

    let address = (lab.address("s1"), 8080).into();
    let load = Requests::start_with(&lab.netns(OUTSIDE), move |_| {
        std::thread::sleep(Duration::from_millis(10));
        Client::get(address).map(Some).map_err(|error| error.to_string())
    });
    lab.roost_process("s2", "daemon").unwrap().signal(Signal::SIGPWR);
    eventually(TIMEOUT, "the daemon ends", || lab.roost_process("s2", "daemon").is_none());
    assert!(lab.roost_process("s2", "shim").is_none());
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    load.stop().assert_none_lost(20);
    assert_eq!(fs::read_to_string(lab.files().join("stops")).unwrap(), "task\napp\nstore\n");

    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    eventually(TIMEOUT, "the containers run again", || is_running(lab, "store") && is_running(lab, "app"));
    let failure = || lab.json(&["job", "show", "task"])["task_status"]["failure"].as_str().map(str::to_owned);
    eventually(TIMEOUT, "the task has failed", || failure().is_some_and(|failure| failure.contains("was interrupted")));
}

#[test]
fn cgroups_of_an_earlier_run_do_not_block_a_system_container() {
    let lab = &Lab::with_tiny(1);
    // LXC creates its cgroups below that of process 1, which is not the root on a machine without systemd.
    let on_s1 = |script: &str| {
        let script = format!("cd /sys/fs/cgroup; [ ! -d unified ] || cd unified; {script}");
        lab.exec_on("s1", &["sh", "-ec", &script]).run().assert_code(0);
    };
    on_s1("mkdir first; echo 1 >first/cgroup.procs");
    ok(lab, "create --type system --stop-timeout 0 box tiny -- /bin/sleep 600");
    eventually(TIMEOUT, "the container is placed", || lab.container("box").id.is_some());
    on_s1(&format!("mkdir -p first/roost/{}/main-keeper", lab.container("box").id.unwrap()));
    ok(lab, "start box");
    assert!(is_running(lab, "box"));
}
