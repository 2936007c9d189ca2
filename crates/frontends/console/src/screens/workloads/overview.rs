//! The first page: the applications, the problems with their remedies, and then the map of servers and instances.

use super::{container_actions, job_actions, other_problems, servers};
use crate::action::Action;
use crate::context::Context;
use crate::screens::{
    administration::project_table,
    deployments::{CREATE_APPLICATION, applications, deploy_button},
    incidents,
    parts::link_button,
    status, workload_parts,
};
use api::{
    Result,
    incident::Incident,
    object::ObjectKind,
    view::{
        ProblemKind,
        overview::{Overview, PAGE_ROWS, WorkloadProblem},
    },
};
use web::{Block, Link, Notice, Page, Text, Tone};

/// The most servers whose problems are explained. The map shows the others.
const MAX_SERVER_PROBLEMS: usize = 4;
/// The most incidents that are explained.
const MAX_INCIDENTS: usize = 5;

/// In the project `default`, an administrator or an auditor gets the overview of all projects.
pub async fn show(cx: &Context) -> Result<Page> {
    let is_wide = cx.sees_all_projects() && cx.project == api::project::DEFAULT;
    let (cx, projects) = &if is_wide { cx.with_projects().await? } else { (cx.clone(), Vec::new()) };
    let mut overview: Overview = cx.get("/v1/overview").await?;
    let mut page = Page::new(if is_wide { "Overview of all projects" } else { "Overview" });
    let report = incidents::read(cx).await;
    let told = &report.incidents[..report.incidents.len().min(MAX_INCIDENTS)];
    let mut alerts = Box::pin(other_problems::all(cx, &overview.problems, told)).await;
    if cx.sees_all_projects() && !is_wide {
        alerts.extend(elsewhere(cx).await?);
    }
    page.buttons
        .extend([CREATE_APPLICATION.button(cx, &[]), deploy_button(cx), job_actions::ADD.button(cx, &[])].into_iter().flatten());
    let outage = told.iter().find(|incident| incident.is_outage);
    page.buttons.splice(..0, outage.and_then(|incident| incidents::buttons(cx, incident).into_iter().next()));
    let mut problems = grouped_problems(cx, &overview, told);
    if overview.problem_count > overview.problems.len() {
        problems.push(Block::Paragraph(format!(
            "{} jobs and containers have problems. These are the most serious.",
            overview.problem_count
        )));
    }
    let is_serious = overview.problem_count > 0 || !told.is_empty() || alerts.iter().any(|alert| alert.tone == Tone::Bad);
    problems.extend(alerts.into_iter().map(Block::Notice));
    page.status =
        status(&overview, is_serious, problems.len(), is_wide || cx.roles.len() == 1 && cx.may(api::path::CLUSTER_STATUS));
    if outage.is_some() {
        page.status = Some((Tone::Bad, "Outage".to_owned()));
    }
    page.add("Applications", Vec::from_iter(Box::pin(applications(cx, &report)).await));
    page.add("Problems", problems);
    let list = |path| cx.href(if is_wide { "/projects" } else { path }, &[]);
    let mut summary = vec![Block::Figures(workload_parts::labelled(vec![
        ("Servers", Text::link(overview.server_count, cx.href("/servers", &[]))),
        ("Jobs", Text::link(overview.jobs, list("/jobs"))),
        ("Healthy instances", Text::link(format!("{} of {}", overview.healthy, overview.instances), list("/containers"))),
        ("Workloads with problems", Text::plain(overview.problem_count)),
    ]))];
    if overview.jobs + overview.instances + overview.problem_count == 0 && overview.servers.iter().all(|one| one.instances == 0) {
        let lines = ["Deploy a git repository or a Compose file, or create a job from an image.".to_owned()];
        summary.push(Block::Empty(Notice {
            buttons: std::mem::take(&mut page.buttons),
            ..workload_parts::notice(Tone::Neutral, "Nothing runs yet", &lines)
        }));
    }
    page.add("", summary);
    page.add("Projects", Vec::from_iter(is_wide.then(|| Block::Table(project_table(cx, projects, Some(&overview))))));
    page.add("Servers", vec![server_map(cx, &mut overview)]);
    Ok(page)
}

/// Returns one notice for each incident, and then those of the servers and workloads that are part of none.
fn grouped_problems(cx: &Context, overview: &Overview, told: &[Incident]) -> Vec<Block> {
    let kind = |one: &WorkloadProblem| if one.is_job { ObjectKind::Job } else { ObjectKind::Container };
    let is_cause = |incident: &Incident, one: &WorkloadProblem| incident.workload.as_ref() == Some(&one.name);
    let tell = |incident: &Incident| {
        let mut notice = incidents::notice(cx, incident);
        // A workload's own explanation has its log lines, and the buttons for its kind of problem.
        let adds = |one: &&WorkloadProblem| is_cause(incident, one) && !incidents::explains(incident, &one.name, one.kind);
        if let Some(cause) = overview.problems.iter().find(adds) {
            let own = problem(cx, cause);
            notice.lines.extend(std::iter::once(own.title).chain(own.lines));
            (notice.code, notice.buttons) = (own.code, own.buttons);
        }
        Block::Notice(incidents::localised(cx, incident, notice))
    };
    let is_told = |name: &str| told.iter().any(|incident| incident.includes(ObjectKind::Server, name));
    let others = overview.servers.iter().filter(|one| !is_told(one.server.spec.name.as_str()));
    let of_servers = others.filter_map(|one| servers::problem(cx, &one.server)).take(MAX_SERVER_PROBLEMS);
    let is_alone = |one: &&WorkloadProblem| {
        !told.iter().any(|incident| is_cause(incident, one) || incident.includes(kind(one), one.name.as_str()))
    };
    let of_workloads = overview.problems.iter().filter(is_alone).map(|one| cx.localised(one.name.as_str(), problem(cx, one)));
    told.iter().map(tell).chain(of_servers).chain(of_workloads.map(Block::Notice)).collect()
}

/// Tells an administrator who has selected one project about the problems of the others.
async fn elsewhere(cx: &Context) -> Result<Option<Notice>> {
    let all: Overview = cx.widened().await?.get("/v1/overview?brief=true").await?;
    let count = all.problem_count - all.problems_by_project.get(&cx.project).unwrap_or(&0);
    let notice = workload_parts::notice(Tone::Warning, &format!("Workloads with problems in other projects: {count}"), &[]);
    Ok((count > 0).then(|| Notice { buttons: vec![link_button("Show all projects", "/".to_owned())], ..notice }))
}

fn server_map(cx: &Context, overview: &mut Overview) -> Block {
    if overview.server_count > PAGE_ROWS {
        let mut table = servers::table(cx, &overview.servers);
        table.summary = format!("{} of {}, those with problems first", table.rows.len(), overview.server_count);
        table.pages.push(Link::new("All servers", cx.href("/servers", &[])));
        Block::Table(table)
    } else {
        // A tile keeps its place when its server fails.
        overview.servers.sort_unstable_by_key(|one| one.server.spec.number);
        Block::Tiles(overview.servers.iter().map(|one| servers::tile(cx, one)).collect())
    }
}

/// Warnings alone give no status, because they often precede the loss of a server, which is announced once.
fn status(overview: &Overview, is_serious: bool, problems: usize, sees_everything: bool) -> Option<(Tone, String)> {
    if overview.lost_servers > 0 {
        Some(servers::cluster_status(overview))
    } else if is_serious {
        Some((Tone::Bad, "Needs attention".to_owned()))
    } else {
        let text = if sees_everything { "No problems found" } else { "No problems found in this project" };
        (problems == 0).then(|| (Tone::Good, text.to_owned()))
    }
}

fn problem(cx: &Context, problem: &WorkloadProblem) -> Notice {
    let name = problem.name.as_str();
    let actions: Vec<&Action> = match (problem.kind, problem.is_job) {
        (ProblemKind::Failing, true) if problem.can_roll_back => vec![&job_actions::ROLLBACK, &job_actions::UPGRADE],
        (ProblemKind::Failing, true) => vec![&job_actions::UPGRADE],
        (ProblemKind::Failing, false) => vec![&container_actions::RESTART],
        (ProblemKind::Unplaced, true) => vec![&job_actions::SCALE, &servers::ADD],
        (ProblemKind::Unplaced, false) => vec![&container_actions::LIMITS, &servers::ADD],
        (ProblemKind::RolledBack, _) => vec![&job_actions::UPGRADE],
        (ProblemKind::Blocked, _) => Vec::new(),
    };
    let mut buttons = Vec::from_iter(workload_parts::logs_button(cx, name).filter(|_| problem.kind == ProblemKind::Failing));
    buttons.extend(workload_parts::buttons(cx, name, &actions));
    buttons.push(workload_parts::page_button(cx, "Details", if problem.is_job { "/job" } else { "/container" }, name));
    Notice { buttons, ..workload_parts::explanation(status::problem_tone(problem.kind), &problem.why) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_good_only_without_problems() {
        let tone = |is_serious, problems| status(&Overview::default(), is_serious, problems, true).map(|(tone, _)| tone);
        assert_eq!([tone(false, 0), tone(false, 1), tone(true, 1)], [Some(Tone::Good), None, Some(Tone::Bad)]);
        assert_eq!(status(&Overview::default(), false, 0, false).unwrap().1, "No problems found in this project");
    }
}
