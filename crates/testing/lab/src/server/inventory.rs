//! Lists a server's processes, network links, firewall rules, mounts and files, so that tests can detect what containers leave
//! behind.

use crate::{Lab, Process};
use std::{collections::BTreeSet, time::Duration};

/// The interval between two listings of a server's resources. Each listing runs several programs.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A list of everything on a server that containers could leak, with one line of text per item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    items: BTreeSet<String>,
}

/// The subcommands of the Roost processes that may run on a server that has no containers.
const ROOST_PROCESSES: [&str; 4] = ["sandbox-init", "daemon", "manager", "agent"];
/// A script that prints one line for each link, address, forwarding entry, nftables rule, mount, cgroup and state file. It lists
/// only mounts below Roost's directories, because a restarted server inherits the host's current mounts, including those of other
/// sandboxes and tests.
const INVENTORY_SCRIPT: &str = "
ip -brief link | sed 's/[@ ].*//'
ip -oneline -4 address | awk '{print $2, $4}'
bridge fdb show
nft list table inet roost | sed '/set unzoned/,/^\\t}/d; s/elements = {//; s/}//' | tr ',' '\\n'
grep -E ' /(run|var/lib)/roost[/ ]' /proc/self/mountinfo | cut -d' ' -f5 | grep -vE '^/run/roost/(netns|ways)$'
find /sys/fs/cgroup -mindepth 3 -type d
find /run/roost /var/lib/roost/builds/work /var/lib/roost/builds/pods /var/lib/roost/images/staging /var/lib/roost/pods /var/lib/roost/pod-logs /var/lib/roost/agent/agent/pods -mindepth 1 -not -name '*.sock' -not -name '*.pid' -not -path /run/roost/netns -not -path /run/roost/ways
";

impl Lab {
    /// Takes an inventory of a server, for comparison with an earlier or later one.
    #[track_caller]
    pub fn inventory(&self, server: &str) -> Inventory {
        let is_own = |process: &Process| process.is_store() || ROOST_PROCESSES.iter().any(|word| process.is_roost(word));
        let others = self.processes(server).into_iter().filter(|process| !is_own(process));
        let mut items: BTreeSet<String> =
            others.map(|process| format!("process {} {}", process.pid, process.argv.join(" "))).collect();
        let out = self.exec_on(server, &["/bin/sh", "-c", INVENTORY_SCRIPT]).run();
        items.extend(out.stdout.lines().map(|line| line.trim().to_owned()));
        Inventory { items }
    }
}

impl Inventory {
    /// Returns the items that are in this inventory but not in `before`.
    pub fn added_since(&self, before: &Self) -> Vec<String> {
        self.items.difference(&before.items).cloned().collect()
    }

    /// Waits until the server has no items beyond those in this inventory. Panics with the leftovers after `deadline`.
    #[track_caller]
    pub fn assert_no_leaks(&self, lab: &Lab, server: &str, deadline: Duration) {
        let began = base::env::instant();
        loop {
            let left = lab.inventory(server).added_since(self);
            if left.is_empty() {
                return;
            }
            assert!(began.elapsed() < deadline, "left on {server} after {deadline:?}: {left:#?}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
