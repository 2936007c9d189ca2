//! Detects servers whose containers do not properly reach those of other servers.

use super::{AlertKey, Detection, Inputs, Symptom};
use crate::network::paths;
use api::{
    alert::Condition,
    cluster::server::Liveness,
    object::{ObjectKind, ObjectRef},
    problem::ProblemCode,
};

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    for server in inputs.state.servers.keys() {
        // The tests of paths end at the server, so they pass a firewall that drops only the packets for containers.
        let reported = inputs.state.reports.get(server).filter(|_| inputs.state.liveness(server) == Liveness::Alive);
        let own = reported.into_iter().flat_map(|report| &report.coded_problems);
        let mut problems = Vec::from_iter(own.filter(|problem| problem.code == ProblemCode::HostFirewall).cloned());
        problems.extend(paths::problems(inputs.state, server));
        let Some(first) = problems.first() else { continue };
        let cause = Vec::from_iter(problems.iter().map(ToString::to_string)).join("; ");
        let next = first.remedy.clone().unwrap_or_else(|| format!("roost server show {server}"));
        let key = AlertKey::new(Condition::PathBroken, ObjectRef::new(ObjectKind::Server, server));
        found.symptoms.insert(key, Symptom::new(format!("the network of server {server} is partly broken"), cause, next));
    }
    let is_unheard = |key: &&AlertKey| {
        let name = key.object.name.as_str();
        key.condition == Condition::PathBroken
            && inputs.state.servers.contains_key(name)
            && !inputs.state.reports.contains_key(name)
    };
    found.unknown.extend(inputs.firing.iter().filter(is_unheard).cloned());
}
