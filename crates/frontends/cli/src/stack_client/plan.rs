//! Renders the plan of a stack's change, and the differences between two states of a stack.

use api::{
    error::printable,
    stack::{Action, FieldChange, ObjectChange, StackPlan},
};

/// The width of the column with the action.
const ACTION_WIDTH: usize = "removed ".len();

/// Returns one line for each image and object of a plan, with the changed fields below their object. `has_data_flag` tells
/// whether the command has `--remove-data`.
pub fn render(plan: &StackPlan, has_data_flag: bool) -> String {
    let word = |action| match action {
        Action::Create => "create",
        Action::Adopt => "adopt",
        Action::Change => "change",
        Action::Remove => "remove",
        Action::Keep => "keep",
    };
    let images = plan.fetching.iter().map(|image| format!("{:ACTION_WIDTH$}image {}\n", "fetch", printable(image)));
    images.chain(plan.changes.iter().map(|change| object_lines(change, word(change.action), has_data_flag))).collect()
}

/// Returns the lines for changes that have already happened.
pub fn render_differences(changes: &[ObjectChange]) -> String {
    let word = |action| match action {
        Action::Create | Action::Adopt => "added",
        Action::Change => "changed",
        Action::Remove => "removed",
        Action::Keep => "kept",
    };
    changes.iter().map(|change| object_lines(change, word(change.action), true)).collect()
}

fn object_lines(change: &ObjectChange, word: &str, has_data_flag: bool) -> String {
    let remark = match change.action {
        Action::Keep if has_data_flag => ", which holds data (--remove-data removes it)",
        Action::Keep => ", which holds data",
        _ if change.restarts => ", which restarts",
        _ => "",
    };
    let first = format!("{word:ACTION_WIDTH$}{}{remark}\n", printable(change.object.to_string()));
    first + &change.fields.iter().map(field_line).collect::<String>()
}

fn field_line(FieldChange { path, before, after, restarts }: &FieldChange) -> String {
    let [before, after] = [before, after].map(|value| value.as_deref().unwrap_or("(none)"));
    // A stack file has the keys of a pod, and of its only container, directly in the job.
    let path = ["template.containers.main.", "template."].iter().find_map(|prefix| path.strip_prefix(prefix)).unwrap_or(path);
    // These are the timings of an image's own health check, which a stack file gives under `health`.
    let path = path.replace("image_pace.", "health.");
    let reason = if *restarts { " (causes the restart)" } else { "" };
    format!("{:ACTION_WIDTH$}  {}\n", "", printable(format!("{path}: {before} -> {after}{reason}")))
}

/// Summarises a plan in one line, such as `stack shop: 1 to create, 2 to change`.
pub fn summary(plan: &StackPlan) -> String {
    if plan.unchanged {
        return format!("stack {} is unchanged at revision {}", plan.stack, plan.from_revision);
    }
    let count = |action| plan.changes.iter().filter(|change| change.action == action).count();
    let counts = [
        (plan.fetching.len(), "fetch"),
        (count(Action::Create), "create"),
        (count(Action::Adopt), "adopt"),
        (count(Action::Change), "change"),
        (count(Action::Remove), "remove"),
    ];
    let parts: Vec<_> = counts.iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!("{count} to {word}")).collect();
    format!("stack {}: {}", plan.stack, if parts.is_empty() { "no object changes".to_owned() } else { parts.join(", ") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_plan_shows_each_action_and_the_reason_for_a_restart() {
        let object = |kind: &str, name: &str| json!({"kind": kind, "name": name});
        let fields = json!([
            {"path": "count", "before": "2", "after": "3"},
            {"path": "template.containers.main.env.MODE", "before": null, "after": "a\u{1b}", "restarts": true},
        ]);
        let changes = json!([
            {"object": object("config", "site"), "action": "create"},
            {"object": object("job", "web"), "action": "change", "fields": fields, "restarts": true},
            {"object": object("job", "old"), "action": "remove"},
            {"object": object("volume", "data"), "action": "keep"},
        ]);
        let plan = json!({
            "stack": "shop", "from_revision": 1, "unchanged": false, "changes": changes, "fetching": ["web:2"], "warnings": [],
        });
        let plan: StackPlan = api::json::from_value(plan).unwrap();
        let expected = [
            "fetch   image web:2",
            "create  config site",
            "change  job web, which restarts",
            "          count: 2 -> 3",
            "          env.MODE: (none) -> a\\u{1b} (causes the restart)",
            "remove  job old",
            "keep    volume data, which holds data (--remove-data removes it)",
        ];
        assert_eq!(render(&plan, true).lines().collect::<Vec<_>>(), expected);
        assert_eq!(summary(&plan), "stack shop: 1 to fetch, 1 to create, 1 to change, 1 to remove");
    }
}
