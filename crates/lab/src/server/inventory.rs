//! What is on a server: compared before and after, what containers have left behind.

use crate::Lab;
use std::{collections::BTreeSet, time::Duration};

/// Time between two looks, each of which runs some programs.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Everything on a server that containers can leave something in, each thing in words.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    items: BTreeSet<String>,
}

/// Roost's own processes of a server: what may be there without any container.
const ROOST_PROCESSES: [&str; 4] = ["sandbox-init", "daemon", "manager", "agent"];
/// Looks at links, addresses, forwarding entries, rules, mounts, control groups and folders, a line for each thing. Of mounts those
/// below our own directories: a server that was off has the machine's mounts of when it began again, those of other sandboxes and tests among them.
const INVENTORY_SCRIPT: &str = "
ip -brief link | sed 's/[@ ].*//'
ip -oneline -4 address | awk '{print $2, $4}'
bridge fdb show
nft list table inet roost | sed 's/elements = {//; s/}//' | tr ',' '\\n'
grep -E ' /(run|var/lib)/roost[/ ]' /proc/self/mountinfo | cut -d' ' -f5 | grep -vE '^/run/roost/(netns|ways)$'
find /sys/fs/cgroup -mindepth 3 -type d
find /run/roost /var/lib/roost/builds/work /var/lib/roost/builds/pods /var/lib/roost/images/staging /var/lib/roost/pods /var/lib/roost/pod-logs /var/lib/roost/agent/agent/pods -mindepth 1 -not -name '*.sock' -not -name '*.pid' -not -path /run/roost/netns -not -path /run/roost/ways
";

impl Lab {
    /// What is on a server, to be compared with what was there before.
    #[track_caller]
    pub fn inventory(&self, server: &str) -> Inventory {
        let others =
            self.processes(server).into_iter().filter(|process| !ROOST_PROCESSES.iter().any(|word| process.is_roost(word)));
        let mut items: BTreeSet<String> =
            others.map(|process| format!("process {} {}", process.pid, process.argv.join(" "))).collect();
        let out = self.exec_on(server, &["/bin/sh", "-c", INVENTORY_SCRIPT]).run();
        items.extend(out.stdout.lines().map(|line| line.trim().to_owned()));
        Inventory { items }
    }
}

impl Inventory {
    /// What is there now and was not then.
    pub fn added_since(&self, before: &Self) -> Vec<String> {
        self.items.difference(&before.items).cloned().collect()
    }

    /// Waits until a server has nothing that it did not have before; panics with what is left.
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
