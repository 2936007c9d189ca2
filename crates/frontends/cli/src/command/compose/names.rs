//! Finds the stack of a project in the cluster, and reserves the names of its objects.

use crate::{output::message, stack_client};
use api::{Kind, Name, Result, stack::names::StackNamesView, view::ChangeSummary};
use compose::{Project, translate};
use wire::client::Client;

fn url(stack: &Name) -> String {
    format!("{}/names", stack_client::path_of(stack))
}

/// Fetches the names of a stack, which need not exist.
pub async fn fetch(client: &Client, stack: &Name) -> Result<StackNamesView> {
    match client.get::<StackNamesView>(&url(stack)).await {
        // The manager of an earlier release lacks the route, and a stack's token can read only its own stack.
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) => Ok(StackNamesView::default()),
        fetched => fetched,
    }
}

/// Returns the stack that the project of this name has, or would get.
pub async fn find(client: &Client, name: &str, files: Option<&Project>) -> Result<(Name, StackNamesView)> {
    let [plain, hashed] = translate::stack_names(name)?;
    let first = fetch(client, &plain).await?;
    if first.own.source == name {
        return Ok((plain, first));
    }
    let second = fetch(client, &hashed).await?;
    if second.own.source == name {
        return Ok((hashed, second));
    }
    if !translate::is_other_project(&first, name, files) {
        return Ok((plain, first));
    }
    let other = if first.own.source.is_empty() { "with a similar name" } else { first.own.source.as_str() };
    message::note(&api::error::printable(format!("the stack {plain} belongs to the project {other}, and not to {name}")));
    Ok((hashed, second))
}

/// Gives a project the names that it has in the cluster, and returns its stack.
pub async fn assign(client: &Client, project: &mut Project) -> Result<Name> {
    let (stack, names) = find(client, &project.model.name, Some(&*project)).await?;
    project.assign_stack(stack.clone(), names);
    Ok(stack)
}

/// Reserves the names that are new in a translation.
pub async fn reserve(client: &Client, translation: &translate::Translation) -> Result<()> {
    let Some(names) = &translation.new_names else { return Ok(()) };
    client.post::<_, ChangeSummary>(&url(&translation.stack), names).await.map(drop)
}
