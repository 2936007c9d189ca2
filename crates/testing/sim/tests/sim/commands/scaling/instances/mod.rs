//! Tests of autoscaling rules, with the real manager and agents.

mod loads;
mod rules;

use crate::commands::harness::{Lab, advance, ok};
use api::{Bytes, Cpu, InstanceId, cluster::store_key, plan::Wanted, spec::JobSpec};
use sim::{cluster::Server, os};
use std::{collections::BTreeMap, time::Duration};

/// How often the load is spread over the instances again.
const TICK: Duration = Duration::from_millis(250);

/// Puts a load on the job `web`, and records how its count changes.
struct Load<'a> {
    lab: &'a Lab,
    /// How long a new instance uses all of its CPU for itself.
    busy: Duration,
    /// When each instance was first seen running.
    started: BTreeMap<InstanceId, Duration>,
    /// The job's first count, and each later one.
    counts: Vec<u32>,
    /// The number of instances that shared the load at the latest tick.
    serving: usize,
}

impl<'a> Load<'a> {
    /// Adds the job, whose instances have one CPU, with a rule for 50 % CPU. Runs it at the load that suits `count`.
    fn start(lab: &'a Lab, count: u32, flags: &str) -> Self {
        ok(lab, &format!("job add tiny {count} --name web --cpus 1 -- /bin/sleep 600"));
        Self::add_rule(lab, flags)
    }

    fn add_rule(lab: &'a Lab, flags: &str) -> Self {
        let count = count(lab);
        let mut load = Self { lab, busy: Duration::ZERO, started: BTreeMap::new(), counts: vec![count], serving: 0 };
        load.spread(count * 500);
        ok(lab, &format!("autoscale add web --cpu 50% {flags}"));
        load.run(count * 500, 5);
        load
    }

    /// Runs for some seconds under a load in thousandths of a CPU.
    fn run(&mut self, load: u32, seconds: u64) {
        let end = os::elapsed() + Duration::from_secs(seconds);
        while os::elapsed() < end {
            self.tick(load);
        }
    }

    fn tick(&mut self, load: u32) {
        self.spread(load);
        advance(TICK);
        self.counts.push(count(self.lab));
        self.counts.dedup();
    }

    /// Gives the load in equal parts to the newest running instance of each slot, as a load balancer does.
    fn spread(&mut self, load: u32) {
        let plan = self.lab.cluster.store.job_plan("web").unwrap();
        let (mut running, mut newest): (Vec<(&Server, InstanceId)>, _) = (Vec::new(), BTreeMap::new());
        for one in &plan.placements {
            let server = self.lab.server(one.server.as_str());
            if server.fakes.runtime.pid(one.id).is_some() {
                running.push((server, one.id));
                if one.wanted == Wanted::Run {
                    newest.entry(one.slot).and_modify(|id| *id = one.id.max(*id)).or_insert(one.id);
                }
            }
        }
        self.serving = newest.len();
        let share = (load / newest.len().max(1) as u32).min(1_000);
        for (server, id) in running {
            let since = *self.started.entry(id).or_insert_with(os::elapsed);
            let own = if newest.values().any(|serving| *serving == id) { share } else { 0 };
            let is_busy = os::elapsed() < since + self.busy;
            server.fakes.inspect.set_load(id, Cpu(if is_busy { 1_000 } else { own }), Bytes(1 << 20));
        }
    }
}

/// Returns the stored count of the job `web`.
fn count(lab: &Lab) -> u32 {
    lab.cluster.store.get::<JobSpec>(&format!("{}web", store_key::JOBS)).unwrap().count
}
