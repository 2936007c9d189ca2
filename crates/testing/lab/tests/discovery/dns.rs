//! Tests the cluster's DNS and instance placement. DNS must return exactly the ready instances and forward all other names
//! upstream.

use api::view::JobView;
use lab::{Client, Lab, OUTSIDE, Requests, eventually};
use nix::sys::signal::Signal;
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, TcpStream, UdpSocket},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for connecting to an instance.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The arguments for a web server that exits immediately on SIGTERM.
const HTTPD: [&str; 4] = ["--", "/bin/sh", "-c", "trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait"];

fn addresses(job: &JobView) -> BTreeSet<Ipv4Addr> {
    job.instances.iter().filter_map(|one| one.address).collect()
}

#[test]
fn every_name_is_answered_on_every_server() {
    let lab = Lab::with_tiny(3);
    lab.ok(&[&["addjob", "tiny", "3", "--name", "web", "-s", "spread", "--health-tcp", "80"][..], &HTTPD].concat());
    lab.ok(&["run", "-d", "--stop-timeout", "300ms", "s3:alone", "tiny", "--", "/bin/sleep", "600"]);
    let (job, alone) = (lab.job("web"), lab.container("alone").address.unwrap());
    for server in lab.servers() {
        eventually(TIMEOUT, "the job's name", || {
            lab.dig(&server, "web.internal").into_iter().collect::<BTreeSet<_>>() == addresses(&job)
        });
        for one in &job.instances {
            let name = format!("web-{}.web.internal", one.slot);
            eventually(TIMEOUT, &name, || lab.dig(&server, &name) == [one.address.unwrap()]);
        }
        eventually(TIMEOUT, "the container's name", || lab.dig(&server, "alone.internal") == [alone]);
        for unknown in ["web-4.web.internal", "web-0.web.internal", "nobody.internal"] {
            assert!(lab.dig(&server, unknown).is_empty(), "{unknown}");
        }
    }
    check_reverse_lookups(&lab, &job, alone);
    // The addresses are returned in round-robin order.
    let firsts: BTreeSet<_> = (0..20).filter_map(|_| lab.dig("s1", "web.internal").first().copied()).collect();
    assert_eq!(firsts.len(), 3, "{firsts:?}");
    // The name also resolves inside a container, through the container's resolver.
    let out = lab.ok(&["exec", "alone", "--", "/bin/nslookup", "web.internal"]);
    assert!(addresses(&job).iter().all(|address| out.stdout.contains(&address.to_string())), "{out}");
    lab.ok(&["rename", "alone", "other"]);
    eventually(TIMEOUT, "the new name", || {
        lab.dig("s1", "other.internal") == [alone] && lab.dig("s1", "alone.internal").is_empty()
    });
    lab.ok(&["stop", "other"]);
    eventually(TIMEOUT, "a stopped container has no name", || lab.dig("s2", "other.internal").is_empty());
}

/// Checks reverse lookups with a single try and a one-second timeout, like programs that write host names to their logs.
fn check_reverse_lookups(lab: &Lab, job: &JobView, alone: Ipv4Addr) {
    let back = |server: &str, address: Ipv4Addr| {
        let resolver = format!("@{}", lab.resolver(server));
        lab.exec_on(server, &["dig", &resolver, "+time=1", "+tries=1", "-x", &address.to_string()]).run().stdout
    };
    let named = job.instances.iter().map(|one| (one.address.unwrap(), format!("web-{}.web.internal.", one.slot)));
    for (address, name) in named.chain([(alone, "alone.internal.".to_owned())]) {
        for server in lab.servers() {
            eventually(TIMEOUT, &name, || back(&server, address).contains(&format!("PTR\t{name}")));
        }
    }
    let unused = Ipv4Addr::from(u32::from(alone) | 0xff);
    eventually(TIMEOUT, "an unused address", || back("s1", unused).contains("status: NXDOMAIN"));
    // Check names without dots. A cluster name resolves, and an unknown one gets NXDOMAIN instead of being forwarded upstream on
    // every retry.
    let out = lab.roost(&["exec", "alone", "--", "/bin/sh", "-c", "nslookup alone; nslookup nobody"]);
    assert!(out.stdout.contains(&alone.to_string()) && out.stdout.contains("NXDOMAIN"), "{out}");
}

#[test]
fn resolved_addresses_accept_connections_while_a_job_is_scaled() {
    let lab = Lab::with_tiny(2);
    let add = ["addjob", "tiny", "2", "--name", "web", "--stop-timeout", "5s", "--health-tcp", "80"];
    lab.ok(&[&add[..], &HTTPD].concat());
    eventually(TIMEOUT, "two addresses", || lab.dig("s1", "web.internal").len() == 2);
    let resolver = lab.resolver("s1");
    let asking = Requests::start_with(&lab.netns("s1"), move |number| {
        // The web server starts a process for each connection, so a loop without a pause would occupy a processor.
        std::thread::sleep(Duration::from_millis(5));
        let found = Client::resolve(resolver, "web.internal").map_err(|error| format!("no answer: {error}"))?;
        if found.is_empty() {
            return Err("no address of a job that always runs".to_owned());
        }
        // Connect to only one address per DNS lookup. Otherwise, on a busy machine, the answer could be a second old by the time
        // its last address is used.
        let address = found[usize::try_from(number).unwrap_or(0) % found.len()];
        let asked = base::env::instant();
        let met = TcpStream::connect_timeout(&(address, 80).into(), CONNECT_TIMEOUT);
        met.map_err(|error| format!("{address} of {found:?} after {:?}: {error}", asked.elapsed()))?;
        Ok(Some(found.len().to_string()))
    });
    for count in ["6", "2", "5", "1", "3"] {
        lab.ok(&["scalejob", "web", count]);
        eventually(TIMEOUT, "as many names", || lab.dig("s1", "web.internal").len().to_string() == count);
    }
    asking.stop().assert_none_lost(50);
}

#[test]
fn an_instance_has_no_name_before_it_is_healthy() {
    let lab = Lab::with_tiny(1);
    let script = "while ! test -e /go; do sleep 0.05; done; exec httpd -f -p 80 -h /www";
    let add = ["addjob", "tiny", "1", "--name", "late", "--detach", "--stop-timeout", "300ms", "--health-tcp", "80"];
    lab.ok(&[&add[..], &["--", "/bin/sh", "-c", script]].concat());
    eventually(TIMEOUT, "it runs", || lab.job("late").instances.iter().any(|one| one.pid.is_some()));
    let started = base::env::instant();
    while started.elapsed() < Duration::from_secs(1) {
        assert!(lab.dig("s1", "late.internal").is_empty());
    }
    eventually(TIMEOUT, "the file is created", || lab.roost(&["exec", "late/1", "--", "/bin/touch", "/go"]).code == 0);
    eventually(TIMEOUT, "its name", || lab.dig("s1", "late.internal").len() == 1);
}

/// The address that the mock upstream resolver returns for every query.
const UPSTREAM_ANSWER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 7);

fn run_mock_resolver(socket: &UdpSocket, done: &AtomicBool) {
    let mut buffer = [0; 512];
    while !done.load(Ordering::Relaxed) {
        let Ok((count, from)) = socket.recv_from(&mut buffer) else { continue };
        // Build the reply: a header with one answer, the query up to its type and class, and an A record that points to the
        // query's name.
        let name = buffer[12..count].iter().position(|byte| *byte == 0).unwrap();
        let mut reply = buffer[..12 + name + 5].to_vec();
        reply[2..12].copy_from_slice(&[0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0]);
        reply.extend_from_slice(&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4]);
        reply.extend_from_slice(&UPSTREAM_ANSWER.octets());
        let _ = socket.send_to(&reply, from);
    }
}

#[test]
fn external_names_are_forwarded_to_the_servers_resolver() {
    let lab = Lab::with_tiny(2);
    let file = lab.files().join("resolv.conf");
    std::fs::write(&file, "nameserver 10.200.0.254\n").unwrap();
    // Only s1 sees this file. Its agent reads the file at start-up, so restart the agent.
    lab.exec_on("s1", &["mount", "--bind", &file.display().to_string(), "/etc/resolv.conf"]).run().assert_code(0);
    lab.roost_process("s1", "agent").unwrap().signal(Signal::SIGKILL);
    let socket = lab.netns(OUTSIDE).run(|| UdpSocket::bind("10.200.0.254:53").unwrap());
    socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| run_mock_resolver(&socket, &done));
        let found = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            eventually(TIMEOUT, "an answer of the other resolver", || {
                let out = lab
                    .exec_on("s1", &["dig", &format!("@{}", lab.resolver("s1")), "+short", "+time=2", "+tries=1", "example.org"])
                    .run();
                out.text() == UPSTREAM_ANSWER.to_string()
            });
            assert!(lab.dig("s1", "nobody.internal").is_empty(), "cluster names are never forwarded");
        }));
        done.store(true, Ordering::Relaxed);
        found.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
}

#[test]
fn without_an_upstream_external_names_get_no_false_answer() {
    let lab = Lab::with_tiny(1);
    let resolver = format!("@{}", lab.resolver("s1"));
    // A sandbox has no upstream resolver. The response must be an error, not an address or NXDOMAIN.
    let out = lab.exec_on("s1", &["dig", &resolver, "+time=5", "+tries=1", "example.org"]).run();
    assert!(!out.stdout.contains("NXDOMAIN") && !out.stdout.contains("ANSWER: 1"), "{out}");
    let out = lab.exec_on("s1", &["dig", &resolver, "nobody.internal"]).run().assert_code(0);
    assert!(out.stdout.contains("NXDOMAIN"), "{out}");
}
