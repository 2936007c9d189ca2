//! A test fixture: servers that each have a WireGuard link to all the others.

use crate::lab::{Host, Lab, run};
use base::env::instant;
use model::network::wireguard::{PORT, PublicKey, WireGuardLink, WireGuardPeer};
use net::wireguard::{LinkState, Options, WireGuard};
use nix::{
    net::if_::if_nametoindex,
    sys::socket::{AddressFamily, LinkAddr, SockFlag, SockProtocol, SockType, recvfrom, setsockopt, socket, sockopt},
};
use std::{
    fmt::Debug,
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::fd::AsRawFd as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};
use tempfile::TempDir;

const NAME: &str = "wg0";

/// Runs before `main`, while the process has only one thread. Makes `<this binary> wireguard …` behave like `roost wireguard …`.
#[used]
#[unsafe(link_section = ".init_array")]
static WIREGUARD_ENTRY: extern "C" fn() = wireguard_entry;

extern "C" fn wireguard_entry() {
    let args: Vec<_> = std::env::args_os().skip(1).collect();
    if args.first().is_some_and(|first| first == "wireguard") {
        let code = net::wireguard::userspace::main(&args[1..]);
        std::process::exit(i32::from(code != std::process::ExitCode::SUCCESS));
    }
}

/// Returns the link of the server `number`, with `others` as its peers. Each peer also has its own routed subnet.
pub fn link(number: u16, others: &[(u16, PublicKey)]) -> WireGuardLink {
    let subnets = |n: u16| [format!("10.66.0.{n}/32"), format!("10.77.{n}.0/24"), format!("fd66::{n}/128")];
    let peer = |(n, public_key): &(u16, PublicKey)| WireGuardPeer {
        public_key: *public_key,
        endpoint: format!("10.200.0.{n}:{PORT}").parse().ok(),
        allowed: subnets(*n).iter().map(|subnet| subnet.parse().unwrap()).collect(),
        keep_alive: None,
    };
    WireGuardLink {
        name: NAME.into(),
        listen_port: PORT,
        addresses: vec![format!("10.66.0.{number}/24").parse().unwrap(), format!("fd66::{number}/64").parse().unwrap()],
        mtu: 1420,
        peers: others.iter().map(peer).collect(),
    }
}

/// Servers 1, 2, … on one switch.
pub struct Servers {
    lab: Lab,
    drivers: Vec<(WireGuard, TempDir)>,
}

impl Drop for Servers {
    fn drop(&mut self) {
        for number in 1..=self.drivers.len() as u16 {
            let _ = self.host(number).inside(|| self.driver(number).remove(NAME));
        }
    }
}

impl Servers {
    pub fn new(count: u16) -> Self {
        if is_in_vm() {
            // The virtual machine has no udev to create `/dev/net/tun`, so load the module.
            run(&["busybox", "modprobe", "tun"]).unwrap();
        }
        let lab = Lab::new(count);
        let make = |number: u16| {
            // Add an address that peers can reach only by a route through the link.
            let own = format!("10.77.{number}.1/32");
            lab.server(number).command(&["ip", "address", "add", &own, "dev", "lo"]).unwrap();
            let directory = tempfile::tempdir().unwrap();
            (driver(lab.server(number), number, &directory), directory)
        };
        let drivers = (1..=count).map(make).collect();
        Self { lab, drivers }
    }

    /// Creates `count` servers and connects them in a full mesh.
    pub fn connected(count: u16) -> Self {
        let servers = Self::new(count);
        servers.connect();
        servers
    }

    pub fn connect(&self) {
        for number in 1..=self.drivers.len() as u16 {
            self.ensure(number);
        }
    }

    pub fn host(&self, number: u16) -> &Host {
        self.lab.server(number)
    }

    fn driver(&self, number: u16) -> &WireGuard {
        &self.drivers[usize::from(number) - 1].0
    }

    /// The public key of a server's link.
    pub fn key(&self, number: u16) -> PublicKey {
        self.driver(number).keys().public(NAME).unwrap()
    }

    /// Replaces a server's key pair, and returns the new public key.
    pub fn next_key(&self, number: u16) -> PublicKey {
        let keys = self.driver(number).keys();
        let next = keys.next(NAME).unwrap();
        assert_eq!(keys.promote_next(NAME).unwrap(), next);
        next
    }

    fn link(&self, number: u16) -> WireGuardLink {
        let others = (1..=self.drivers.len() as u16).filter(|n| *n != number);
        link(number, &others.map(|n| (n, self.key(n))).collect::<Vec<_>>())
    }

    pub fn ensure(&self, number: u16) -> usize {
        self.ensure_with(number, |_| ())
    }

    pub fn ensure_with(&self, number: u16, change: impl FnOnce(&mut WireGuardLink)) -> usize {
        let mut link = self.link(number);
        change(&mut link);
        self.host(number).inside(|| self.driver(number).ensure(&link)).unwrap()
    }

    pub fn try_ensure(&self, number: u16) -> Result<usize, String> {
        let link = self.link(number);
        self.host(number).inside(|| self.driver(number).ensure(&link)).map_err(|error| error.to_string())
    }

    /// Applies a modified link that must be rejected, and returns the error message.
    pub fn ensure_error(&self, number: u16, change: impl FnOnce(&mut WireGuardLink)) -> String {
        let mut link = self.link(number);
        change(&mut link);
        self.host(number).inside(|| self.driver(number).ensure(&link)).unwrap_err().to_string()
    }

    pub fn state(&self, number: u16) -> Option<LinkState> {
        self.host(number).inside(|| self.driver(number).observe(NAME)).unwrap()
    }

    pub fn remove(&self, number: u16) {
        self.host(number).inside(|| self.driver(number).remove(NAME)).unwrap();
    }

    /// Replaces a server's driver, as a restart of its agent would.
    pub fn restart_driver(&mut self, number: u16) {
        let new = driver(self.lab.server(number), number, &self.drivers[usize::from(number) - 1].1);
        self.drivers[usize::from(number) - 1].0 = new;
    }

    /// Lists the key files and sockets of a server.
    pub fn files(&self, number: u16) -> Vec<String> {
        let root = self.drivers[usize::from(number) - 1].1.path();
        let list = |folder: &str| std::fs::read_dir(root.join(folder)).into_iter().flatten().flatten();
        list("keys").chain(list("sockets")).map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    /// Returns the pids of the user-space processes for a server's link. There are none if the kernel's WireGuard is used.
    pub fn processes(&self, number: u16) -> Vec<i32> {
        let ours = self.drivers[usize::from(number) - 1].1.path().to_string_lossy().into_owned();
        let pids = std::fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let is_ours = |pid: &i32| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains(&ours));
        pids.filter(is_ours).collect()
    }

    pub fn ping(&self, from: u16, to: &str, size: &str) -> Result<String, String> {
        self.host(from).command(&["ping", "-c", "1", "-W", "1", "-M", "do", "-s", size, to])
    }

    pub fn reaches(&self, from: u16, to: u16) -> Result<String, String> {
        self.ping(from, &format!("10.66.0.{to}"), "56")
    }

    /// Sends `bytes` over TCP to an address of server 2, and returns the bytes that arrived.
    pub fn send(&self, from: u16, to: &str, bytes: &[u8]) -> Vec<u8> {
        let listener = self.host(2).inside(|| TcpListener::bind(to).unwrap());
        let received = thread::spawn(move || {
            let mut all = Vec::new();
            listener.accept().unwrap().0.read_to_end(&mut all).unwrap();
            all
        });
        self.host(from).inside(|| TcpStream::connect(to).unwrap().write_all(bytes).unwrap());
        received.join().unwrap()
    }
}

/// Whether this is the virtual machine with Debian's kernel.
pub fn is_in_vm() -> bool {
    std::env::var_os(::lab::IN_VM_ENV).is_some()
}

fn driver(host: &Host, number: u16, directory: &TempDir) -> WireGuard {
    let in_kernel = is_in_vm() && number == 1;
    let options = Options {
        keys: directory.path().join("keys"),
        sockets: directory.path().join("sockets"),
        program: vec![std::env::current_exe().unwrap().into(), "wireguard".into()],
        kernel: in_kernel,
    };
    if in_kernel {
        println!("server {number} is carried by the kernel");
    }
    host.inside(|| WireGuard::new(options).unwrap())
}

/// Retries `work` until it succeeds. Panics with the last error after `timeout`.
#[track_caller]
pub fn eventually<T, E: Debug>(timeout: Duration, mut work: impl FnMut() -> Result<T, E>) -> T {
    let end = instant() + timeout;
    loop {
        match work() {
            Ok(done) => return done,
            Err(error) if instant() > end => panic!("not within {timeout:?}: {error:?}"),
            Err(_) => thread::sleep(Duration::from_millis(20)),
        }
    }
}

/// A packet capture on a server's underlay interface.
pub struct Capture {
    stop_flag: Arc<AtomicBool>,
    seen: JoinHandle<(usize, Vec<u8>)>,
}

impl Capture {
    pub fn start(servers: &Servers, number: u16) -> Self {
        let (socket, interface) = servers.host(number).inside(|| {
            let own = socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_NONBLOCK, SockProtocol::EthAll).unwrap();
            setsockopt(&own, sockopt::RcvBufForce, &(256 << 20)).unwrap();
            (own, if_nametoindex("eth0").unwrap() as usize)
        });
        let stop_flag = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&stop_flag);
        let seen = thread::spawn(move || {
            let (mut packets, mut all, mut buffer) = (0, Vec::new(), vec![0; 1 << 17]);
            loop {
                match recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut buffer) {
                    // Ignore other interfaces, because packets on the WireGuard link itself are unencrypted.
                    Ok((_, Some(from))) if from.ifindex() != interface => {}
                    Ok((length, _)) => {
                        packets += 1;
                        all.extend_from_slice(&buffer[..length]);
                    }
                    Err(_) if stop.load(Ordering::Relaxed) => return (packets, all),
                    Err(_) => thread::sleep(Duration::from_millis(1)),
                }
            }
        });
        Self { stop_flag, seen }
    }

    /// Stops the capture, and returns the number of packets and all their bytes.
    pub fn finish(self) -> (usize, Vec<u8>) {
        self.stop_flag.store(true, Ordering::Relaxed);
        self.seen.join().unwrap()
    }
}
