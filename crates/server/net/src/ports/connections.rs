//! Counts the connections to a pod, from the kernel's socket tables.

use crate::error::{Error, Result};
use std::{collections::BTreeSet, fs, io, path::Path};

/// State numbers in `/proc/net/tcp` (`include/net/tcp_states.h`).
const ESTABLISHED: &str = "01";
const FIN_WAIT1: &str = "04";
const LISTEN: &str = "0A";
/// Maximum number of a pod's processes whose sockets are read. Draining a pod counts its connections ten times a second, and
/// programs usually listen in their first processes.
const PROCESSES_MAX: usize = 256;

/// Counts the established inbound connections in the calling thread's network namespace.
pub fn count() -> Result<u32> {
    Ok(count_established(&read_tables()?, |_| true))
}

/// Counts the established connections to the ports that a process or its descendants listen on, in the calling thread's network
/// namespace. Returns 0 if the process has exited.
pub fn count_of_process(pid: u32) -> u32 {
    let sockets = socket_inodes(pid);
    count_established(&read_tables().unwrap_or_default(), |inode| sockets.contains(inode))
}

/// Returns the inode numbers of the sockets that a process and its descendants have open.
fn socket_inodes(pid: u32) -> BTreeSet<String> {
    let entries = |path: String| fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let inode = |link: &Path| Some(link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned());
    let (mut pending, mut inodes) = (vec![pid.to_string()], BTreeSet::new());
    for _ in 0..PROCESSES_MAX {
        let Some(pid) = pending.pop() else { break };
        inodes.extend(entries(format!("/proc/{pid}/fd")).filter_map(|fd| inode(&fs::read_link(fd).ok()?)));
        for children in entries(format!("/proc/{pid}/task")).filter_map(|task| fs::read_to_string(task.join("children")).ok()) {
            pending.extend(children.split_ascii_whitespace().map(str::to_owned));
        }
    }
    inodes
}

fn read_tables() -> Result<String> {
    let mut tables = String::new();
    for table in ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"] {
        match fs::read_to_string(table) {
            Ok(text) => tables += &text,
            // A kernel without IPv6 has no `tcp6` table.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(Error::kernel(format!("read {table}"), e)),
        }
    }
    Ok(tables)
}

/// Counts the established inbound connections in `/proc/net/tcp` tables, which are those on a listening port. Outbound and
/// loopback connections are ignored, because they should not delay a pod's stop.
///
/// A connection that the program has closed still counts until the client has acknowledged all data, because removing the pod's
/// network would truncate the response. `is_own` selects the listening sockets by their inode numbers.
fn count_established(tables: &str, is_own: impl Fn(&str) -> bool) -> u32 {
    let rows = || {
        tables.lines().filter_map(|line| {
            let mut words = line.split_ascii_whitespace().skip(1);
            let (address, port) = words.next()?.split_once(':')?;
            Some((address, port, words.nth(1)?, words.nth(5).unwrap_or_default()))
        })
    };
    let served: BTreeSet<_> =
        rows().filter(|(_, _, state, inode)| *state == LISTEN && is_own(inode)).map(|(_, port, ..)| port).collect();
    let open = rows().filter(|(_, _, state, _)| [ESTABLISHED, FIN_WAIT1].contains(state));
    open.filter(|(address, port, ..)| served.contains(port) && !is_loopback(address)).count().try_into().unwrap_or(u32::MAX)
}

/// Whether a hex address from `/proc/net/tcp` is a loopback address. The kernel prints 32-bit words in native byte order, so
/// 127.0.0.1 is `0100007F` on little-endian machines.
fn is_loopback(address: &str) -> bool {
    let words: Vec<_> =
        address.as_bytes().chunks(8).filter_map(|word| u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()).collect();
    let first_byte = |word: u32| word.to_ne_bytes()[0];
    match words[..] {
        [v4] => first_byte(v4) == 127,
        [0, 0, 0, last] => last == 1u32.to_be(),
        [0, 0, mapped, v4] => mapped == 0xffffu32.to_be() && first_byte(v4) == 127,
        _ => false,
    }
}

#[cfg(test)]
#[cfg(target_endian = "little")]
mod tests {
    use super::*;

    #[test]
    fn counts_what_came_in_from_outside() {
        let tables = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1
   1: 0205580A:0050 0A00000A:D431 01 00000000:00000000 00:00000000 00000000     0        0 2 1
   2: 0205580A:0050 0A00000A:D432 08 00000000:00000000 00:00000000 00000000     0        0 3 1
   3: 0205580A:C001 0305580A:1538 01 00000000:00000000 00:00000000 00000000     0        0 4 1
   4: 0100007F:0050 0100007F:C002 01 00000000:00000000 00:00000000 00000000     0        0 5 1
  sl  local_address                         remote_address                        st tx_queue rx_queue
   0: 00000000000000000000000000000000:1F90 00000000000000000000000000000000:0000 0A 0:0 0:0
   1: 0000000000000000FFFF00000205580A:1F90 0000000000000000FFFF00000A00000A:D433 01 0:0 0:0
   2: 0000000000000000FFFF00000100007F:1F90 0000000000000000FFFF00000100007F:D434 01 0:0 0:0
   3: 00000000000000000000000001000000:1F90 00000000000000000000000001000000:D435 01 0:0 0:0
";
        assert_eq!(count_established(tables, |_| true), 2);
        assert_eq!(count_established("", |_| true), 0);
        assert_eq!(count_established(tables, |inode| inode == "1"), 1, "only the listener on port 80");
        assert_eq!(count_established(&tables.replace("D432 08", "D432 04"), |_| true), 3, "a response is still being sent");
    }
}
