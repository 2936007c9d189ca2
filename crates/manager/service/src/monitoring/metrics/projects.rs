//! Selects and labels series by project. It works on the text format, because agents know only stored names.

use admit::Actor;
use api::{
    cluster::access::Role,
    project::{ProjectId, ProjectScope, Projects},
};

/// Returns the projects whose series the caller gets. A scraper sends no project, and gets all that it may see.
pub(super) fn scope_of(actor: &Actor) -> ProjectScope {
    let (project, sees_all) = (actor.scope.project(), actor.sees_all_projects() || actor.role == Role::Metrics);
    if sees_all && project.is_default() { ProjectScope::All } else { ProjectScope::One(project) }
}

/// Keeps the series whose label `name` is in `scope`, and replaces a project's prefix with the label `project`. The series of the
/// default project and of the cluster are unchanged.
pub(super) fn relabel(page: &str, scope: ProjectScope, projects: &Projects) -> String {
    let mut output = String::with_capacity(page.len());
    for line in page.split_inclusive('\n') {
        let name = line.split_once("{name=\"").or_else(|| line.split_once(",name=\"")).map_or("", |(_, rest)| rest);
        match ProjectId::of(name) {
            _ if !scope.contains(name) && !line.starts_with('#') => {}
            project if project.is_default() => output += line,
            project => {
                let label = projects.name_of(project).map_or_else(|| project.to_string(), str::to_owned);
                output += &line.replace(&project.prefix(), "").replacen('{', &format!("{{project=\"{label}\","), 1);
            }
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_gets_only_its_own_series() {
        let (plain, labelled) = ("up 1\ncpu{name=\"web\"} 2\n", "cpu{project=\"000001\",id=\"3\",name=\"web\"} 3\n");
        let page = format!("{plain}cpu{{id=\"3\",name=\"0p000001--web\"}} 3\n# EOF\n");
        let seen = |scope| relabel(&page, scope, &Projects::default());
        assert_eq!(seen(ProjectScope::All), format!("{plain}{labelled}# EOF\n"));
        assert_eq!(seen(ProjectScope::One(ProjectId::DEFAULT)), format!("{plain}# EOF\n"));
        assert_eq!(seen(ProjectScope::One(ProjectId::of("0p000001--"))), format!("{labelled}# EOF\n"));
    }
}
