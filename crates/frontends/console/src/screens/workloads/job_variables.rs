//! The action that edits a job's variables.

use super::forms;
use crate::{
    action::{Action, Change, Prompt},
    context::Context,
    screens::{
        parts::{link_button, note},
        variables::{self, Edit},
        workload_parts::active_template,
    },
};
use api::{
    Result,
    object::ObjectKind,
    view::{JobEdit, UpgradeRequest},
};
use serde_json::json;
use web::{Block, Notice, Tone};

pub static EDIT: Action = Action {
    id: "job-variables",
    label: "Change variables",
    route: "POST /v1/jobs/x/upgrade",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask(cx)),
    plan: |cx| Box::pin(edit(cx)),
};

async fn ask(cx: &Context) -> Result<Prompt> {
    let job = forms::job(cx).await?;
    let template = active_template(&job);
    let names = Vec::from_iter(template.containers.iter().take(1).flat_map(|main| main.env.keys().cloned()));
    let stack = job.metadata.as_ref().and_then(|own| own.owner.as_ref()).filter(|owner| owner.kind == ObjectKind::Stack);
    let warning = stack.map(|stack| Notice {
        tone: Tone::Warning,
        buttons: vec![link_button(&format!("Open {}", stack.name), cx.href("/stack", &[("name", &stack.name)]))],
        ..note("This job belongs to a stack", "The stack's next deployment can undo a change that you make here.")
    });
    let (fields, blocks) = (variables::fields(template, &names), Vec::from_iter(warning.map(Block::Notice)));
    Ok(Prompt { fields, blocks, ..forms::prompt(cx, "job", "Variables of", variables::EXPLANATION)? })
}

async fn edit(cx: &Context) -> Result<Change> {
    let (edit, job, mut change) = (Edit::required(cx)?, forms::job(cx).await?, forms::post(cx, "job", "upgrade")?);
    let from = job.spec.definition_in_force(job.active_revision());
    let mut to = from.clone();
    edit.describe(&mut change);
    if let Some(main) = to.template.containers.first_mut() {
        change.difference = Some(edit.difference(&main.env));
        main.env.retain(|name, _| !edit.removed.contains(name));
    }
    let removal = (to != from).then(|| Box::new(JobEdit { from, to }));
    let request = UpgradeRequest { env: edit.set, edit: removal, dry_run: forms::is_dry_run(cx), ..UpgradeRequest::default() };
    Ok(Change { body: json!(request), ..change })
}
