//! Adds to `roost why` the sites that a job or container serves, and that fail their visitors.

use api::{ClusterState, Target, project::local_name, view::Explanation};

/// The most sites that one explanation names.
const MAX_SITES: usize = 3;

/// Adds the failing sites of a workload. If nothing else is wrong with the workload, the first of them is the answer.
pub fn with_site_faults(state: &ClusterState, target: &Target, mut why: Explanation) -> Explanation {
    let name = &target.name;
    let faults = name.project().entries(&state.site_health).filter_map(|(site, health)| Some((site, health.fault()?)));
    for (site, fault) in faults.filter(|(_, fault)| fault.workloads.contains(name)).take(MAX_SITES) {
        let summary = fault.summary(local_name(site));
        if why.problem.is_none() && target.slot.is_none_or(|slot| fault.involves_instance(name, slot)) {
            let instance = target.slot.map(|slot| format!("/{slot}")).unwrap_or_default();
            why.answer = format!("{name}{instance} runs, but {summary}");
            why.facts.insert(0, fault.describe());
            why.problem = Some(Box::new(fault.problem.clone()));
            why.fix = why.fix.take().or_else(|| Some(format!("roost logs {name}")));
        } else {
            why.facts.insert(0, format!("{summary}: {}", fault.describe()));
        }
    }
    why
}
