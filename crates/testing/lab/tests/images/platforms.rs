//! Tests a cluster whose servers have different processor architectures.

use lab::{Lab, binary, eventually, eventually_some};
use nix::sys::signal::Signal;
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_server_of_another_architecture_gets_no_instances_and_errors_explain_why() {
    let lab = Lab::up(2);
    // Restart the daemon of s2 under `setarch linux32`, so that uname reports a 32-bit machine, which does not run 64-bit images.
    let daemon = eventually_some(TIMEOUT, "the daemon", || lab.roost_process("s2", "daemon"));
    daemon.signal(Signal::SIGTERM);
    eventually(TIMEOUT, "the daemon's end", || !daemon.is_alive());
    let _daemon = lab.exec_on("s2", &["setarch", "linux32", &binary().display().to_string(), "daemon"]).start();
    eventually(TIMEOUT, "s2 reports another architecture", || {
        let servers = lab.server_views();
        servers[0].spec.facts.arch != servers[1].spec.facts.arch && servers[1].liveness == api::cluster::server::Liveness::Alive
    });
    lab.import("tiny", lab::RootFs::tiny());

    lab.ok(&["job", "add", "tiny", "3", "--name", "web", "-s", "spread", "--stop-timeout", "0", "--", "/bin/sleep", "600"]);
    assert_eq!(lab.instances_on("web", "s1").len(), 3);
    for line in ["create s2:c1 tiny -- /bin/true", "job add tiny 1 --name pinned --on s2 -- /bin/true"] {
        let refused = lab.fails(&line.split(' ').collect::<Vec<_>>(), 6);
        assert!(refused.stderr.contains("image tiny is for ") && refused.stderr.contains("--server s2"), "{refused}");
    }
    lab.ok(&["create", "s1:c1", "tiny", "--", "/bin/true"]);
    lab.fails(&["move", "c1", "s2"], 4);
}
