//! The start order of a pod's containers. This module does no I/O.

use driver::runtime::ContainerRun;
use model::{
    Name,
    spec::{Condition, StartDependency},
};

/// Returns the first unmet dependency of a container. The init containers and sidecars that precede it are checked first, then
/// its own `after` list.
pub fn unmet_dependency(
    all: &[ContainerRun],
    one: &ContainerRun,
    is_met: impl Fn(&StartDependency) -> bool,
) -> Option<StartDependency> {
    let init =
        all.iter().filter(|other| other.init_container || other.lifecycle.sidecar).take_while(|other| other.name != one.name);
    let condition = |other: &ContainerRun| if other.init_container { Condition::Completed } else { Condition::Healthy };
    let init = init.map(|other| StartDependency { name: other.name.clone(), is: condition(other) });
    init.chain(one.after.iter().cloned()).find(|after| !is_met(after))
}

/// Whether the pod continues after this container exits successfully, because other containers wait for its completion.
pub fn runs_to_completion(all: &[ContainerRun], name: &Name) -> bool {
    all.iter()
        .any(|one| one.init_container && one.name == *name || one.after.iter().any(|after| after.awaits_completion_of(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn container(name: &str, more: &Value) -> ContainerRun {
        let mut text = json!({ "name": name, "kind": "app", "layers": [], "argv": [], "env": [], "user": "", "workdir": "/",
            "mounts": [], "limits": {}, "stop_signal": 15, "user_namespace": false, "read_only": false, "terminal": false });
        text.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        model::json::from_value(text).unwrap()
    }

    /// Returns `container: dependency` for each container that is still waiting once the dependencies in `met` are satisfied.
    fn waiting(all: &[ContainerRun], met: &[&str]) -> Vec<String> {
        let is_met = |after: &StartDependency| met.contains(&after.reason("it").as_str());
        let of = |one: &ContainerRun| Some(format!("{}: {}", one.name, unmet_dependency(all, one, is_met)?.name));
        all.iter().filter_map(of).collect()
    }

    #[test]
    fn init_containers_start_first_and_others_after_their_dependencies() {
        let after = |name: &str, is: &str| json!({ "after": [{ "name": name, "is": is }] });
        let all = [
            container("main", &after("load", "completed")),
            container("one", &json!({ "init_container": true })),
            container("load", &after("db", "healthy")),
            container("two", &json!({ "init_container": true })),
            container("db", &json!({})),
        ];
        let [one, two] = ["one", "two"].map(|name| format!("it comes after {name}, which has not done its work yet"));
        let db = "it comes after db, which is not healthy yet";
        assert_eq!(waiting(&all, &[]), ["main: one", "load: one", "two: one", "db: one"]);
        assert_eq!(waiting(&all, &[&one]), ["main: two", "load: two", "db: two"]);
        assert_eq!(waiting(&all, &[&one, &two]), ["main: load", "load: db"]);
        assert_eq!(waiting(&all, &[&one, &two, db]), ["main: load"]);
        let early = |name: &ContainerRun| runs_to_completion(&all, &name.name);
        assert_eq!(all.iter().map(early).collect::<Vec<_>>(), [false, true, true, true, false]);
    }
}
