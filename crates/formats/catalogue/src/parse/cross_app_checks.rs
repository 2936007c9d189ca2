//! Validates apps against each other: dependencies must exist and have no cycles, and titles must be unique.

use crate::{
    app::App,
    error::{ValidationError, file_name},
    word_list::join_or,
};
use api::error::suggest;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Returns the errors that involve several apps: unknown dependencies, dependency cycles and duplicate titles.
pub fn check(apps: &BTreeMap<String, App>) -> Vec<ValidationError> {
    let mut errors: Vec<ValidationError> = apps.values().flat_map(|app| unknown_dependency_errors(app, apps)).collect();
    errors.extend(cycle_errors(apps));
    errors.extend(duplicate_title_errors(apps));
    errors
}

fn app_error(id: &str, field: &str, says: String) -> ValidationError {
    ValidationError { file: file_name(id), line: 0, field: field.to_owned(), says }
}

fn unknown_dependency_errors(app: &App, apps: &BTreeMap<String, App>) -> Vec<ValidationError> {
    let unknown = app.needs.iter().filter(|need| !apps.contains_key(*need));
    let says = |need: &String| match suggest::nearest(need, apps.keys().map(String::as_str)) {
        Some(near) => format!("it needs {need}, which is not in the catalogue: did you mean {near}?"),
        None => format!("it needs {need}, which is not in the catalogue"),
    };
    unknown.map(|need| app_error(&app.id, "needs", says(need))).collect()
}

fn cycle_errors(apps: &BTreeMap<String, App>) -> Vec<ValidationError> {
    let next = |id: &str| apps.get(id).map(|app| app.needs.iter().map(String::as_str).collect()).unwrap_or_default();
    let found = apps.keys().filter_map(|id| Some((id, find_cycle(id, &next)?)));
    found
        .map(|(id, way)| app_error(id, "needs", format!("the app depends on itself: {}", describe_cycle(&way, "needs"))))
        .collect()
}

fn duplicate_title_errors(apps: &BTreeMap<String, App>) -> Vec<ValidationError> {
    let mut titles: BTreeMap<String, Vec<&App>> = BTreeMap::new();
    for app in apps.values() {
        titles.entry(app.title.to_lowercase()).or_default().push(app);
    }
    let shared = titles.into_values().filter(|apps| apps.len() > 1);
    let says = |apps: Vec<&App>| {
        let [first, others @ ..] = apps.as_slice() else { return None };
        let files: Vec<String> = others.iter().map(|app| file_name(&app.id)).collect();
        Some(app_error(
            &first.id,
            "title",
            format!("title {:?} is also that of {}: give each its own", first.title, join_or(&files)),
        ))
    };
    shared.filter_map(says).collect()
}

/// Returns the shortest cycle through `start`, with `start` at both ends. `next` returns a name's successors. A cycle is skipped
/// if it contains a name that sorts before `start`, so that each cycle is found only once.
pub fn find_cycle<'a>(start: &'a str, next: &dyn Fn(&str) -> Vec<&'a str>) -> Option<Vec<&'a str>> {
    let mut waiting = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = waiting.pop_front() {
        for name in next(way.last()?) {
            if name == start {
                return Some([way, vec![start]].concat());
            }
            if name > start && seen.insert(name) {
                waiting.push_back([way.clone(), vec![name]].concat());
            }
        }
    }
    None
}

/// Formats a cycle for an error message: `a needs b, b needs a`.
pub fn describe_cycle(cycle: &[&str], verb: &str) -> String {
    let steps: Vec<String> = cycle.windows(2).map(|pair| format!("{} {verb} {}", pair[0], pair[1])).collect();
    steps.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cycle_is_found_once() {
        let ways =
            BTreeMap::from([("a", vec!["b"]), ("b", vec!["c", "d"]), ("c", vec!["b"]), ("d", vec!["a"]), ("e", vec!["e"])]);
        let next = |name: &str| ways.get(name).cloned().unwrap_or_default();
        let found: Vec<String> = ways.keys().filter_map(|name| find_cycle(name, &next)).map(|way| way.join(" ")).collect();
        assert_eq!(found, ["a b d a", "b c b", "e e"]);
        assert_eq!(describe_cycle(&["a", "b", "a"], "needs"), "a needs b, b needs a");
    }
}
