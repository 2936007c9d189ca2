//! The action that deploys a pasted file, or edits the files of a stack.

use super::{
    parts::{add_words, given, named, prompt, relabel},
    pasted::{FILE_NAME, Pasted, VARIABLES_NAME},
    stack_actions::{difference, revision, show_plan},
};
use crate::{
    action::{Action, Change, Prompt},
    context::Context,
    screens::parts::{link_button, note},
};
use api::{
    Error, Name, Result, Span,
    stack::{SourceFile, Stack, StackObject, StackPlan, StackRequest, StackSource, StackView},
    view::PullPolicy,
};
use base::supervise::Scope;
use serde_json::json;
use web::{Block, Button, Field, Input, Notice, Tone};

const EXPLANATION: &str = "The stack becomes equal to the file. If it does not become healthy, the change is undone.";
/// The value of the parameter `from` that edits the stack's objects instead of the files of a revision.
const OBJECTS: &str = "objects";

pub static APPLY: Action = Action {
    id: "stack-apply",
    label: "Deploy",
    route: "PUT /v1/stacks/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(apply_prompt(cx)),
    plan: |cx| Box::pin(apply(cx)),
};

/// Returns the next step for a list that deploying something would fill.
pub fn deploy_button(cx: &Context) -> Option<Button> {
    relabel(APPLY.button(cx, &[]), "Deploy a file")
}

/// Returns the names of the fields with a file's text and with its name.
fn keys(index: usize) -> [String; 2] {
    let text = if index == 0 { "file".to_owned() } else { format!("file-{}", index + 1) };
    [text.clone(), text + "-name"]
}

fn one_file(text: String) -> StackSource {
    StackSource { files: vec![SourceFile { name: FILE_NAME.to_owned(), text }], variables: String::new() }
}

fn fields(first: Field, source: &StackSource, help: &str) -> Vec<Field> {
    let mut all = vec![first];
    for (index, file) in source.files.iter().enumerate() {
        let [text, name] = keys(index);
        all.push(Field::new(&name, "", Input::Hidden).value(&file.name));
        all.push(Field::new(&text, &file.name, Input::Editor(file.name.clone())).value(&file.text).required().help(help));
    }
    let variables = Field::new("variables", "Variables", Input::Editor(VARIABLES_NAME.to_owned())).value(&source.variables);
    all.extend([
        variables.help("The values that the file refers to, written as in Compose's .env file. For the command, export them."),
        Field::new("pull", "Pull images even if the cluster has them", Input::Check),
        Field::new("confirm_within", "Undo unless confirmed within", Input::Line).help("Optional, such as 5m."),
    ]);
    all
}

async fn apply_prompt(cx: &Context) -> Result<Prompt> {
    if !cx.flag("edit") {
        let name = Field::new("name", "Name", Input::Line)
            .value(cx.value("name"))
            .required()
            .help("A stack with this name is replaced.");
        let fields = fields(
            name,
            &one_file(String::new()),
            "A Compose, Roost or Kubernetes file. It cannot build images or use other files.",
        );
        return Ok(Prompt { title: "Deploy a stack".to_owned(), fields, ..prompt(cx, "", EXPLANATION, "/stacks") });
    }
    let mut form = prompt(cx, "Edit stack", EXPLANATION, "/stack");
    if !cx.value("intent").is_empty() {
        return Ok(form);
    }
    let path = named(cx, "stacks")?;
    let stack = cx.get::<StackView>(&path).await?.stack;
    let (guard, failed) = (Field::new("revision", "", Input::Hidden).value(stack.revision), failed_revision(&stack));
    let number = cx.value("from").parse().ok().or(failed.filter(|_| stack.revision == 0)).unwrap_or(stack.revision);
    let source: StackSource = match number == 0 || cx.value("from") == OBJECTS {
        true => StackSource::default(),
        false => cx.get(&format!("{path}/source?revision={number}")).await?,
    };
    if source.files.is_empty() {
        let objects: Vec<StackObject> = cx.get(&format!("{path}/export")).await?;
        let text = Scope::blocking(move || manifest::export(&objects, Some(&stack.name))).await.map_err(Error::failed)??;
        form.fields = fields(guard, &one_file(text), "Roost has written this file from the stack's current objects.");
    } else {
        form.fields = fields(guard, &source, &format!("The file of revision {number}, as it was written."));
        form.blocks.extend(if number == stack.revision { check_stored(cx, source).await } else { Vec::new() });
    }
    form.blocks.extend(failed.filter(|failed| *failed != number).map(|failed| {
        let buttons = vec![link_button(&format!("Edit revision {failed}"), cx.with(&[("from", &failed.to_string())]))];
        Block::Notice(Notice {
            buttons,
            ..note(&format!("Revision {failed} was rolled back"), "The file below is the one that runs.")
        })
    }));
    Ok(form)
}

fn failed_revision(stack: &Stack) -> Option<u32> {
    stack.history.last().map(|last| last.number).filter(|number| *number != stack.revision)
}

/// Warns if deploying the stored files unedited would fail, or would change the stack.
async fn check_stored(cx: &Context, source: StackSource) -> Vec<Block> {
    let planned = async {
        let body = json!(load(cx, source).await?.0);
        cx.connection.send("PUT", &(named(cx, "stacks")? + "?dry_run=true"), &body).await?.json::<StackPlan>()
    };
    let cause = "The stack was changed in another way, or the file had variables that are not listed below.";
    let (notice, changes) = match planned.await {
        Ok(plan) if plan.changes.iter().all(|change| change.action == api::stack::Action::Keep) => return Vec::new(),
        Ok(plan) => {
            (note("Even unedited, this file makes the following changes", cause), Some(Block::Diff(difference(&plan.changes))))
        }
        Err(error) => (note("The console cannot deploy this file as it is", &error.message), None),
    };
    let buttons = vec![link_button("Edit the current objects instead", cx.with(&[("from", OBJECTS)]))];
    std::iter::once(Block::Notice(Notice { tone: Tone::Warning, buttons, ..notice })).chain(changes).collect()
}

/// Reads the files, and returns their request and the notes about them.
async fn load(cx: &Context, source: StackSource) -> Result<(StackRequest, Vec<String>)> {
    let (stack, names) = (Name::parse("stack", cx.required("name")?)?, cx.get(&(named(cx, "stacks")? + "/names")).await?);
    let pasted = Pasted { stack, names, project: cx.project.clone(), source: source.clone(), variables: Default::default() };
    let loaded = pasted.load().await?;
    // An edit must not empty a value that the command line took from a shell, and a `$` must not shorten a password.
    if let Some(unset) = loaded.unset_variables.iter().find(|unset| cx.flag("edit") || &*unset.at.file == VARIABLES_NAME) {
        return Err(Error::usage(unset.to_string()).hint("give its value under Variables, or write NAME= there for an empty one"));
    }
    let (objects, external, names) = (loaded.objects, loaded.externals, loaded.names);
    Ok((StackRequest { objects, external, names, source: Some(source), ..StackRequest::default() }, loaded.notes))
}

fn posted_source(cx: &Context) -> StackSource {
    let file = |index| {
        let [text, name] = keys(index);
        let name = given(cx, &name).or((index == 0).then_some(FILE_NAME))?;
        Some(SourceFile { name: name.to_owned(), text: cx.value(&text).to_owned() })
    };
    StackSource { files: (0..=StackSource::FILES_MAX).map_while(file).collect(), variables: cx.value("variables").to_owned() }
}

async fn apply(cx: &Context) -> Result<Change> {
    let (stack, source) = (Name::parse("stack", cx.required("name")?)?, posted_source(cx));
    let mut change = Change::new("PUT", named(cx, "stacks")?, &["apply"]);
    source.files.iter().for_each(|file| add_words(&mut change.command, &["-f", &file.name]));
    add_words(&mut change.command, &["--stack", stack.as_str()]);
    let (mut pull, mut confirm_within) = (PullPolicy::default(), None);
    if cx.flag("pull") {
        pull = PullPolicy::Always;
        add_words(&mut change.command, &["--pull", "always"]);
    }
    if let Some(within) = given(cx, "confirm_within") {
        confirm_within = Some(within.parse::<Span>()?);
        add_words(&mut change.command, &["--confirm-within", within]);
    }
    // The command is requested while the user types, and does not depend on the file.
    if matches!(cx.value("intent"), "" | "command") {
        return Ok(change);
    }
    cx.required("file")?;
    let (request, notes) = load(cx, source).await?;
    let body = json!(StackRequest { pull, confirm_within, if_revision: revision(cx)?, ..request });
    Ok(Change { body, notes, preview: Some(|_, plan| show_plan(plan)), ..change })
}
