//! Compares the throughput of Roost's user-space WireGuard with Debian's `wireguard-go`. They alternate on one machine, each
//! carrying one TCP connection between two network namespaces.
//!
//! Run `cargo bench -p roost-net`. It needs root, `iperf3` and `wireguard-go`. The variables `ROUNDS` and `SECONDS_EACH` set the
//! number and length of the runs.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a benchmark fails by panicking")]

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/net/lab.rs"]
mod lab;
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/net/wireguard/servers.rs"]
mod servers;

use boringtun::x25519::{PublicKey, StaticSecret};
use lab::{Host, Lab};
use servers::{Servers, eventually};
use std::{
    fmt::Write as _,
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
    process::{Child, Command, Stdio},
    time::Duration,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

fn main() {
    // `cargo test --benches` only checks that the program starts, so skip the measurements.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let rounds = setting("ROUNDS", 5);
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        ours.push(measure_roost());
        theirs.push(measure_wireguard_go());
        println!("round {round}: roost {:.2} Gbit/s, wireguard-go {:.2} Gbit/s", ours[round - 1], theirs[round - 1]);
    }
    let (ours, theirs) = (median(ours), median(theirs));
    println!("median: roost {ours:.2} Gbit/s, wireguard-go {theirs:.2} Gbit/s, so {:.1} times as fast", ours / theirs);
}

fn setting(name: &str, default: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

fn measure_roost() -> f64 {
    let servers = Servers::connected(2);
    eventually(WAIT_TIMEOUT, || servers.reaches(1, 2));
    measure(servers.host(1), servers.host(2))
}

/// Measures the throughput in Gbit/s from one server to the address 10.66.0.2 of another.
fn measure(from: &Host, to: &Host) -> f64 {
    let mut server = to.inside(|| start(&["iperf3", "--server", "--one-off"]));
    // Wait until the iperf3 server listens. A client that starts too early still exits with 0, and the server would then wait for
    // another client.
    eventually(WAIT_TIMEOUT, || {
        to.command(&["ss", "-ltnH"]).and_then(|all| if all.contains(":5201") { Ok(()) } else { Err(all) })
    });
    let seconds = setting("SECONDS_EACH", 5).to_string();
    let client = ["iperf3", "--client", "10.66.0.2", "--time", &seconds, "--json"];
    let report = from.command(&client).unwrap();
    server.wait().unwrap();
    let report: serde_json::Value = model::json::from_str(&report).unwrap();
    report["end"]["sum_received"]["bits_per_second"].as_f64().unwrap() / 1e9
}

fn start(argv: &[&str]) -> Child {
    let mut command = Command::new(argv[0]);
    command.args(&argv[1..]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().unwrap_or_else(|error| panic!("{}: {error}", argv[0]))
}

fn measure_wireguard_go() -> f64 {
    let lab = Lab::new(2);
    let keys = [1, 2].map(|_| StaticSecret::from(base::env::random_bytes()));
    let mut daemons = [1, 2].map(|number: u16| {
        // All `wireguard-go` sockets share one directory across namespaces, so the names must be unique.
        let link = format!("go{}-{number}", std::process::id());
        let daemon = lab.server(number).inside(|| start(&["wireguard-go", "--foreground", &link]));
        eventually(WAIT_TIMEOUT, || configure(&link, number, &keys));
        let host = lab.server(number);
        host.command(&["ip", "address", "add", &format!("10.66.0.{number}/24"), "dev", &link]).unwrap();
        host.command(&["ip", "link", "set", &link, "mtu", "1420", "up"]).unwrap();
        daemon
    });
    eventually(WAIT_TIMEOUT, || lab.server(1).command(&["ping", "-c", "1", "-W", "1", "10.66.0.2"]));
    let figure = measure(lab.server(1), lab.server(2));
    for daemon in &mut daemons {
        // Use `SIGTERM`, so that the daemon removes its socket.
        let pid = nix::unistd::Pid::from_raw(daemon.id().cast_signed());
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap();
        daemon.wait().unwrap();
    }
    figure
}

/// Configures a `wireguard-go` link with its key and its peer (wireguard.com/xplatform).
fn configure(link: &str, number: u16, keys: &[StaticSecret; 2]) -> Result<(), String> {
    let hex =
        |key: &[u8; 32]| key.iter().fold(String::new(), |mut text, byte| write!(text, "{byte:02x}").map(|()| text).unwrap());
    let (own, other) = (&keys[usize::from(number) - 1], &keys[2 - usize::from(number)]);
    let peer = 3 - number;
    let told = format!(
        "set=1\nprivate_key={}\nlisten_port=51820\npublic_key={}\nendpoint=10.200.0.{peer}:51820\nallowed_ip=10.66.0.{peer}/32\n\n",
        hex(own.as_bytes()),
        hex(PublicKey::from(other).as_bytes()),
    );
    let mut socket = UnixStream::connect(format!("/run/wireguard/{link}.sock")).map_err(|error| error.to_string())?;
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    socket.write_all(told.as_bytes()).unwrap();
    let mut answer = [0; 64];
    let length = socket.read(&mut answer).unwrap();
    assert!(answer[..length].starts_with(b"errno=0"), "{}", String::from_utf8_lossy(&answer[..length]));
    Ok(())
}
