//! The first page: the problems with their remedies, then the map of servers and instances.

use super::{alerts, container_actions, job_actions, parts, servers};
use crate::action::Action;
use crate::context::Context;
use crate::screens::status;
use api::{
    Result,
    view::{
        Problem,
        overview::{Overview, PAGE_ROWS, WorkloadProblem},
    },
};
use web::{Block, Button, Link, Notice, Page, Text, Tone};

/// The most servers whose problems are explained. The map shows the others.
const MAX_SERVER_PROBLEMS: usize = 4;

pub async fn show(cx: &Context) -> Result<Page> {
    let mut overview: Overview = cx.get("/v1/overview").await?;
    let mut page = Page::new("Overview");
    let alerts = Box::pin(alerts::all(cx)).await;
    if cx.may("PUT /v1/stacks/x") {
        page.buttons.push(Button {
            text: "Deploy a file".to_owned(),
            href: cx.href("/do/stack-apply", &[]),
            is_dangerous: false,
        });
    }
    page.buttons.extend(job_actions::ADD.button(cx, &[]));
    let of_servers = overview.servers.iter().filter_map(|one| servers::problem(cx, &one.server)).take(MAX_SERVER_PROBLEMS);
    let mut problems: Vec<_> = of_servers.chain(overview.problems.iter().map(|one| problem(cx, one))).collect();
    if overview.problem_count > overview.problems.len() {
        problems.push(Block::Paragraph(format!(
            "{} jobs and containers have problems. These are the most serious.",
            overview.problem_count
        )));
    }
    let is_serious = overview.problem_count > 0 || alerts.iter().any(|alert| alert.tone == Tone::Bad);
    problems.extend(alerts.into_iter().map(Block::Notice));
    page.status = status(&overview, is_serious, problems.len(), cx.may(api::path::CLUSTER_STATUS));
    page.add("Problems", problems);
    let mut summary = vec![Block::Figures(parts::labelled(vec![
        ("Servers", Text::link(overview.server_count, cx.href("/servers", &[]))),
        ("Jobs", Text::link(overview.jobs, cx.href("/jobs", &[]))),
        ("Healthy instances", Text::link(format!("{} of {}", overview.healthy, overview.instances), cx.href("/containers", &[]))),
        ("Workloads with problems", Text::plain(overview.problem_count)),
    ]))];
    if overview.jobs + overview.instances + overview.problem_count == 0 && overview.servers.iter().all(|one| one.instances == 0) {
        let lines = ["Deploy a Compose file, or create a job from an image.".to_owned()];
        summary.push(Block::Empty(Notice {
            buttons: std::mem::take(&mut page.buttons),
            ..parts::notice(Tone::Neutral, "Nothing runs yet", &lines)
        }));
    }
    page.add("", summary);
    let map = if overview.server_count > PAGE_ROWS {
        let mut table = servers::table(cx, &overview.servers);
        table.summary = format!("{} of {}, those with problems first", table.rows.len(), overview.server_count);
        table.pages.push(Link::new("All servers", cx.href("/servers", &[])));
        Block::Table(table)
    } else {
        // A tile keeps its place when its server fails.
        overview.servers.sort_unstable_by_key(|one| one.server.spec.number);
        Block::Tiles(overview.servers.iter().map(|one| servers::tile(cx, one)).collect())
    };
    page.add("Servers", vec![map]);
    Ok(page)
}

/// Warnings alone give no status, because they often precede the loss of a server, which is announced once.
fn status(overview: &Overview, is_serious: bool, problems: usize, sees_managers: bool) -> Option<(Tone, String)> {
    if overview.lost_servers > 0 {
        Some(servers::cluster_status(overview))
    } else if is_serious {
        Some((Tone::Bad, "Needs attention".to_owned()))
    } else {
        let text = if sees_managers { "No problems found" } else { "No problems found in this project" };
        (problems == 0).then(|| (Tone::Good, text.to_owned()))
    }
}

fn problem(cx: &Context, problem: &WorkloadProblem) -> Block {
    let name = problem.name.as_str();
    let actions: Vec<&Action> = match (problem.kind, problem.is_job) {
        (Problem::Failing, true) if problem.can_roll_back => vec![&job_actions::ROLLBACK, &job_actions::UPGRADE],
        (Problem::Failing, true) => vec![&job_actions::UPGRADE],
        (Problem::Failing, false) => vec![&container_actions::RESTART],
        (Problem::Unplaced, true) => vec![&job_actions::SCALE, &servers::ADD],
        (Problem::Unplaced, false) => vec![&container_actions::LIMITS, &servers::ADD],
        (Problem::RolledBack, _) => vec![&job_actions::UPGRADE],
        (Problem::Blocked, _) => Vec::new(),
    };
    let mut buttons = Vec::from_iter(parts::logs_button(cx, name).filter(|_| problem.kind == Problem::Failing));
    buttons.extend(parts::buttons(cx, name, &actions));
    buttons.push(parts::page_button(cx, "Details", if problem.is_job { "/job" } else { "/container" }, name));
    Block::Notice(Notice { buttons, ..parts::explanation(status::problem_tone(problem.kind), &problem.why) })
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
