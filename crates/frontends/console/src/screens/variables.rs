//! Shows a workload's environment variables, and reads the form that edits them.

use super::parts::link_button;
use crate::{
    action::Change,
    context::{Context, Parameters, segment},
    difference::masked,
};
use api::{
    Error, Result, env_file,
    primitives::text,
    spec::{ContainerTemplate, PodTemplate, Variable},
};
use std::collections::BTreeMap;
use web::{Block, Button, Field, Input, Table, Text};

pub const EXPLANATION: &str =
    "The instances are replaced with ones that have the new values. If those fail, the change is undone.";
/// The name of the pasted text in messages.
const PASTED: &str = ".env";
/// The most characters of a value that a table shows.
const SHOWN_MAX: usize = 200;

fn value_cell(name: &str, value: &str) -> Text {
    match masked(name, value) {
        "" => Text::Muted("(empty)".to_owned()),
        api::reader::HIDDEN => Text::Muted(api::reader::HIDDEN.to_owned()),
        _ => Text::Code(value.chars().take(SHOWN_MAX).chain(value.chars().nth(SHOWN_MAX).map(|_| '…')).collect()),
    }
}

fn values(container: &ContainerTemplate) -> BTreeMap<&String, Text> {
    let mut all = BTreeMap::new();
    all.extend(container.env.iter().map(|(name, value)| (name, value_cell(name, value))));
    all.extend(container.secret_env.keys().map(|name| (name, Text::Muted("(in a secret)".to_owned()))));
    all.extend(container.variables.iter().filter_map(|variable| match variable {
        Variable::Text { name, value } => Some((name, value_cell(name, value))),
        Variable::Key { name, .. } | Variable::Fact { name, .. } => Some((name, Text::Muted("(set at the start)".to_owned()))),
        Variable::Bundle { .. } | Variable::Vservices => None,
    }));
    all
}

/// Lists a pod's variables without the values of credentials. For an application, `own` names those that the user has set.
/// With the button of the form, each row that the form has leads to its field.
pub fn table(cx: &Context, template: &PodTemplate, own: Option<&[String]>, edit: Option<Button>) -> Vec<Block> {
    let mut rows = Vec::new();
    for (index, container) in template.containers.iter().enumerate() {
        for (name, value) in values(container) {
            let mut label = vec![Text::code(name)];
            label.extend((template.containers.len() > 1).then(|| Text::Muted(format!("in {}", container.name))));
            label.extend(own.filter(|own| !own.contains(name)).map(|_| Text::Muted("set by Roost".to_owned())));
            let has_field = index == 0 && own.map_or(container.env.contains_key(name), |own| own.contains(name));
            let button = edit
                .iter()
                .filter(|_| has_field)
                .map(|form| link_button("Change", format!("{}#value-{}", form.href, segment(name))));
            rows.push(vec![Text::Several(label), value, Text::Buttons(button.collect())]);
        }
    }
    Vec::from_iter(
        (!rows.is_empty()).then(|| Block::Table(cx.paged_by("variables", Table::new(&["Name", "Value", "Actions"], rows)))),
    )
}

/// Returns the field for new variables.
pub fn paste_field(label: &str) -> Field {
    let help = "Type NAME=value on each line, or paste a .env file. As with --env-file, quotes are part of a value.";
    Field::new("env", label, Input::Editor(PASTED.to_owned())).help(help)
}

/// Returns a field for each of the named variables of a pod's main container, and the field for new ones.
pub fn fields(template: &PodTemplate, names: &[String]) -> Vec<Field> {
    let field = |name: &String| match template.containers.first().and_then(|main| main.env.get(name)) {
        Some(value) => Field::new(name, name, Input::Variable).value(value),
        None => Field::new(name, name, Input::Variable).help("Secret; type to replace it"),
    };
    names.iter().map(field).chain([paste_field("Add or replace variables")]).collect()
}

/// What the user has changed. It lacks untouched variables, so they keep their exact bytes and other users' changes.
pub struct Edit {
    pub set: BTreeMap<String, String>,
    pub removed: Vec<String>,
    warnings: Vec<String>,
}

impl Edit {
    pub fn read(cx: &Context) -> Result<Self> {
        Self::parse(&cx.posted)
    }

    /// Like [`Self::read`], for a form that changes nothing else.
    pub fn required(cx: &Context) -> Result<Self> {
        let edit = Some(Self::read(cx)?).filter(|edit| !edit.set.is_empty() || !edit.removed.is_empty());
        edit.ok_or_else(|| Error::usage("no variable is changed: edit, remove or add at least one"))
    }

    fn parse(posted: &Parameters) -> Result<Self> {
        let pasted = text::decode(posted.get("env").map_or(&[], String::as_bytes), PASTED)?;
        // The command line would take such a value from the user's shell.
        let file =
            env_file::read(&pasted, PASTED, &|entry| Err(entry.error("the variable has no value: write it as KEY=value")))?;
        let mut edit = Self { set: file.variables, removed: Vec::new(), warnings: file.warnings };
        for (name, value) in posted.iter().filter_map(|(key, value)| Some((key.strip_prefix("value-")?, value))) {
            let is_removed = posted.contains_key(&format!("remove-{name}"));
            // A text area turns each carriage return into a line feed.
            let is_edited = posted.get(&format!("was-{name}")).is_none_or(|first| first.replace('\r', "\n") != *value);
            if (is_removed || is_edited) && edit.set.contains_key(name) {
                return Err(Error::usage(format!("{name} is changed both in its row and in the added lines: keep one of them")));
            } else if is_removed {
                edit.removed.push(name.to_owned());
            } else if is_edited {
                edit.set.insert(name.to_owned(), value.clone());
            }
        }
        Ok(edit)
    }

    /// Adds the flags and the warnings to a change. The command takes the values from the shell, because they may be secret.
    pub fn describe(&self, change: &mut Change) {
        change.command.extend(self.set.keys().flat_map(|name| ["--env".to_owned(), name.clone()]));
        change.command.extend(self.removed.iter().flat_map(|name| ["--env-rm".to_owned(), name.clone()]));
        change.warnings.clone_from(&self.warnings);
    }

    /// Returns the lines of a diff from the current variables.
    pub fn difference(&self, current: &BTreeMap<String, String>) -> Vec<String> {
        let mut lines = Vec::new();
        for name in self.removed.iter().chain(self.set.keys()).filter(|name| current.get(*name) != self.set.get(*name)) {
            for (sign, values) in [('-', current), ('+', &self.set)] {
                lines.extend(values.get(name).map(|value| format!("{sign}     {name}={}", masked(name, value))));
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(form: &str) -> Result<Edit> {
        Edit::parse(&crate::context::parameters(form.as_bytes()))
    }

    #[test]
    fn a_pasted_file_keeps_its_values_and_is_never_quoted() {
        assert_eq!(Vec::from_iter(parse("env=\u{feff}A=b=c\r\n# note\r\nB=\r\n").unwrap().set.into_values()), ["b=c", ""]);
        let error = parse("env=A=1\nhunter2").err().unwrap().to_string();
        assert!(error.contains("line 2") && !error.contains("hunter2"));
    }

    #[test]
    fn only_touched_rows_are_sent() {
        let edit = parse("was-A=1\r2&value-A=1\n2&was-B=1&value-B=&was-C=1&value-C=1&remove-C=true&env=TOKEN=x").unwrap();
        let current = ["A", "B", "C"].map(|name| (name.to_owned(), "1".to_owned())).into();
        assert_eq!(edit.difference(&current), ["-     C=1", "-     B=1", "+     B=", "+     TOKEN=(hidden)"]);
        assert!(parse("was-A=1&value-A=2&env=A=3").is_err());
    }
}
