//! Tests `kill -9` of Roost's own processes: containers and their connections survive.

use api::view::{ContainerView, InstanceState};
use lab::{Lab, Netns, OUTSIDE, eventually, start_time};
use nix::sys::signal::Signal;
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The server, name and port of each container that must be unaffected. One shares a server with the manager; the other has only
/// an agent.
const ECHO_CONTAINERS: [(&str, &str, u16); 2] = [("s1", "one", 7001), ("s2", "two", 7002)];

/// A connection through a published port to an echo server.
struct Connection {
    stream: TcpStream,
    lines_sent: u32,
}

impl Connection {
    fn open(netns: &Netns, to: SocketAddr) -> Self {
        let stream = netns.run(|| TcpStream::connect_timeout(&to, TIMEOUT).unwrap());
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self { stream, lines_sent: 0 }
    }

    fn assert_usable(&mut self) {
        self.lines_sent += 1;
        let line = format!("line {}\n", self.lines_sent);
        self.stream.write_all(line.as_bytes()).unwrap();
        let mut back = vec![0; line.len()];
        self.stream.read_exact(&mut back).unwrap();
        assert_eq!(String::from_utf8_lossy(&back), line);
    }
}

/// The properties of a container that must not change.
#[derive(Debug, PartialEq, Eq)]
struct StableState {
    id: Option<String>,
    pid: Option<u32>,
    started: Option<api::Timestamp>,
    restarts: u32,
    state: InstanceState,
}

fn stable_state(view: &ContainerView) -> StableState {
    let id = view.id.map(|id| id.to_string());
    StableState { id, pid: view.pid, started: view.started, restarts: view.restarts, state: view.state }
}

/// Returns the PIDs and start times of the containers' programs, from `/proc`.
fn programs(lab: &Lab) -> Vec<(i32, u64)> {
    let all = ["s1", "s2"].iter().flat_map(|server| lab.processes(server));
    // Match the listener (`nc`) and the `cat` that it runs for the open connection.
    all.filter(|process| process.argv.first().is_some_and(|program| program == "/bin/nc" || program == "/bin/cat"))
        .filter_map(|process| Some((process.pid, start_time(process.pid)?)))
        .collect()
}

fn connected_lab() -> (Lab, Vec<Connection>) {
    let lab = Lab::with_tiny(2);
    let outside = lab.netns(OUTSIDE);
    let mut connections = Vec::new();
    for (server, name, port) in ECHO_CONTAINERS {
        let publish = format!("{port}:7");
        let echo = ["--", "/bin/nc", "-ll", "-p", "7", "-e", "/bin/cat"];
        lab.ok(
            &[
                &[
                    "run",
                    "-d",
                    "--stop-timeout",
                    "300ms",
                    "-p",
                    &publish,
                    "--health-tcp",
                    "7",
                    &format!("{server}:{name}"),
                    "tiny",
                ][..],
                &echo,
            ]
            .concat(),
        );
        connections.push(Connection::open(&outside, (lab.address(server), port).into()));
    }
    connections.iter_mut().for_each(Connection::assert_usable);
    (lab, connections)
}

/// Kills the given Roost processes together, and checks that containers and connections are unaffected during and after the
/// restart.
fn assert_survives_kill(words: &[&str]) {
    let (lab, mut connections) = connected_lab();
    let views = || lab.containers().iter().map(stable_state).collect::<Vec<_>>();
    let before = views();
    // A health check in progress briefly adds a process, so wait for the exact count.
    let mut kernel = Vec::new();
    eventually(TIMEOUT, "two listeners with a connection each", || {
        kernel = programs(&lab);
        kernel.len() == 4
    });
    for _ in 0..3 {
        let own: Vec<_> =
            ["s1", "s2"].iter().flat_map(|server| words.iter().filter_map(|word| lab.roost_process(server, word))).collect();
        assert!(own.len() >= words.len(), "{own:?}");
        own.iter().for_each(|process| process.signal(Signal::SIGKILL));
        connections.iter_mut().for_each(Connection::assert_usable);
        eventually(TIMEOUT, "Roost is back", || {
            ["s1", "s2"].iter().all(|server| lab.roost_process(server, "agent").is_some())
                && lab.roost_process("s1", "manager").is_some()
        });
        connections.iter_mut().for_each(Connection::assert_usable);
        eventually(TIMEOUT, "everything is as before", || lab.roost(&["ls", "-q"]).code == 0 && views() == before);
        eventually(TIMEOUT, "the same programs, and no others", || programs(&lab) == kernel);
    }
    // The new agents have adopted the containers, so commands reach them.
    for (_, name, _) in ECHO_CONTAINERS {
        eventually(TIMEOUT, "exec gets through", || lab.roost(&["exec", name, "--", "/bin/true"]).code == 0);
    }
    connections.iter_mut().for_each(Connection::assert_usable);
    assert_eq!(views(), before);
    let outside = lab.netns(OUTSIDE);
    for (server, _, port) in ECHO_CONTAINERS {
        Connection::open(&outside, (lab.address(server), port).into()).assert_usable();
    }
    drop(connections);
    lab.ok(&["rm", "-f", "one", "two"]);
}

#[test]
fn containers_survive_a_killed_agent() {
    assert_survives_kill(&["agent"]);
}

#[test]
fn containers_survive_a_killed_manager() {
    assert_survives_kill(&["manager"]);
}

#[test]
fn containers_survive_a_killed_agent_and_manager() {
    assert_survives_kill(&["agent", "manager"]);
}

#[test]
fn a_server_whose_daemon_was_killed_gets_another_when_it_is_switched_on() {
    let lab = Lab::with_tiny(1);
    lab.ok(&["run", "-d", "c1", "tiny", "--", "/bin/sleep", "600"]);
    let before = stable_state(&lab.container("c1"));
    assert!(lab.sandbox(&["start", "s1"]).run().assert_code(4).stderr.contains("up already"));
    lab.roost_process("s1", "daemon").unwrap().signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the manager and the agent have exited too", || {
        lab.roost_process("s1", "manager").is_none() && lab.roost_process("s1", "agent").is_none()
    });
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
    eventually(TIMEOUT, "it answers again", || lab.roost(&["server", "list"]).code == 0);
    eventually(TIMEOUT, "the container is known as it was", || stable_state(&lab.container("c1")) == before);
}
