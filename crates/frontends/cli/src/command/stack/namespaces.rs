//! Applies files in the projects that their Kubernetes namespaces name. A stack is in one project, so files with several namespaces
//! become one stack in each.

use super::files::StackFiles;
use crate::{
    output::message,
    stack_client::{self, Options, WOULD_CHANGE},
};
use api::{
    Error, Kind, Name, Result,
    collections::CollectMap as _,
    object::{self, MetadataPatch, ObjectKind, ObjectRef},
    project::{self, ProjectRequest, ProjectView},
    stack::{Action, ObjectChange, StackObject, StackPlan, StackRequest},
    view::ChangeSummary,
};
use http::Method;
use manifest::{Namespace, Stack};
use wire::client::Client;

/// The objects for one project.
struct Part {
    client: Client,
    objects: Vec<StackObject>,
    /// Whether the project did not exist before this command.
    is_new: bool,
}

/// Applies or plans the files of a stack, and returns the exit code. `flag` is the value of `--project`.
pub async fn submit(client: &Client, files: StackFiles, flag: Option<&Name>, options: &Options) -> Result<u8> {
    let Stack { name, is_name_implied, mut objects, namespaces, .. } = files.stack;
    if let Some(other) = namespaces.iter().find(|one| flag.is_some_and(|flag| *flag != one.name)) {
        let error = Error::usage(format!("{}: the namespace {} differs from --project", other.source, other.name));
        return Err(error.hint("leave out --project, or the namespace"));
    }
    let (mut parts, mut code, count) = (Vec::new(), 0, namespaces.len());
    for mut namespace in namespaces {
        let is_new = provide_project(client, &namespace, options.dry_run).await?;
        let is_changed = (is_new && options.dry_run) || set_labels(client, &namespace, options.dry_run).await?;
        if is_changed && options.dry_run {
            code = WOULD_CHANGE;
        }
        if count == 1 || namespace.name.as_str() == project_of(client) {
            namespace.objects.append(&mut objects);
        }
        parts.push(Part { client: client.in_project(Some(&namespace.name)), objects: namespace.objects, is_new });
    }
    parts.push(Part { client: client.clone(), objects, is_new: false });
    parts.retain(|part| !part.objects.is_empty());
    let (pull, remove_data) = (options.pull, options.remove_data);
    // The users of one project must not read what the files say about another.
    let source = files.source.filter(|_| parts.len() == 1 && count <= 1);
    let base = StackRequest { pull, source, remove_data, implied_name: is_name_implied, ..StackRequest::default() };
    if parts.len() > 1 && !options.dry_run {
        // A mistake in one project must not leave the others changed.
        for part in &parts {
            stack_client::preview(&part.client, &name, StackRequest { objects: part.objects.clone(), ..base.clone() }).await?;
        }
    }
    if parts.len() > 1 {
        message::note(&format!(
            "each of {} projects has its own stack {name}, which is applied and rolled back alone",
            parts.len()
        ));
    }
    for part in parts {
        if count > 0 {
            message::note(&format!("in project {}:", project_of(&part.client)));
        }
        code = code.max(submit_part(part, &name, &base, options).await?);
    }
    Ok(code)
}

fn project_of(client: &Client) -> &str {
    client.project().unwrap_or(project::DEFAULT)
}

async fn submit_part(Part { client, objects, is_new }: Part, name: &Name, base: &StackRequest, options: &Options) -> Result<u8> {
    if !is_new || !options.dry_run {
        return stack_client::submit(&client, name, StackRequest { objects, ..base.clone() }, options).await;
    }
    let create = |object| ObjectChange { object, action: Action::Create, fields: Vec::new(), restarts: false };
    let changes = objects.iter().map(StackObject::reference).map(create).collect();
    let warnings = vec!["the project does not exist yet, so the manager has not checked these objects".to_owned()];
    let (stack, fetching) = (name.clone(), Vec::new());
    let plan = StackPlan { stack, from_revision: 0, unchanged: false, changes, fetching, warnings, operation: None };
    stack_client::print_dry_run(&plan, options)
}

/// Creates the project of a Namespace object, and returns whether it was missing.
async fn provide_project(client: &Client, namespace: &Namespace, dry_run: bool) -> Result<bool> {
    let (client, name) = (client.in_project(None), &namespace.name);
    let path = format!("{}/{name}", project::PATH);
    match client.get::<ProjectView>(&path).await {
        Err(error) if error.kind == Kind::NotFound => {}
        found => return found.map(|_| false),
    }
    if namespace.declared.is_none() {
        let error = Error::not_found(format!("{}: there is no project {name}", namespace.source));
        return Err(error.hint(format!("add a Namespace to the files, or create it: roost project add {name}")));
    }
    let request = ProjectRequest { create: true, ..ProjectRequest::default() };
    let _: ChangeSummary = client.put(&format!("{path}?dry_run={dry_run}"), &request).await?;
    message::note(&format!("create  project {name}"));
    Ok(true)
}

/// Gives a project the labels of its Namespace object, by which network policies select it. Returns whether that is a change.
async fn set_labels(client: &Client, namespace: &Namespace, dry_run: bool) -> Result<bool> {
    let labels = namespace.declared.clone().unwrap_or_default().into_iter().map(|(key, value)| (key, Some(value))).collect_map();
    let (patch, name) = (MetadataPatch { labels, ..MetadataPatch::default() }, &namespace.name);
    if patch.labels.is_empty() {
        return Ok(false);
    }
    let path = format!("{}/{}?dry_run={dry_run}", object::PATH, ObjectRef::new(ObjectKind::Project, name).path());
    let sent: Result<ChangeSummary> = client.in_project(None).send(Method::PATCH, &path, &patch).await;
    match &sent {
        Ok(summary) if summary.unchanged => return Ok(false),
        Ok(_) => message::note(&format!("label   project {name}")),
        Err(error) if matches!(error.kind, Kind::NotAllowed | Kind::NotFound) => {
            message::note(&format!("the labels of project {name} stay as they are: {}", error.message));
        }
        Err(error) => return Err(error.clone()),
    }
    Ok(sent.is_ok())
}
