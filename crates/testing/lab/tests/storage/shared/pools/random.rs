//! Changes and harms a pool at random, under a writer. It takes each step as soon as Roost allows, and checks that no flushed file
//! is lost and that a healthy pool can be written.
//!
//! Every fault can be undone, and at most two servers have one, so only a wrong step of Roost can lose a file. The same
//! `ROOST_TEST_SEED` gives the same choices as long as Roost accepts the same steps.

use super::fixture::{Fixture, HOSTS};
use crate::{fails, ok, rounds};
use api::{
    resource::pool::{Part, PoolType},
    volume::shared_health::PartHealth,
};
use lab::Rng;
use std::collections::BTreeMap;

const STEPS: u64 = 100;
/// The most servers that have a fault at once.
const MAX_FAULTS: usize = 2;
/// The number of parts from which the pool does not grow.
const MAX_PARTS: usize = 7;

#[derive(Clone, Copy, Debug)]
enum Step {
    Grow,
    Replace,
    Promote,
    Drain,
    PowerCut,
    ReadOnlyDisk,
    FullDisk,
    BlockPorts,
    Repair,
    RestoreManager,
    Verify,
}

/// The steps, with their weights.
const WEIGHTS: [(Step, usize); 11] = [
    (Step::Grow, 1),
    (Step::Replace, 7),
    (Step::Promote, 1),
    (Step::Drain, 1),
    (Step::PowerCut, 2),
    (Step::ReadOnlyDisk, 2),
    (Step::FullDisk, 2),
    (Step::BlockPorts, 2),
    (Step::Repair, 5),
    (Step::RestoreManager, 1),
    (Step::Verify, 2),
];

enum Fault {
    PowerCut,
    ReadOnlyDisk,
    FullDisk(Part),
    BlockedPorts,
}

struct History {
    pool: Fixture,
    rng: Rng,
    /// The fault of each server that has one.
    faults: BTreeMap<String, Fault>,
    /// The number of flushed files that have been read back.
    verified: usize,
    /// Whether the manager has been restored since the last backup.
    needs_backup: bool,
    replacements: usize,
}

impl History {
    /// Takes a step on a random part or its server. Returns false if the step is not possible now.
    fn take(&mut self, step: Step) -> bool {
        let part = self.rng.choose(&self.pool.spec().parts).clone();
        let server = part.server.to_string();
        let may_fail = !self.faults.contains_key(&server) && self.faults.len() < MAX_FAULTS;
        eprintln!("{} {step:?} {part}", api::Timestamp(base::env::now_millis()));
        match step {
            Step::Grow => return self.grow(&server),
            Step::Replace if self.is_on(&server) => self.replace(&part),
            Step::Promote if self.pool.spec().kind == PoolType::Moosefs => {
                self.try_change("pool promote tank");
            }
            Step::Drain if self.is_on(&server) => self.drain(&server),
            Step::PowerCut if may_fail => self.cut_power(&server),
            Step::BlockPorts if may_fail => self.block_ports(&server),
            Step::ReadOnlyDisk if may_fail && self.has_working_peer(&server) && self.copies_new_files() => {
                self.pool.fail_disk(&part);
                self.pool.wait_for_problem(&[&part.path, "its disk has failed"]);
                self.faults.insert(server, Fault::ReadOnlyDisk);
            }
            Step::FullDisk if may_fail && self.has_working_peer(&server) => {
                self.pool.fill_disk(&part);
                self.pool.wait_for_problem(&[&part.path, "no space left"]);
                self.faults.insert(server, Fault::FullDisk(part));
            }
            Step::Repair if self.faults.contains_key(&server) => self.repair(&server),
            Step::RestoreManager if !self.needs_backup => {
                self.pool.restore_manager();
                self.needs_backup = true;
            }
            Step::Verify => self.verify(),
            _ => return false,
        }
        true
    }

    fn is_on(&self, server: &str) -> bool {
        !matches!(self.faults.get(server), Some(Fault::PowerCut))
    }

    /// Whether a part on another server works. A MooseFS master goes on for some seconds after its disk has failed, and the changes
    /// of that time have no copy without a metalogger.
    fn has_working_peer(&self, server: &str) -> bool {
        let is_peer = |part: &PartHealth| part.server.as_str() != server && !self.faults.contains_key(part.server.as_str());
        self.pool.health().parts.iter().any(|part| is_peer(part) && part.fault.is_none())
    }

    /// Whether new files get a second copy. MooseFS acknowledges a file that only one disk has, before that disk has flushed it.
    fn copies_new_files(&self) -> bool {
        self.pool.spec().kind == PoolType::Gluster || self.pool.health().pending == 0
    }

    fn try_change(&self, line: &str) -> bool {
        self.pool.change(line).inspect_err(|refusal| eprintln!("refused: {}", refusal.stderr.trim())).is_ok()
    }

    /// Returns a directory for a new part. It is often a former part.
    fn free_disk(&mut self, server: &str) -> Part {
        let reuses = self.rng.next_below(3) > 0 && !self.faults.contains_key(server);
        self.pool.spare_disk(server).filter(|_| reuses).unwrap_or_else(|| self.pool.add_disk(server))
    }

    fn grow(&mut self, server: &str) -> bool {
        let spec = self.pool.spec();
        let servers = if spec.kind == PoolType::Gluster { HOSTS.to_vec() } else { vec![server] };
        if spec.parts.len() >= MAX_PARTS || !servers.iter().all(|one| self.is_on(one)) {
            return false;
        }
        let parts = Vec::from_iter(servers.iter().map(|one| self.free_disk(one).to_string()));
        self.try_change(&format!("pool grow tank {}", parts.join(" ")));
        true
    }

    fn replace(&mut self, old: &Part) {
        let new = self.free_disk(old.server.as_str());
        self.replacements += usize::from(self.try_change(&format!("pool replace tank {old} {new}")));
    }

    /// Drains a server. It keeps its parts, and so cannot be deleted.
    fn drain(&self, server: &str) {
        let (lab, before) = (&self.pool.lab, self.pool.spec());
        ok(lab, &format!("server drain {server}"));
        fails(lab, &format!("server delete {server}"), 4, "has the data of pool tank");
        ok(lab, &format!("server undrain {server}"));
        assert_eq!(self.pool.spec(), before);
    }

    fn cut_power(&mut self, server: &str) {
        self.pool.power_off(server);
        self.pool.wait_for_problem(&[&format!("{server}:/"), "its server"]);
        self.faults.insert(server.to_owned(), Fault::PowerCut);
    }

    fn block_ports(&mut self, server: &str) {
        self.pool.block_ports(server);
        let closed = format!("cannot connect to {server}");
        self.pool.wait_for(&closed, |health| {
            let is_down = health.parts.iter().all(|part| part.server.as_str() != server || part.fault.is_some());
            is_down || health.problems.iter().any(|problem| problem.contains(&closed))
        });
        self.faults.insert(server.to_owned(), Fault::BlockedPorts);
    }

    fn repair(&mut self, server: &str) {
        match self.faults.remove(server).unwrap() {
            Fault::PowerCut => self.pool.power_on(server),
            Fault::ReadOnlyDisk => {
                self.pool.power_off(server);
                self.pool.power_on(server);
            }
            Fault::FullDisk(part) => self.pool.empty_disk(&part),
            Fault::BlockedPorts => self.pool.open_ports(server),
        }
    }

    /// Repairs all faults, waits until the pool is healthy, and reads the files that have been flushed since the last time.
    fn verify(&mut self) {
        for server in Vec::from_iter(self.faults.keys().cloned()) {
            self.repair(&server);
        }
        self.pool.settle();
        self.pool.wait_for_writes(2);
        self.verified = self.pool.assert_nothing_lost("s1", self.verified);
        if std::mem::take(&mut self.needs_backup) {
            self.pool.back_up();
        }
    }
}

fn run(kind: &str) {
    let (rng, pool) = (Rng(lab::seed()), Fixture::new(kind));
    pool.back_up();
    let mut history = History { pool, rng, faults: BTreeMap::new(), verified: 0, needs_backup: false, replacements: 0 };
    let steps = Vec::from_iter(WEIGHTS.into_iter().flat_map(|(step, weight)| std::iter::repeat_n(step, weight)));
    for number in rounds(STEPS) {
        eprintln!("step {number}");
        loop {
            let step = *history.rng.choose(&steps);
            if history.take(step) {
                break;
            }
        }
        history.pool.assert_healthy_means_writable();
    }
    history.verify();
    // This server has read none of the files, so it has none in its cache.
    let files = history.pool.assert_nothing_lost("s4", 0);
    eprintln!("{files} flushed files are there after {} replacements", history.replacements);
    assert!(history.replacements > 0 || rounds(STEPS).end < STEPS, "Roost has refused every replacement");
}

#[test]
#[ignore = "long: takes 100 steps, and waits for the pool to heal"]
fn gluster_loses_no_flushed_file_in_a_random_history() {
    lab::long_form(|| run("gluster"));
}

#[test]
#[ignore = "long: takes 100 steps, and waits for the pool to heal"]
fn moosefs_loses_no_flushed_file_in_a_random_history() {
    lab::long_form(|| run("moosefs"));
}
