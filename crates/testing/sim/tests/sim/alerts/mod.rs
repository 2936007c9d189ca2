//! Tests which alerts a webhook receives, with the default thresholds.

mod conditions;
mod incidents;
mod overload;
mod paths;
mod problems;
mod quiet;
mod rules;
mod undone_work;
mod updates;

use crate::commands::{
    harness::{Lab, advance, block_on, ok},
    webhooks::Receiver,
};
use api::{Error, Timestamp, cluster::managers::MemberRole, stream::LogLine};
use std::{cell::Cell, time::Duration};

const MINUTE: Duration = Duration::from_secs(60);
const SLEEP: &str = "-- /bin/sleep 600";
/// A program that [`run_for`] ends with an error whenever it runs.
const BROKEN: &str = "-- /bin/false";

/// The messages of a webhook.
struct Inbox {
    receiver: Receiver,
    read: Cell<usize>,
}

impl Inbox {
    fn new(lab: &Lab, project: &str) -> Self {
        let receiver = Receiver::start();
        ok(lab, &format!("--project {project} webhook add ops {} --event alert", receiver.url));
        Self { receiver, read: Cell::new(0) }
    }

    /// Asserts that the messages since the last call have this type, and exactly these conditions and names.
    #[track_caller]
    fn expect(&self, kind: &str, expected: &[&str]) -> Vec<serde_json::Value> {
        let mut new = self.receiver.messages().split_off(self.read.get());
        self.read.set(self.read.get() + new.len());
        let line = |one: &serde_json::Value| {
            format!("{} {} {}", one["type"], one["data"]["condition"], one["data"]["name"]).replace('"', "")
        };
        new.sort_by_key(line);
        let mut expected = Vec::from_iter(expected.iter().map(|one| format!("alert.{kind} {one}")));
        expected.sort();
        assert_eq!(Vec::from_iter(new.iter().map(line)), expected, "{new:#?}");
        new.into_iter().map(|mut one| one["data"].take()).collect()
    }
}

/// Lets some seconds pass, in which `/bin/false` and `/bin/true` exit as the real programs do.
fn run_for(lab: &Lab, seconds: u64) {
    for _ in 0..seconds / 3 {
        advance(Duration::from_secs(3));
        for server in &lab.cluster.servers {
            for pod in lab.pods(server.name.as_str()) {
                let runs = |program: &&str| pod.containers[0].argv.iter().any(|word| word == program);
                let Some(code) = ["/bin/true", "/bin/false"].iter().position(runs) else { continue };
                let (at, message) = (Timestamp(base::env::now_millis()), "no database".to_owned());
                server.fakes.inspect.log(pod.id, "main", &LogLine { at, stderr: true, message, partial: false }).unwrap();
                server.fakes.runtime.simulate_exit(pod.id, code.try_into().ok());
            }
        }
    }
}

fn add_managers(lab: &Lab, total: usize) {
    (2..=total).for_each(|number| block_on(lab.cluster.set_role(number, Some(MemberRole::Manager))).unwrap());
}

/// Makes another manager lead, or restarts the only one.
fn replace_leader(lab: &Lab) {
    let (cluster, old) = (&lab.cluster, lab.cluster.leader());
    let is_alone = cluster.managers().len() == 1;
    cluster.server(old).manager.stop();
    let replaced = async || (is_alone || cluster.leader() != old).then_some(()).ok_or_else(|| Error::failed("no takeover"));
    block_on(cluster.wait_until(replaced)).unwrap();
    cluster.server(old).manager.start();
}
