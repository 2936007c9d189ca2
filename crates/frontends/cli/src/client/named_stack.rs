//! Finds the stack that a name given to `show`, `logs`, `why` or `rollback` may stand for, and what it runs.

use api::{
    Kind, Name, Result,
    object::{ObjectKind, ObjectRef},
    path, resource,
    stack::{self, StackView},
    view::JobView,
};
use wire::client::Client;

const MANIFEST: ObjectKind = ObjectKind::Other(resource::Kind::Manifest);

/// Returns the stack with this name, or `None` if there is none that the caller may see.
pub async fn find(client: &Client, text: &str) -> Result<Option<StackView>> {
    let Ok(name) = text.parse::<Name>() else { return Ok(None) };
    match client.get::<StackView>(&format!("{}/{name}", stack::PATH)).await {
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed | Kind::Usage) => Ok(None),
        found => found.map(Some),
    }
}

/// Whether a stack is an application that runs one image in several jobs. Its name stands for all of them, although the main job
/// has that name too. In any other stack the job takes precedence, because released commands mean the job.
pub fn has_several_processes(view: &StackView) -> bool {
    view.application.as_ref().is_some_and(|application| application.is_configurable) && members(view, ObjectKind::Job).len() > 1
}

/// Returns the names of a stack's objects of one kind.
pub fn members(view: &StackView, kind: ObjectKind) -> Vec<Name> {
    view.objects.iter().filter(|member| member.object.kind == kind).filter_map(|member| member.object.parsed_name()).collect()
}

/// Returns the jobs of a stack, including those that its Kubernetes manifests own.
pub async fn jobs(client: &Client, view: &StackView) -> Result<Vec<Name>> {
    let (mut names, manifests) = (members(view, ObjectKind::Job), members(view, MANIFEST));
    if !manifests.is_empty() {
        let is_member = |owner: &ObjectRef| owner.kind == MANIFEST && manifests.iter().any(|name| name.as_str() == owner.name);
        let is_owned = |job: &&JobView| job.metadata.as_ref().and_then(|own| own.owner.as_ref()).is_some_and(is_member);
        let all: Vec<JobView> = client.get(&format!("{}?brief=true", path::JOBS)).await?;
        names.extend(all.iter().filter(is_owned).map(|job| job.spec.name.clone()));
    }
    Ok(names)
}
