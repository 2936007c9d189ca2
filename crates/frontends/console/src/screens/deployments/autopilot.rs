//! The list of applications, and the page of one. An application is a stack that Autopilot has worked out.

use super::{
    autopilot_actions::{CREATE, REDEPLOY, SETTINGS, VARIABLES},
    builds,
    parts::{detail_page, empty, fact, joined, link, relabel, table_or},
    sites, stacks,
};
use crate::{
    context::{Context, search_field, segment},
    screens::{
        action, charts, incidents,
        parts::{buttons, link_button, note},
        status, streams, variables,
        workload_parts::{self, active_template, healthy},
    },
};
use api::{
    Result, Span,
    cluster::event::{Event, EventReason},
    collections::Order as _,
    incident::IncidentReport,
    object::{ObjectKind, ObjectRef},
    operation::OperationView,
    project::local_name,
    stack::{StackBuild, StackView},
    view::JobView,
};
use web::{Block, Button, Link, Notice, Page, Table, Text, Tone};

/// The most jobs that are listed as processes, because each needs a request. Further ones are among the other objects.
const PROCESSES_MAX: usize = 20;
/// The most applications on the overview.
const OVERVIEW_ROWS: usize = 10;
/// How long an open overview reuses the list of stacks.
const OVERVIEW_REUSE: Span = Span::seconds(5);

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

/// Lists applications, and first those that fail their visitors or have another problem.
fn table(cx: &Context, mut views: Vec<&StackView>, report: &IncidentReport) -> Table {
    let is_served = |view: &StackView| incidents::visitors(report, view).is_none_or(|(tone, _)| tone != Tone::Bad);
    views.order_by_key(|view| (is_served(view), stacks::status(view).0 != Tone::Bad, view.stack.name.clone()));
    let row = |view: &StackView| {
        let (tone, state) = stacks::status(view);
        vec![
            workload_parts::link(cx, "/stack", view.stack.name.as_str()),
            incidents::visitors_text(report, view),
            joined(names(view, ObjectKind::Site).into_iter().map(|host| local_name(host).to_owned()).collect()),
            // Instances can pass their own checks during an outage.
            if tone == Tone::Good && !is_served(view) { Text::plain("running") } else { Text::Status(tone, state) },
            source(view),
            Text::optional(view.stack.history.last().map(|last| workload_parts::ago(cx, last.applied))),
        ]
    };
    Table::new(&["Name", "Visitors", "Address", "State", "Source", "Deployed"], views.into_iter().map(row).collect())
}

/// Returns the overview's table of the applications and of the other stacks that have sites, if there are any.
pub async fn overview(cx: &Context, report: &IncidentReport) -> Option<Block> {
    let all: Vec<StackView> = cx.get_part(api::stack::PATH, OVERVIEW_REUSE).await.and_then(|reply| reply.json()).ok()?;
    let views = Vec::from_iter(all.iter().filter(|view| is_application(view) || !names(view, ObjectKind::Site).is_empty()));
    let (total, mut shown) = (views.len(), table(cx, views, report));
    if total > OVERVIEW_ROWS {
        shown.rows.truncate(OVERVIEW_ROWS);
        shown.summary = format!("{OVERVIEW_ROWS} of {total}, those with problems first");
        shown.pages.push(Link::new("All applications", cx.href("/applications", &[])));
    }
    (total > 0).then_some(Block::Table(shown))
}

pub async fn list(cx: &Context) -> Result<Page> {
    let all: Vec<StackView> = cx.get(api::stack::PATH).await?;
    let report = incidents::read(cx).await;
    let rows = table(cx, all.iter().filter(|one| is_application(one)).collect(), &report);
    let mut page = Page { buttons: buttons(cx, &[&CREATE], &[]), filters: vec![search_field(cx)], ..Page::new("Applications") };
    let purpose = "Roost builds an application from its git repository, and deploys each new commit.";
    page.add("", table_or(cx, rows, empty("No applications yet", purpose, CREATE.button(cx, &[]))));
    Ok(page)
}

pub async fn show(cx: &Context, view: &StackView) -> Result<Page> {
    let (name, hosts) = (view.stack.name.as_str(), names(view, ObjectKind::Site));
    let mut page = Page { status: Some(stacks::status(view)), ..detail_page(cx, "Applications", "/applications") };
    let (jobs, git, report) = (processes(cx, view).await, git_progress(cx, view).await?, incidents::read(cx).await);
    let has_failed = git.as_ref().is_some_and(|notice| notice.tone == Tone::Bad) || !view.stack.history.is_empty();
    page.buttons = match &view.application {
        Some(own) if own.is_configurable => buttons(cx, &[&VARIABLES, &SETTINGS, &REDEPLOY], &[("name", name)]),
        Some(_) => Vec::from_iter(stacks::edit_button(cx)),
        None => Vec::from_iter(relabel(CREATE.button(cx, &[("name", name)]), "Try again").filter(|_| has_failed)),
    };
    page.buttons.extend(jobs.first().and_then(|main| restart_button(cx, main)));
    stacks::add_buttons(cx, &mut page, view);
    let mut top = stacks::add_incidents(cx, &mut page, view, &report);
    top.extend(git.map(Block::Notice));
    top.extend(stacks::notices(cx, view).await?);
    // A job that an incident explains needs no explanation of its own.
    let is_unexplained = |job: &&JobView| {
        let (name, Some(problem)) = (&job.spec.name, job.diagnosed().problem) else { return false };
        let is_job = |object: &ObjectRef| object.kind == ObjectKind::Job && object.name == name.as_str();
        !report.incidents.iter().any(|one| one.affected.iter().any(is_job) || incidents::explains(one, name, problem))
    };
    if let Some(job) = jobs.iter().find(is_unexplained).filter(|_| view.operation.is_none()) {
        top.extend(workload_parts::why(cx, status::job(job.diagnosed()).0, job.spec.name.as_str()).await);
    }
    top.push(facts(view, sites::urls(cx, &hosts).await?, &report));
    page.add("", top);
    page.add("Processes", Vec::from_iter((view.application.is_some() && !jobs.is_empty()).then(|| process_table(cx, &jobs))));
    page.add("Revisions", Vec::from_iter(view.stack.history.first().map(|_| stacks::revisions(cx, &view.stack))));
    page.add("Build logs", builds::section(cx, view).await);
    if let Some((own, main)) = view.application.as_ref().zip(jobs.first()) {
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
    let is_process = |name: &str| jobs.iter().any(|job| job.spec.name.as_str() == name);
    let others =
        Vec::from_iter(view.objects.iter().filter(|one| one.object.kind != ObjectKind::Job || !is_process(&one.object.name)));
    page.add("Other objects", Vec::from_iter(others.first().map(|_| Block::Table(cx.paged(stacks::member_table(cx, &others))))));
    Ok(page)
}

fn facts(view: &StackView, urls: Vec<Text>, report: &IncidentReport) -> Block {
    let current = view.stack.find_revision(view.stack.revision);
    let commit = current.and_then(|revision| revision.build.as_ref()?.commit.as_deref()).map(StackBuild::abbreviate);
    let subject = current.and_then(|revision| revision.commit_subject.as_deref()).unwrap_or_default();
    Block::Facts(vec![
        fact("Address", if urls.is_empty() { Text::Muted("none".to_owned()) } else { Text::Several(urls) }),
        fact("Visitors", incidents::visitors_text(report, view)),
        fact("Source", source(view)),
        fact("Revision", Text::optional(current.map(|revision| revision.number))),
        fact("Commit", Text::optional(commit.map(|commit| format!("{commit} {subject}").trim_end().to_owned()))),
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

/// Returns the button that replaces the instances of a process, unless it is a task.
fn restart_button(cx: &Context, job: &JobView) -> Option<Button> {
    let is_service = !job.spec.is_task() && job.spec.schedule.is_none();
    action("job-restart").filter(|_| is_service)?.button(cx, &[("name", job.spec.name.as_str())])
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
            Text::Buttons(
                terminal.into_iter().chain(workload_parts::logs_button(cx, name)).chain(restart_button(cx, job)).collect(),
            ),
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
