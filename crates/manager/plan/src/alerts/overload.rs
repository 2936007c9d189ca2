//! Detects servers and workloads that are overloaded.

use super::{AlertKey, Detection, Inputs, Symptom, dependencies::workload};
use crate::diagnosis::overload;
use api::{
    alert::Condition,
    object::{ObjectKind, ObjectRef},
    problem::ProblemCode,
};
use std::collections::BTreeSet;

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    let (state, mut workloads) = (inputs.state, BTreeSet::new());
    for (server, report) in &state.reports {
        if let Some(problem) = overload::of_server(state, server) {
            let (summary, next) = (format!("server {server} is overloaded"), format!("roost why {server}"));
            let key = AlertKey::new(Condition::Overloaded, ObjectRef::new(ObjectKind::Server, server));
            found.symptoms.insert(key, Symptom::new(summary, problem.to_string(), next));
        }
        let own = report.coded_problems.iter().filter(|problem| problem.code == ProblemCode::Overloaded);
        workloads.extend(own.filter_map(|problem| problem.object.as_ref()?.parsed_name()));
    }
    for name in workloads {
        let Some(problem) = overload::of_workload(state, &name, None) else { continue };
        let symptom = Symptom::new(format!("{name} is overloaded"), problem.to_string(), format!("roost why {name}"));
        let object = workload(state, &name);
        // That alert is the more urgent one and reports both, so it has to name the overload.
        if let Some(outage) = found.symptoms.get_mut(&AlertKey::new(Condition::DatabaseUnwritable, object.clone())) {
            (outage.cause, outage.next_command) = (format!("{}; {problem}", outage.cause), symptom.next_command.clone());
        }
        found.symptoms.insert(AlertKey::new(Condition::Overloaded, object), symptom);
    }
}
