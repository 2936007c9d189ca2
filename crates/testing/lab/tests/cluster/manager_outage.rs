//! Tests servers during a manager outage: they remove dead backends by themselves and answer commands about their own containers.

use api::view::ContainerView;
use lab::{Client, Lab, OUTSIDE, Output, Requests, eventually};
use nix::sys::signal::Signal;
use std::{
    collections::BTreeSet,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    time::Duration,
};

/// The timeout for detecting a dead backend. Roost promises five seconds. This value adds a margin for load, but is less than TCP
/// needs to detect a dead manager.
const DETECT_TIMEOUT: Duration = Duration::from_secs(8);
/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for one request. A request that takes longer is assumed to have gone to a dead backend.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// A script that serves the instance's host name over HTTP. The instance is healthy while `/tmp/ready` exists.
const SERVE: &str = "hostname >/srv/index.html; touch /tmp/ready; echo started; exec httpd -f -p 80 -h /srv";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Adds the job `web` with one instance on each server, and returns the instances in the order of the servers.
fn add_web(lab: &Lab, flags: &[&str]) -> Vec<ContainerView> {
    let line = format!("job add tiny {} --name web --per-server 1 --stop-timeout 100ms -p 8080:80", lab.servers().len());
    lab.ok(&[&words(&line), flags, &["--", "/bin/sh", "-c", SERVE]].concat());
    lab.servers().iter().map(|server| lab.instances_on("web", server).remove(0)).collect()
}

fn run_on(lab: &Lab, server: &str, line: &str) -> Output {
    lab.command_on(server, &words(line)).run()
}

fn page(to: SocketAddr) -> Option<String> {
    let mut stream = TcpStream::connect_timeout(&to, REQUEST_TIMEOUT).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    Some(text.split_once("\r\n\r\n")?.1.trim().to_owned())
}

/// Whether eight connections in a row all succeed, and reach exactly these instances.
fn routes_to(lab: &Lab, from: &str, to: SocketAddr, instances: &[&ContainerView]) -> bool {
    let pages: Option<BTreeSet<String>> = lab.netns(from).run(|| (0..8).map(|_| page(to)).collect());
    pages == Some(instances.iter().map(|one| one.name.replace('/', "-")).collect())
}

fn resolve(lab: &Lab, server: &str, name: &str) -> BTreeSet<Ipv4Addr> {
    let resolver = lab.resolver(server);
    lab.netns(server).run(|| Client::resolve(resolver, name)).unwrap().into_iter().collect()
}

/// Waits until, on `server`, the published port and the DNS name of `web` point to exactly these instances.
#[track_caller]
fn expect_backends(lab: &Lab, server: &str, what: &str, instances: &[&ContainerView]) {
    let (began, addresses) = (base::env::instant(), instances.iter().filter_map(|one| one.address).collect::<BTreeSet<_>>());
    let port = (lab.address(server), 8080).into();
    let name = |name| resolve(lab, server, name) == addresses;
    eventually(DETECT_TIMEOUT, what, || {
        (name("web.internal") || name("tasks.web.internal")) && routes_to(lab, server, port, instances)
    });
    eprintln!("{what}: after {:.1} s", began.elapsed().as_secs_f32());
}

/// Kills a Roost process and prevents its restart by pausing the daemon. Returns the paused daemon.
fn kill_without_restart(lab: &Lab, server: &str, part: &str) -> lab::Process {
    let daemon = lab.roost_process(server, "daemon").unwrap();
    daemon.signal(Signal::SIGSTOP);
    lab.roost_process(server, part).unwrap().signal(Signal::SIGKILL);
    daemon
}

/// UDP flows to the job `web`: one long-lived client socket for each instance, and the instances' receiving sockets.
struct Flows {
    clients: Vec<UdpSocket>,
    receivers: Vec<UdpSocket>,
}

impl Flows {
    fn open(lab: &Lab, to: SocketAddr) -> Self {
        let bind = |address: &'static str| move || UdpSocket::bind(address).unwrap();
        let receive = |server: &String| lab.container_netns(server, &words("httpd -f -p 80 -h /srv")).run(bind("0.0.0.0:53"));
        let receivers: Vec<_> = lab.servers().iter().map(receive).collect();
        receivers.iter().for_each(|socket| socket.set_read_timeout(Some(Duration::from_millis(50))).unwrap());
        let clients: Vec<_> = receivers.iter().map(|_| lab.netns(OUTSIDE).run(bind("0.0.0.0:0"))).collect();
        clients.iter().for_each(|socket| socket.connect(to).unwrap());
        Self { clients, receivers }
    }

    /// Sends one datagram on each flow, and returns how many arrive at each instance.
    fn send(&self) -> Vec<usize> {
        self.clients.iter().for_each(|socket| drop(socket.send(b"x")));
        self.receivers.iter().map(|socket| std::iter::from_fn(|| socket.recv(&mut [0]).ok()).count()).collect()
    }
}

#[test]
fn dead_servers_leave_ports_balancers_virtual_addresses_and_names_until_they_return() {
    let lab = &Lab::with_tiny(4);
    let web = add_web(lab, &words("-p 5300:53/udp --vip 10.0.0.9 --vip-port 80"));
    lab.ok(&words("addlb l4 s2 -n k --port 8000 -b web.app:80"));
    lab.ok(&words("network add back"));
    lab.ok(&words("job add tiny 4 --name db --per-server 1 --network back -- /bin/sleep 600"));
    let (flows, port) = (Flows::open(lab, (lab.address("s2"), 5300).into()), SocketAddr::from((lab.address("s2"), 8080)));
    eventually(TIMEOUT, "a flow reaches each instance", || flows.send() == [1; 4]);
    assert_eq!(resolve(lab, "s2", "db.internal").len(), 4);

    // A partition closes no connection, so it can only be detected by missed heartbeats.
    lab.sandbox(&["cut", "s1"]).run().assert_code(0);
    let living = [&web[1], &web[2], &web[3]];
    expect_backends(lab, "s2", "the manager's server is out", &living);
    assert!(routes_to(lab, OUTSIDE, port, &living) && routes_to(lab, OUTSIDE, (lab.address("s2"), 8000).into(), &living));
    eventually(DETECT_TIMEOUT, "the virtual address follows on s3", || routes_to(lab, "s3", ([10, 0, 0, 9], 80).into(), &living));
    assert_eq!(resolve(lab, "s2", "db.internal").len(), 3);
    assert_eq!(resolve(lab, "s2", &format!("web-{}.web.internal", web[0].slot)).len(), 0);
    eventually(DETECT_TIMEOUT, "the open UDP flows reach living instances", || flows.send()[1..].iter().sum::<usize>() == 4);

    // Restarting this server's agent and killing another server's agent must not lose any request.
    let requests = Requests::start(&lab.netns(OUTSIDE), vec![port]);
    lab.roost_process("s2", "agent").unwrap().signal(Signal::SIGKILL);
    let daemon = kill_without_restart(lab, "s3", "agent");
    std::thread::sleep(Duration::from_secs(5));
    requests.stop().assert_none_lost(10);
    assert!(routes_to(lab, OUTSIDE, port, &living));
    daemon.signal(Signal::SIGCONT);

    lab.sandbox(&["kill", "s4"]).run().assert_code(0);
    expect_backends(lab, "s2", "a second server is out", &living[..2]);
    lab.sandbox(&["start", "s4"]).run().assert_code(0);
    eventually(TIMEOUT, "the second server is back", || routes_to(lab, OUTSIDE, port, &living));
    expect_backends(lab, "s4", "a server that booted without the manager leaves it out", &living);
    lab.sandbox(&["heal", "s1"]).run().assert_code(0);
    eventually(TIMEOUT, "all are back with the manager", || resolve(lab, "s2", "tasks.web.internal").len() == 4);
}

#[test]
fn instances_follow_their_health_also_behind_a_firewall_and_an_isolated_server_empties_no_name() {
    let lab = &Lab::with_tiny(3);
    lab.ok(&words("server set s3 roost.inbound=false"));
    let wall = "table ip wall { chain in { type filter hook input priority -10; iifname eth0 tcp dport 7444 reject; }; }";
    lab.exec_on("s3", &words("nft -f -")).stdin(wall).run().assert_code(0);
    let flags = [&words("-p 5300:53/udp --health-interval 300ms --health-retries 1 --health-cmd")[..], &["test -e /tmp/ready"]];
    let (web, flows) = (add_web(lab, &flags.concat()), Flows::open(lab, (lab.address("s2"), 5300).into()));
    lab.resolver("s2");
    let _daemon = kill_without_restart(lab, "s1", "manager");

    // The manager's own server also answers commands about its containers.
    let error = run_on(lab, "s1", "job list").assert_code(8).stderr;
    assert!(error.contains("the manager on s1") && error.contains("systemctl restart roost"), "{error}");
    assert_eq!(run_on(lab, "s1", "ls -q").assert_code(0).text(), web[0].name);
    run_on(lab, "s1", &format!("exec {} rm /tmp/ready", web[0].name)).assert_code(0);
    run_on(lab, "s3", &format!("exec {} rm /tmp/ready", web[2].name)).assert_code(0);
    expect_backends(lab, "s2", "unhealthy instances are out", &[&web[1]]);
    assert_eq!(flows.send(), [0, 3, 0]);
    run_on(lab, "s2", &format!("exec {} rm /tmp/ready", web[1].name)).assert_code(0);
    eventually(DETECT_TIMEOUT, "open UDP flows lose their last backend", || flows.send() == [0; 3]);
    run_on(lab, "s3", &format!("exec {} touch /tmp/ready", web[2].name)).assert_code(0);
    expect_backends(lab, "s2", "a healthy instance is back", &[&web[2]]);
    eventually(DETECT_TIMEOUT, "the flows find the backend that is back", || flows.send() == [0, 0, 3]);

    run_on(lab, "s2", &format!("exec {} touch /tmp/ready", web[1].name)).assert_code(0);
    lab.sandbox(&["cut", "s2"]).run().assert_code(0);
    expect_backends(lab, "s2", "an isolated server uses its own instance", &[&web[1]]);
    assert_eq!(resolve(lab, "s2", &format!("web-{}.web.internal", web[2].slot)).len(), 1);
}

#[test]
fn a_server_lists_its_containers_shows_their_logs_and_runs_commands_in_them() {
    let lab = &Lab::with_tiny(2);
    let web = add_web(lab, &[]);
    lab.ok(&["run", "-d", "--name", "s2:own", "--label", "a=b", "tiny", "/bin/sh", "-c", "echo hello; exec sleep 600"]);
    lab.ok(&words("create --name s2:idle tiny /bin/true"));
    let list = || serde_json::from_str::<Vec<ContainerView>>(&run_on(lab, "s2", "ls s2: -o json").assert_code(0).stdout).unwrap();
    let expected: Vec<_> = list()
        .into_iter()
        .map(|view| ContainerView { created: None, revision: 0, metadata: None, diagnosis: None, ..view })
        .collect();
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);

    let listed = run_on(lab, "s2", "ls").assert_code(0);
    assert!(listed.stderr.contains("only the containers of this server, s2"), "{listed}");
    // Each command tries to reach the manager for a second or more, so they run at once.
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(list(), expected));
        scope.spawn(|| assert_eq!(run_on(lab, "s2", "ps -q --filter label=a").assert_code(0).text(), "own"));
        scope.spawn(|| check_local_logs(lab));
        scope.spawn(|| check_local_exec(lab));
        scope.spawn(|| assert!(lab.fails(&["ls"], 8).stderr.contains("roost sandbox start")));
        scope.spawn(|| check_refusals(lab, &web[0]));
    });
}

fn check_local_logs(lab: &Lab) {
    assert_eq!(run_on(lab, "s2", "logs own").assert_code(0).stdout, "hello\n");
    let of_job = run_on(lab, "s2", "logs web").assert_code(0);
    assert!(of_job.stdout == "started\n" && of_job.stderr.contains("only the containers"), "{of_job}");
}

fn check_local_exec(lab: &Lab) {
    let ran = lab.command_on("s2", &["exec", "-i", "s2:own", "sh", "-c", "cat; exit 3"]).stdin("input").run().assert_code(3);
    assert_eq!((ran.stdout.as_str(), ran.stderr.as_str()), ("input", ""));
    run_on(lab, "s2", "exec idle true").assert_code(4);
}

/// Checks that s2 refuses changes, and commands about the instance `remote` on the manager's server.
fn check_refusals(lab: &Lab, remote: &ContainerView) {
    for line in ["stop own", "ls s1:", &format!("exec {} true", remote.name)] {
        let out = run_on(lab, "s2", line).assert_code(8);
        let says = |text: &str| out.stderr.contains(text);
        assert!(says("the manager on s1 (10.200.0.1:7443)") && says("roost restore") && out.elapsed < DETECT_TIMEOUT, "{out}");
    }
}
