//! Tests start-order dependencies (`--after`) between containers and jobs.

use lab::{Lab, eventually};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_container_can_wait_for_a_job_to_complete() {
    let lab = Lab::with_tiny(1);
    let work = ["addjob", "tiny", "2", "--name", "work", "--restart", "on-failure", "--detach", "--", "/bin/sh", "-c"];
    lab.ok(&[&work[..], &["while ! test -e /srv/go; do sleep 0.1; done"]].concat());
    let after = lab.command(&["run", "--rm", "--after", "work:completed", "tiny", "echo", "done"]).start();
    eventually(TIMEOUT, "both work", || lab.job("work").running == 2);
    lab.release("work/1", "/srv/go");
    eventually(TIMEOUT, "one is done", || lab.job("work").completed == 1);
    assert_eq!(after.stdout(), "");
    lab.release("work/2", "/srv/go");
    assert_eq!(after.wait(TIMEOUT).assert_code(0).stdout, "done\n");
    for (words, code) in [(&["--after", "nobody"][..], 3), (&["--after", "work:up"], 2)] {
        lab.fails(&[&["run", "-d", "--name", "c1"], words, &["tiny", "true"]].concat(), code);
    }
}
