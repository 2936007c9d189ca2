//! The faults, and how each is injected and undone.

use super::shop::{self, DATABASE_SERVER};
use lab::{FullDisk, Lab, OUTSIDE, Process};
use nix::sys::signal::Signal;

pub struct Fault {
    pub name: &'static str,
    pub injection: Injection,
    /// An alert names the cause if it contains one of these lower-case texts.
    pub causes: &'static [&'static str],
}

pub enum Injection {
    /// Stops the processes on these servers whose command line contains the text.
    Freeze(&'static [&'static str], &'static str),
    /// Makes the sandbox's switch drop the packets that match this expression of nftables, in which `$s1` is a server's address.
    Drop(&'static str),
    /// The three faults of the disk of the database's server.
    FullDisk,
    FrozenDisk,
    ReadOnlyDisk,
}

const fn fault(name: &'static str, injection: Injection, causes: &'static [&'static str]) -> Fault {
    Fault { name, injection, causes }
}

pub const FAULTS: &[Fault] = &[
    fault("one frozen instance", Injection::Freeze(&["s2"], "httpd -f"), &["job shop", "shop/"]),
    fault("all instances frozen", Injection::Freeze(&["s1", "s2", "s3"], "httpd -f"), &["job shop", "shop/", "job:shop"]),
    fault("a frozen worker", Injection::Freeze(&["s1", "s2", "s3"], "/bin/worker"), &["shop-worker"]),
    fault("a frozen database", Injection::Freeze(&[DATABASE_SERVER], "postgres"), &["database orders"]),
    fault("a frozen web server", Injection::Freeze(&["s1"], "nginx: "), &["web server", "edge"]),
    fault("a frozen agent", Injection::Freeze(&["s2"], "roost agent"), &["s2"]),
    fault("the tunnel's port blocked towards the database", Injection::Drop("ip daddr $s3 udp dport 4789"), &["4789"]),
    fault("the tunnel's port blocked from an instance", Injection::Drop("ip saddr $s2 udp dport 4789"), &["4789"]),
    fault(
        "the tunnel's port blocked between two servers",
        Injection::Drop("ip saddr $s2 ip daddr $s3 udp dport 4789"),
        &["4789"],
    ),
    fault("a one-way block from the web server", Injection::Drop("ip saddr $s1 ip daddr $s2"), &["s2"]),
    fault("a one-way block from the database", Injection::Drop("ip saddr $s3 ip daddr $s2"), &["s2", "s3"]),
    fault("a small MTU from an instance", Injection::Drop("ip saddr $s2 ip length > 1200"), &["mtu"]),
    fault("a small MTU from the database", Injection::Drop("ip saddr $s3 ip length > 1200"), &["mtu"]),
    fault("packet loss towards an instance", Injection::Drop("ip daddr $s2 numgen random mod 100 < 50"), &["s2"]),
    fault("packet loss from the database", Injection::Drop("ip saddr $s3 numgen random mod 100 < 50"), &["s3"]),
    fault("a full disk", Injection::FullDisk, &["disk"]),
    fault("a frozen disk", Injection::FrozenDisk, &["disk"]),
    fault("a read-only disk", Injection::ReadOnlyDisk, &["disk"]),
];

impl Fault {
    /// Whether the fault needs an alert even if the visitor is served. Roost cannot repair a disk.
    pub const fn needs_alert(&self) -> bool {
        matches!(self.injection, Injection::FullDisk | Injection::FrozenDisk | Injection::ReadOnlyDisk)
    }
}

/// A fault that is in place. Dropping it undoes the fault, also after a panic, because a frozen disk would block the clean-up.
pub struct Injected<'a>(Option<Box<dyn FnOnce() + 'a>>);

impl<'a> Injected<'a> {
    pub fn new(undo: impl FnOnce() + 'a) -> Self {
        Self(Some(Box::new(undo)))
    }
}

impl Drop for Injected<'_> {
    fn drop(&mut self) {
        if let Some(undo) = self.0.take() {
            undo();
        }
    }
}

impl Injection {
    pub fn apply<'a>(&self, lab: &'a Lab) -> Injected<'a> {
        match self {
            Self::Freeze(servers, text) => freeze(lab, servers, text),
            Self::Drop(packets) => drop_packets(lab, packets),
            Self::FullDisk => {
                let full = FullDisk::fill(&shop::disk(lab));
                Injected::new(move || drop(full))
            }
            Self::FrozenDisk => {
                shop::on_disk(lab, "fsfreeze --freeze \"$0\"");
                Injected::new(move || shop::on_disk(lab, "fsfreeze --unfreeze \"$0\""))
            }
            // As after an I/O error, ext4 refuses all writes until it is mounted again.
            Self::ReadOnlyDisk => {
                shop::on_disk(lab, "mount -o remount,abort \"$0\"");
                Injected::new(move || shop::mount_disk_again(lab))
            }
        }
    }
}

pub fn freeze(lab: &Lab, servers: &[&str], text: &str) -> Injected<'static> {
    let all = servers.iter().flat_map(|server| lab.processes(server));
    let frozen: Vec<Process> = all.filter(|process| process.argv.join(" ").contains(text)).collect();
    assert!(!frozen.is_empty(), "no process on {servers:?} has {text:?} in its command line");
    frozen.iter().for_each(|process| process.try_signal(Signal::SIGSTOP));
    Injected::new(move || frozen.iter().for_each(|process| process.try_signal(Signal::SIGCONT)))
}

pub fn drop_packets<'a>(lab: &'a Lab, packets: &str) -> Injected<'a> {
    let define = |server: &String| format!("define {server} = {}\n", lab.address(server));
    let rules = format!("table bridge fault {{\nchain pass {{\ntype filter hook forward priority 0\n{packets} drop\n}}\n}}\n");
    let script = String::from_iter(lab.servers().iter().map(define)) + &rules;
    lab.exec_on(OUTSIDE, &["nft", "-f", "-"]).stdin(script).run().assert_code(0);
    Injected::new(move || drop(lab.exec_on(OUTSIDE, &["nft", "delete table bridge fault"]).run().assert_code(0)))
}
