//! The list of applications, and the page of one. An application is a stack that Autopilot has worked out.

use super::{
    autopilot_actions::{CREATE, SETTINGS, VARIABLES},
    parts::{detail_page, empty, fact, joined, link, relabel, table_or},
    sites, stacks,
};
use crate::{
    context::{Context, search_field, segment},
    screens::{
        charts,
        parts::{buttons, link_button, note},
        status, streams, variables,
        workload_parts::{self, active_template, healthy},
    },
};
use api::{
    Result,
    cluster::event::{Event, EventReason},
    object::ObjectKind,
    operation::OperationView,
    stack::{StackBuild, StackView},
    view::JobView,
};
use web::{Block, Notice, Page, Table, Text, Tone};

/// The most jobs that are listed as processes, because each needs a request. Further ones are among the other objects.
const PROCESSES_MAX: usize = 20;

pub const fn is_application(view: &StackView) -> bool {
    view.application.is_some() || view.stack.git.is_some() && view.stack.revision == 0
}

fn names(view: &StackView, kind: ObjectKind) -> Vec<&str> {
    view.objects.iter().filter(|member| member.object.kind == kind).map(|member| member.object.name.as_str()).collect()
}

fn source(view: &StackView) -> Text {
    let git = view.stack.git.clone().unwrap_or_default();
    match (git.preview_of, git.settings.remote) {
        (Some(origin), _) => Text::Plain(format!("branch {} of {}", origin.branch, origin.stack)),
        (_, Some(remote)) => {
            Text::Several([Text::Code(remote.url)].into_iter().chain(git.settings.branch.map(Text::Muted)).collect())
        }
        _ => Text::plain(view.application.as_ref().map_or("git push", |own| &own.source)),
    }
}

pub async fn list(cx: &Context) -> Result<Page> {
    let all: Vec<StackView> = cx.get(api::stack::PATH).await?;
    let row = |view: &StackView| {
        let (tone, state) = stacks::status(view);
        vec![
            link(cx, "/stack", view.stack.name.as_str()),
            Text::Status(tone, state),
            joined(names(view, ObjectKind::Site).into_iter().map(str::to_owned).collect()),
            source(view),
            Text::optional(view.stack.history.last().map(|last| workload_parts::ago(cx, last.applied))),
        ]
    };
    let table = Table::new(
        &["Name", "State", "Address", "Source", "Deployed"],
        all.iter().filter(|one| is_application(one)).map(row).collect(),
    );
    let mut page = Page { buttons: buttons(cx, &[&CREATE], &[]), filters: vec![search_field(cx)], ..Page::new("Applications") };
    let purpose = "Roost builds an application from its git repository, and deploys each new commit.";
    page.add("", table_or(cx, table, empty("No applications yet", purpose, CREATE.button(cx, &[]))));
    Ok(page)
}

pub async fn show(cx: &Context, view: &StackView) -> Result<Page> {
    let (name, hosts) = (view.stack.name.as_str(), names(view, ObjectKind::Site));
    let mut page = Page { status: Some(stacks::status(view)), ..detail_page(cx, "Applications", "/applications") };
    let (jobs, git) = (processes(cx, view).await, git_progress(cx, view).await?);
    let has_failed = git.as_ref().is_some_and(|notice| notice.tone == Tone::Bad) || !view.stack.history.is_empty();
    page.buttons = match &view.application {
        Some(own) if own.is_configurable => buttons(cx, &[&VARIABLES, &SETTINGS], &[("name", name)]),
        Some(_) => Vec::from_iter(stacks::edit_button(cx)),
        None => Vec::from_iter(relabel(CREATE.button(cx, &[("name", name)]), "Try again").filter(|_| has_failed)),
    };
    stacks::add_buttons(cx, &mut page, view);
    let mut top = Vec::from_iter(git.map(Block::Notice));
    top.extend(stacks::notices(cx, view).await?);
    if let Some(job) = jobs.iter().find(|job| job.diagnosed().problem.is_some() && view.operation.is_none()) {
        top.extend(workload_parts::why(cx, status::job(job.diagnosed()).0, job.spec.name.as_str()).await);
    }
    top.push(facts(view, sites::urls(cx, &hosts).await?));
    page.add("", top);
    if let Some((own, main)) = view.application.as_ref().zip(jobs.first()) {
        page.add("Processes", vec![process_table(cx, &jobs)]);
        let edit = VARIABLES.button(cx, &[("name", name)]).filter(|_| own.is_configurable);
        page.add("Variables", variables::table(cx, active_template(main), own.is_configurable.then_some(&own.variables), edit));
        let charted =
            Vec::from_iter([(ObjectKind::Stack, name)].into_iter().chain(hosts.first().map(|host| (ObjectKind::Site, *host))));
        page.add("Usage", charts::history(cx, &charted).await);
        if cx.may("GET /v1/logs/x") {
            let names = Vec::from_iter(jobs.iter().map(|job| job.spec.name.clone()));
            page.add("Latest logs", vec![streams::recent_logs(cx, &names).await]);
        }
    }
    page.add("Revisions", Vec::from_iter(view.stack.history.first().map(|_| stacks::revisions(cx, &view.stack))));
    let is_process = |name: &str| jobs.iter().any(|job| job.spec.name.as_str() == name);
    let others =
        Vec::from_iter(view.objects.iter().filter(|one| one.object.kind != ObjectKind::Job || !is_process(&one.object.name)));
    page.add("Other objects", Vec::from_iter(others.first().map(|_| Block::Table(cx.paged(stacks::member_table(cx, &others))))));
    Ok(page)
}

fn facts(view: &StackView, urls: Vec<Text>) -> Block {
    let current = view.stack.find_revision(view.stack.revision);
    let commit = current.and_then(|revision| revision.build.as_ref()?.commit.as_deref());
    Block::Facts(vec![
        fact("Address", if urls.is_empty() { Text::Muted("none".to_owned()) } else { Text::Several(urls) }),
        fact("Source", source(view)),
        fact("Revision", Text::optional(current.map(|revision| revision.number))),
        fact("Commit", Text::optional(commit.map(StackBuild::abbreviate))),
    ])
}

/// Reads the application's jobs, the main one first. A job that a change has just removed is left out.
async fn processes(cx: &Context, view: &StackView) -> Vec<JobView> {
    let (main, mut jobs) = (view.application.as_ref().map(|own| own.job.as_str()), Vec::new());
    let mut all = names(view, ObjectKind::Job);
    all.sort_unstable_by_key(|name| (Some(*name) != main, *name));
    for name in all.into_iter().take(PROCESSES_MAX) {
        jobs.extend(cx.get::<JobView>(&format!("/v1/jobs/{}?brief=true", segment(name))).await);
    }
    jobs
}

fn process_table(cx: &Context, jobs: &[JobView]) -> Block {
    let row = |job: &JobView| {
        let (name, (tone, state)) = (job.spec.name.as_str(), status::job(job.diagnosed()));
        let terminal =
            job.instances.iter().filter(|one| !one.recovering).find_map(|one| workload_parts::terminal_button(cx, one));
        let command = active_template(job).containers.first().and_then(|main| main.command.as_ref());
        vec![
            link(cx, "/job", name),
            Text::status(tone, state),
            if job.spec.is_task() { joined(Vec::new()) } else { healthy(job) },
            command.map_or_else(
                || Text::Muted("the image's".to_owned()),
                |words| Text::Code(workload_parts::shorten(&words.join(" "))),
            ),
            Text::Buttons(terminal.into_iter().chain(workload_parts::logs_button(cx, name)).collect()),
        ]
    };
    Block::Table(Table::new(&["Name", "State", "Healthy", "Command", "Actions"], jobs.iter().map(row).collect()))
}

/// Describes the work on a commit before it becomes a revision: its build, or why it could not be fetched or built.
async fn git_progress(cx: &Context, view: &StackView) -> Result<Option<Notice>> {
    let (name, follows) = (&view.stack.name, view.stack.git.as_ref().is_some_and(|git| git.settings.remote.is_some()));
    if !follows || view.operation.is_some() {
        return Ok(None);
    }
    let (image, operations) =
        (format!("{}:", StackBuild::repository(name)), cx.get::<Vec<OperationView>>(api::operation::PATH).await?);
    let build = operations.iter().rfind(|one| one.target.kind == ObjectKind::Image && one.target.name.starts_with(&image));

    if let Some(running) = build.filter(|build| !build.state.is_finished()) {
        let buttons = vec![link_button("Show the build", cx.href("/operation", &[("id", &running.id)]))];
        let progress = running.progress.as_ref().map_or("", |progress| &progress.message);
        return Ok(Some(Notice { tone: Tone::Busy, buttons, ..note("A commit is being built", progress) }));
    }
    let events: Vec<Event> = cx.get(&format!("{}?tail=1&kind=stack&name={name}", api::path::EVENTS)).await?;
    let Some(event) = events.last().filter(|event| event.reason == EventReason::RolloutFailed) else {
        let waiting = note("Waiting for the first deployment", "Roost fetches the repository, and builds its newest commit.");
        return Ok(view.stack.history.is_empty().then_some(Notice { tone: Tone::Busy, ..waiting }));
    };
    let title = format!("Deploying from git failed {}", workload_parts::ago(cx, event.at));
    let (cause, output) = event.message.split_once('\n').unwrap_or((&event.message, ""));
    let code = Vec::from_iter(output.lines().map(workload_parts::log_line)).join("\n");
    Ok(Some(Notice { tone: Tone::Bad, code, ..note(&title, cause) }))
}
