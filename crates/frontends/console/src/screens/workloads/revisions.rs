//! A job's revisions, and the differences between them.

use crate::{
    action::Action,
    context::Context,
    difference::masked,
    screens::workload_parts::{self, active_template},
};
use api::view::JobView;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use web::{Block, Table, Text, Tone};

/// The most lines of a difference that a page shows.
const MAX_LINES: usize = 200;

/// Lists the revisions, and shows what the selected or the newest one changed.
pub fn blocks(cx: &Context, job: &JobView, rollback: &Action) -> Vec<Block> {
    let (spec, active) = (&job.spec, job.active_revision());
    let mut all: Vec<_> =
        spec.history.iter().map(|past| (past.revision, &past.template, past.settings.clone(), past.failed)).collect();
    all.push((
        spec.revision,
        &spec.template,
        spec.failed_settings.clone().or_else(|| Some(spec.settings())),
        active != spec.revision,
    ));
    let rows = all.iter().enumerate().rev().map(|(at, (revision, template, _, failed))| {
        let number = revision.to_string();
        let (state, button) = match (*failed, *revision == active) {
            (true, _) => (Text::status(Tone::Bad, "failed"), None),
            (_, true) => (Text::status(Tone::Good, "current"), None),
            _ => (
                Text::status(Tone::Neutral, "replaced"),
                rollback.button(cx, &[("name", spec.name.as_str()), ("revision", &number)]),
            ),
        };
        let since = at.checked_sub(1).map(|before| spec.history[before].until).or((*revision == 1).then_some(spec.created));
        let name = if at == 0 { Text::Plain(number) } else { Text::link(&number, cx.with(&[("revision", &number)])) };
        vec![
            name,
            state,
            Text::code(workload_parts::image(template)),
            Text::optional(since.map(|at| workload_parts::ago(cx, at))),
            Text::Buttons(Vec::from_iter(button)),
        ]
    });
    let mut blocks = vec![Block::Table(Table::new(&["Revision", "State", "Image", "Created", "Actions"], rows.collect()))];
    let selected: u32 = cx.value("revision").parse().unwrap_or(spec.revision);
    if let Some([old, new]) = all.windows(2).find(|pair| pair[1].0 == selected) {
        let mut lines = difference(&json!(old.1), &json!(new.1));
        if let (Some(old), Some(new)) = (&old.2, &new.2) {
            lines.extend(difference(&json!(old), &json!(new)));
        }
        if lines.len() > MAX_LINES {
            lines.truncate(MAX_LINES);
            lines.push("  …".to_owned());
        }
        let end = if lines.is_empty() { " none that are visible." } else { "" };
        blocks.push(Block::Paragraph(format!("Changes from revision {} to {}:{end}", old.0, new.0)));
        blocks.extend((!lines.is_empty()).then_some(Block::Diff(lines)));
    }
    blocks
}

/// Returns what a rollback changes. Without a number, it returns to the last revision that did not fail.
pub fn rollback_difference(job: &JobView, number: Option<u32>) -> Option<Vec<String>> {
    let active = job.active_revision();
    let past = job
        .spec
        .history
        .iter()
        .rfind(|past| number.map_or(!past.failed && past.revision != active, |own| own == past.revision))?;
    let mut lines = difference(&json!(active_template(job)), &json!(past.template));
    let current = json!(job.spec.definition_in_force(active).settings());
    lines.extend(past.settings.iter().flat_map(|settings| difference(&current, &json!(settings))));
    Some(lines.iter().take(MAX_LINES).map(|line| line.replacen(' ', "     ", 1)).collect())
}

fn difference(old: &Value, new: &Value) -> Vec<String> {
    let (mut before, mut after, mut lines) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    flatten("", old, &mut before);
    flatten("", new, &mut after);
    for key in BTreeSet::from_iter(before.keys().chain(after.keys())) {
        if before.get(key) != after.get(key) {
            let variable = key.split_once(".env.").unwrap_or_default().1;
            lines.extend(before.get(key).map(|value| workload_parts::shorten(&format!("- {key}: {}", masked(variable, value)))));
            lines.extend(after.get(key).map(|value| workload_parts::shorten(&format!("+ {key}: {}", masked(variable, value)))));
        }
    }
    lines
}

/// Collects each value under its path. A list of plain values, such as a command, stays whole.
fn flatten(path: &str, value: &Value, found: &mut BTreeMap<String, String>) {
    match value {
        Value::Null => {}
        Value::Object(fields) => fields.iter().for_each(|(key, value)| flatten(&format!("{path}.{key}"), value, found)),
        Value::Array(items) if items.iter().all(Value::is_object) => {
            items.iter().enumerate().for_each(|(at, item)| flatten(&format!("{path}[{at}]"), item, found));
        }
        _ => {
            let size = value.as_u64().filter(|bytes| path.ends_with(".memory") && bytes.trailing_zeros() >= 20);
            let text = size.map_or_else(|| value.to_string(), |bytes| format!("{}M", bytes >> 20));
            found.insert(path.trim_start_matches('.').to_owned(), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_values_are_listed() {
        let (old, new) = (json!({"a": [{"b": 1, "c": 2}], "d": null}), json!({"a": [{"b": 1, "c": 3}], "d": [4, 5]}));
        assert_eq!(difference(&old, &new), ["- a[0].c: 2", "+ a[0].c: 3", "+ d: [4,5]"]);
        assert_eq!(difference(&json!({"memory": 1000}), &json!({"memory": 134_217_728})), ["- memory: 1000", "+ memory: 128M"]);
    }
}
