//! Tests the daemon's readiness and watchdog notifications to systemd.

use crate::TIMEOUT;
use lab::{Lab, binary, eventually};
use nix::sys::signal::Signal;
use std::os::unix::net::UnixDatagram;

#[test]
fn readiness_and_watchdog_depend_on_the_agent_and_not_the_manager() {
    let lab = Lab::up(2);
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    lab.roost_process("s2", "daemon").unwrap().signal(Signal::SIGTERM);
    eventually(TIMEOUT, "the daemon ends", || lab.roost_process("s2", "daemon").is_none());

    let path = lab.files().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
    let next = || {
        let mut message = [0; 256];
        let length = systemd.recv(&mut message).unwrap();
        String::from_utf8_lossy(&message[..length]).into_owned()
    };
    let start = "NOTIFY_SOCKET=$1 WATCHDOG_USEC=400000 setsid --fork $0 daemon >/dev/null 2>&1";
    lab.exec_on("s2", &["sh", "-c", start, binary().to_str().unwrap(), path.to_str().unwrap()]).run().assert_code(0);
    assert!(next().starts_with("READY=1\n"));
    assert!(next().starts_with("WATCHDOG=1\n"));

    let agent = lab.roost_process("s2", "agent").unwrap();
    assert!(!std::fs::read_to_string(format!("/proc/{}/environ", agent.pid)).unwrap().contains("NOTIFY_SOCKET"));
    agent.signal(Signal::SIGSTOP);
    eventually(TIMEOUT, "watchdog notifications stop", || next() == "STATUS=the agent does not answer");
    agent.signal(Signal::SIGCONT);
    eventually(TIMEOUT, "watchdog notifications resume", || next().starts_with("WATCHDOG=1\n"));
}
