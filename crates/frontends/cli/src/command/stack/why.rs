//! `roost why` for a stack: puts its state and the manager's explanations of its workloads together.

use super::show;
use crate::client::named_stack;
use api::{
    Kind, Result,
    error::printable,
    object::ObjectKind,
    path, resource,
    stack::{StackMember, StackView},
    view::Explanation,
};
use wire::client::Client;

/// Explains a stack. A workload with the stack's own name is left out, because `roost why` has explained it first.
pub async fn explain(client: &Client, view: &StackView) -> Result<Explanation> {
    let mut why = summarise(view);
    let mut workloads = named_stack::jobs(client, view).await?;
    workloads.extend(named_stack::members(view, ObjectKind::Container));
    for kind in resource::Kind::MANAGED {
        workloads.extend(named_stack::members(view, ObjectKind::Other(kind)));
    }
    workloads.retain(|name| *name != view.stack.name);
    for name in workloads {
        match client.get::<Explanation>(&format!("{}/{name}", path::WHY)).await {
            // A managed service on several servers has no container of its own name.
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) => {}
            explained => why.facts.extend(explained?.lines()),
        }
    }
    let sites = view.objects.iter().filter(|member| member.object.kind == ObjectKind::Site);
    why.facts.extend(sites.map(|site| printable(format!("to test the site from here: roost why {}", site.object.name))));
    Ok(why)
}

fn summarise(view: &StackView) -> Explanation {
    let (name, revision, total) = (&view.stack.name, view.stack.revision, view.objects.len());
    let describe = |member: &StackMember| printable(format!("{} is not ready: {}", member.object, member.status));
    let mut facts: Vec<String> = view.objects.iter().filter(|member| !member.ready).map(describe).collect();
    let ready = total - facts.len();
    let answer = format!("stack {name} has {ready} of {total} objects ready; revision {revision} is {}", show::state(view));
    let error = view.stack.history.last().and_then(|last| last.error.as_ref());
    facts.extend(error.map(|error| printable(format!("the last change failed: {error}"))));
    let fix = match view.stack.confirm_by {
        Some(deadline) => Some(format!("to keep this revision after {deadline}: roost stack confirm {name}")),
        None => view.operation.as_ref().map(|id| format!("wait for the change in progress: roost operation wait {id}")),
    };
    Explanation::new(answer, facts, fix)
}
