//! Who listens on the server itself: the kernel's lists of sockets, and the processes that have them open.

use api::{report::HeldPort, spec::Protocol};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// The lists (proc(5)): protocol, whether of IPv6, and the state of a socket that waits for whoever comes.
const SOCKET_TABLES: [(&str, Protocol, &str); 4] =
    [("tcp", Protocol::Tcp, "0A"), ("tcp6", Protocol::Tcp, "0A"), ("udp", Protocol::Udp, "07"), ("udp6", Protocol::Udp, "07")];
/// More than this are not told.
const MAX_PORTS: usize = 4096;
/// Has a socket that no process has, as a tunnel or a file server in the kernel does.
const KERNEL: &str = "the kernel";

/// A socket that waits on a port for IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Listener {
    port: u16,
    protocol: Protocol,
    inode: u64,
}

/// The listeners of last time, and whose they were: to find that out takes a look at every process.
#[derive(Default)]
pub struct ListenerCache(Vec<Listener>, Vec<HeldPort>);

impl ListenerCache {
    /// Every port in use in the calling thread's network namespace, other than by this process itself.
    pub fn held(&mut self) -> Vec<HeldPort> {
        let listeners = listeners();
        if self.0 != listeners {
            self.1 = resolve_owners(&listeners);
            self.0 = listeners;
        }
        self.1.clone()
    }
}

fn listeners() -> Vec<Listener> {
    let mut listeners = Vec::new();
    for (list, protocol, state) in SOCKET_TABLES {
        // A kernel without IPv6 has half of them.
        let text = fs::read_to_string(Path::new("/proc/thread-self/net").join(list)).unwrap_or_default();
        listeners.extend(parse_table(&text, protocol, state));
    }
    listeners
}

fn resolve_owners(listeners: &[Listener]) -> Vec<HeldPort> {
    if listeners.is_empty() {
        return Vec::new();
    }
    let own = std::process::id();
    let owners = owners(own);
    let mut all: Vec<HeldPort> = Vec::new();
    for &Listener { port, protocol, inode } in listeners {
        let program = match owners.get(&inode) {
            Some((pid, _)) if *pid == own => continue,
            Some((_, program)) => program.clone(),
            None => KERNEL.to_owned(),
        };
        all.push(HeldPort { port, protocol, program });
    }
    all.sort();
    all.dedup_by_key(|held| (held.port, held.protocol));
    all.truncate(MAX_PORTS);
    all
}

/// The listeners of one list.
fn parse_table(list: &str, protocol: Protocol, waiting: &str) -> Vec<Listener> {
    let one = |line: &str| {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let (address, port) = words.get(1)?.split_once(':')?;
        let inode = words.get(9)?.parse().ok()?;
        (words.get(3) == Some(&waiting) && accepts_ipv4(address)).then_some(())?;
        Some(Listener { port: u16::from_str_radix(port, 16).ok()?, protocol, inode })
    };
    list.lines().skip(1).filter_map(one).collect()
}

/// Addresses are printed as words of four bytes in the machine's order. `::` hears IPv4 as well, and so does `::ffff:0:0/96`.
fn accepts_ipv4(address: &str) -> bool {
    let mapped = format!("{:08X}", 0xffffu32.to_be());
    address.len() == 8
        || address.bytes().all(|digit| digit == b'0')
        || (address.starts_with("0000000000000000") && address[16..].starts_with(&mapped))
}

/// Process and program by the number of each socket that a process of this network has open.
fn owners(own: u32) -> BTreeMap<u64, (u32, String)> {
    let here = fs::read_link("/proc/thread-self/ns/net").ok();
    let mut owners = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let (process, Some(pid)) = (entry.path(), entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok())) else {
            continue;
        };
        // Containers are passed over by one look. This process may be in several networks.
        if pid != own && fs::read_link(process.join("ns/net")).ok() != here {
            continue;
        }
        let program = fs::read_to_string(process.join("comm")).unwrap_or_default().trim().to_owned();
        for inode in sockets(&process) {
            // Of a socket that was handed on, its last holder is the one people know: a service, not the init that opened it.
            let last = owners.entry(inode).or_insert_with(|| (pid, program.clone()));
            if last.0 < pid {
                *last = (pid, program.clone());
            }
        }
    }
    owners
}

/// Numbers of the sockets a process has open; none once it has ended.
fn sockets(process: &Path) -> Vec<u64> {
    let number = |link: PathBuf| link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok();
    let files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    files.filter_map(|file| number(fs::read_link(file.path()).ok()?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn only_listeners_that_accept_ipv4_are_parsed() {
        let tcp = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:0016 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 11 1 0
   1: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 12 1 0
   2: 0100007F:0016 0100007F:D431 01 00000000:00000000 00:00000000 00000000     0        0 13 1 0\n";
        let found =
            |text: &str| parse_table(text, Protocol::Tcp, "0A").into_iter().map(|one| (one.port, one.inode)).collect::<Vec<_>>();
        assert_eq!(found(tcp), [(22, 11), (8080, 12)]);
        let six = "  sl  local_address                         remote_address                        st
   0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 21 1
   1: 00000000000000000000000001000000:0051 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 22 1
   2: 0000000000000000FFFF00000100007F:0052 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 23 1\n";
        assert_eq!(found(six), [(80, 21), (82, 23)]);
        assert_eq!(found("x\ny z\n"), []);
    }
}
