//! Reads all projects at once. Responses then have stored names, which start with their project's prefix.

use super::{Context, append};
use api::{
    Result,
    cluster::access::Role,
    collections::CollectMap as _,
    project::{self, ProjectId, ProjectView},
};

use web::Notice;

impl Context {
    /// Whether the cluster has several projects, and the user may read them all.
    pub fn sees_all_projects(&self) -> bool {
        matches!(self.whoami.role, Role::Admin | Role::Auditor) && self.roles.len() > 1
    }

    /// Whether this context reads all projects.
    pub fn covers_all_projects(&self) -> bool {
        !self.project_names.is_empty()
    }

    /// Returns the projects that the user may see, and a context that reads them all if the user may do that.
    pub async fn with_projects(&self) -> Result<(Self, Vec<ProjectView>)> {
        let (mut wide, projects) = (self.clone(), self.get::<Vec<ProjectView>>(project::PATH).await?);
        if self.sees_all_projects() {
            wide.connection.project = Some(project::ALL.to_owned());
            wide.project_names = std::sync::Arc::new(projects.iter().map(|one| (one.id, one.name.to_string())).collect_map());
        }
        Ok((wide, projects))
    }

    /// Returns a context that reads all projects if the user may do that, and otherwise one like this.
    pub async fn widened(&self) -> Result<Self> {
        Ok(if self.sees_all_projects() { self.with_projects().await?.0 } else { self.clone() })
    }

    /// Returns a context for the links to one project's pages.
    pub fn in_project(&self, name: &str) -> Self {
        Self { project: name.to_owned(), project_names: Default::default(), ..self.clone() }
    }

    /// Returns the project of a name in a response, if this context reads all projects and it is not the selected one.
    pub fn other_project(&self, stored: &str) -> Option<&str> {
        self.project_names.get(&ProjectId::of(stored)).map(String::as_str).filter(|name| *name != self.project)
    }

    /// Returns a name from a response as the user reads it, such as `web/1 in shop`.
    pub fn shown(&self, stored: &str) -> String {
        let local = project::local_name(stored);
        self.other_project(stored).map_or_else(|| local.to_owned(), |project| format!("{local} in {project}"))
    }

    /// Rewrites a notice about an object of another project: its title and its commands name the project, and names lose the prefix.
    pub fn localised(&self, stored: &str, mut notice: Notice) -> Notice {
        let Some(project) = self.other_project(stored) else { return notice };
        for text in notice.lines.iter_mut().chain([&mut notice.title, &mut notice.code]) {
            *text = text.replace(&ProjectId::of(stored).prefix(), "");
            // A suggested command starts its text, or follows a colon.
            if !text.contains("--project") {
                let start = ": roost ";
                *text = format!(": {text}").replace(start, &format!("{start}--project {project} ")).split_off(2);
            }
        }
        Notice { title: format!("Project {project}: {}", notice.title), ..notice }
    }

    /// Returns the URL of a page about a stored name, in that name's project. Servers belong to no project.
    pub(super) fn href_in_other_project(&self, path: &str, query: &[(&str, &str)]) -> Option<String> {
        let is_placed = path.contains("/server") || query.iter().any(|(key, _)| *key == "project");
        let (id, local) = ProjectId::split(query.iter().find(|(key, _)| *key == "name" && !is_placed)?.1);
        let project = self.project_names.get(&id)?.as_str();
        let query: Vec<_> = query.iter().map(|&(key, value)| (key, if key == "name" { local } else { value })).collect();
        Some(append(&append(path, &query), &[("project", if id.is_default() { "" } else { project })]))
    }
}
