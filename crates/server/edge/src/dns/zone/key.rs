//! Tells which names can be keys of the cluster's name table.

use model::Name;

/// Whether a name has one of the shapes that `plan::name_table` produces: `NAME`, `tasks.NAME` or `NAME-SLOT.NAME`. Any other
/// name, such as an external one to which a client has appended its search domain, is known not to exist without the manager.
pub fn is_possible(key: &str) -> bool {
    let is_name = |text| Name::parse("DNS", text).is_ok();
    let Some((first, job)) = key.split_once('.') else { return is_name(key) };
    let slot = first.strip_prefix(job).and_then(|rest| rest.strip_prefix('-'));
    let is_instance = slot.is_some_and(|slot| slot.parse::<u32>().is_ok_and(|number| number.to_string() == slot));
    (is_instance || first == "tasks") && is_name(job)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_workloads_and_instances_are_possible() {
        for key in ["web", "7", "tasks.web", "web-3.web", "a-1-20.a-1"] {
            assert!(is_possible(key), "{key}");
        }
        for key in
            ["", "-a", "a b", "example.com", "web.internal", "tasks.a.com", "web-3.db", "web-03.web", "web-.web", "10.0.1.2"]
        {
            assert!(!is_possible(key), "{key}");
        }
    }
}
