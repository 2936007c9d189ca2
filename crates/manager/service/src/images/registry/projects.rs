//! Maps repositories to projects. The repository `shop/app` is the image `app` of the project `shop`, if that project exists.

use super::{
    Registry, RegistryCaller,
    repositories::{repositories, split_repository},
};
use admit::Verb;
use api::{
    Error, Name, Result,
    project::{ProjectId, local_name},
};
use cluster::{CachedState, clock::now};

impl Registry {
    /// Returns the non-empty repositories of the projects that a caller may list, in order.
    pub fn catalogue(&self, caller: &RegistryCaller) -> Vec<String> {
        let cached = self.cluster.cached();
        let projects = &cached.state.projects;
        let may_list = |project: ProjectId| match &caller.bearer {
            Some(bearer) => {
                bearer.actor().in_project(&cached.state, project, now()).is_ok_and(|actor| actor.may(Verb::List).is_ok())
            }
            None => project.is_default(),
        };
        let mut names = Vec::new();
        if may_list(ProjectId::DEFAULT) {
            let own = repositories(&cached, ProjectId::DEFAULT).into_iter();
            names.extend(own.filter(|name| split_repository(projects, name).0.is_default()).map(str::to_owned));
        }
        for project in projects.all().filter(|project| !project.id.is_default() && may_list(project.id)) {
            names.extend(
                repositories(&cached, project.id).into_iter().map(|name| format!("{}/{}", project.name, local_name(name))),
            );
        }
        names.sort();
        names
    }
}

/// Refuses the name of a new project if it would take over repositories of the default project.
pub fn check_prefix_is_free(cached: &CachedState, project: &Name) -> Result<()> {
    let prefix = format!("{project}/");
    let Some(taken) = repositories(cached, ProjectId::DEFAULT).into_iter().find(|name| name.starts_with(&prefix)) else {
        return Ok(());
    };
    Err(Error::conflict(format!("the project default has the image repository {taken}, and {project} needs the prefix {prefix}"))
        .hint("choose another name, or delete and prune those images"))
}
