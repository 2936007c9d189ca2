//! Finds the programs that listen on the server's own ports, from the kernel's socket tables and the processes' descriptors.

use crate::identifiers::RELAY_PROCESS;
use model::{path::CONSOLE_PORT, report::HeldPort, spec::Protocol};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// The socket tables in `/proc/net` (proc(5)): the file name, the protocol, and the state code of a listening socket.
const SOCKET_TABLES: [(&str, Protocol, &str); 4] =
    [("tcp", Protocol::Tcp, "0A"), ("tcp6", Protocol::Tcp, "0A"), ("udp", Protocol::Udp, "07"), ("udp6", Protocol::Udp, "07")];
/// The maximum number of ports that are reported.
const MAX_PORTS: usize = 4096;
/// The program name that is reported for a socket without a process, such as that of an in-kernel tunnel or file server.
const KERNEL: &str = "the kernel";

/// A listening socket that accepts IPv4 traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Listener {
    port: u16,
    protocol: Protocol,
    inode: u64,
}

/// The listeners at the last scan, and the programs that own them. They are cached because finding the owners requires a scan of
/// every process.
#[derive(Default)]
pub struct ListenerCache(Vec<Listener>, Vec<HeldPort>);

impl ListenerCache {
    /// Returns every port that is in use in the calling thread's network namespace, except those of this process and the IPv6
    /// relay.
    pub fn bound_ports(&mut self) -> Vec<HeldPort> {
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
        // A kernel without IPv6 lacks the `tcp6` and `udp6` tables.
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
            // The IPv6 relay listens on the published ports.
            Some((pid, program)) if *pid == own || program.as_bytes() == RELAY_PROCESS.to_bytes() => continue,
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

/// Parses the listeners in one socket table. `waiting` is the state code of a listening socket.
fn parse_table(list: &str, protocol: Protocol, waiting: &str) -> Vec<Listener> {
    let one = |line: &str| {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let (address, port) = words.get(1)?.split_once(':')?;
        let inode = words.get(9)?.parse().ok()?;
        (words.get(3) == Some(&waiting) && accepts_ipv4(address)).then_some(())?;
        let port = u16::from_str_radix(port, 16).ok()?;
        // A published port takes precedence over the web console on 127.0.0.1, because earlier releases allowed it.
        let is_console = (port, protocol) == (CONSOLE_PORT, Protocol::Tcp)
            && u32::from_str_radix(address, 16).map(u32::to_ne_bytes) == Ok([127, 0, 0, 1]);
        (!is_console).then_some(Listener { port, protocol, inode })
    };
    list.lines().skip(1).filter_map(one).collect()
}

/// Whether a socket bound to this hex address receives IPv4 traffic, as those on `::` and `::ffff:0:0/96` also do. The kernel
/// prints 32-bit words in native byte order.
fn accepts_ipv4(address: &str) -> bool {
    let mapped = format!("{:08X}", 0xffffu32.to_be());
    address.len() == 8
        || address.bytes().all(|digit| digit == b'0')
        || (address.starts_with("0000000000000000") && address[16..].starts_with(&mapped))
}

/// Returns the pid and program name of each socket's owner, by socket inode, for the processes in this network namespace.
fn owners(own: u32) -> BTreeMap<u64, (u32, String)> {
    let here = fs::read_link("/proc/thread-self/ns/net").ok();
    let mut owners = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let (process, Some(pid)) = (entry.path(), entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok())) else {
            continue;
        };
        // Skip processes in other network namespaces, at the cost of one `readlink` each. Our own process is never skipped,
        // because its threads may be in several namespaces.
        if pid != own && fs::read_link(process.join("ns/net")).ok() != here {
            continue;
        }
        let program = fs::read_to_string(process.join("comm")).unwrap_or_default().trim().to_owned();
        for inode in sockets(&process) {
            // If several processes share a socket, report the one with the highest pid. That is the service, which users
            // recognise, and not the init system that opened the socket for it.
            let last = owners.entry(inode).or_insert_with(|| (pid, program.clone()));
            if last.0 < pid {
                *last = (pid, program.clone());
            }
        }
    }
    owners
}

/// Returns the inodes of the sockets that a process has open, or none if it has exited.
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
        assert_eq!(found(&tcp.replace(":0016", ":1D16").replace(":1F90", ":1D16")), [(CONSOLE_PORT, 11)]);
        let six = "  sl  local_address                         remote_address                        st
   0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 21 1
   1: 00000000000000000000000001000000:0051 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 22 1
   2: 0000000000000000FFFF00000100007F:0052 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 23 1\n";
        assert_eq!(found(six), [(80, 21), (82, 23)]);
        assert_eq!(found("x\ny z\n"), []);
    }
}
