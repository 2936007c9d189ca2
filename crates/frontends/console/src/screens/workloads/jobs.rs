//! The lists of jobs and schedules, and the page of a job.

use super::{autoscaling, forms, job_actions as actions, job_variables, revisions};
use crate::context::{Context, search_field, segment};
use crate::screens::{
    charts,
    deployments::site_actions,
    parts::time,
    status, variables,
    workload_parts::{self, active_template, healthy},
};
use api::{
    Result,
    object::ObjectKind,
    plan::RolloutState,
    view::{JobView, ProblemKind, RunState, RunView},
};
use web::{Block, Button, Link, Notice, Page, Table, Text, Tone};

fn rollout_state(job: &JobView) -> Option<RolloutState> {
    job.rollout.as_ref().filter(|rollout| rollout.to == job.spec.revision).map(|rollout| rollout.state)
}

fn first_cells(cx: &Context, job: &JobView) -> Vec<Text> {
    let (tone, state) = status::job(job.diagnosed());
    vec![
        workload_parts::link(cx, "/job", job.spec.name.as_str()),
        Text::status(tone, state),
        Text::code(workload_parts::image(active_template(job))),
    ]
}

/// Returns a job's schedule, and the time of its next run.
fn timing(job: &JobView) -> [Text; 2] {
    let schedule = job.spec.schedule.as_ref().map(|own| format!("{} ({})", own.cron, own.zone()));
    let next = job.spec.timetable.as_ref().and_then(|times| times.next).filter(|_| !job.spec.stopped);
    [Text::optional(schedule), next.map_or_else(|| Text::optional(next), time)]
}

fn list_page(cx: &Context, title: &str, table: Table, add: Option<Button>) -> Page {
    let mut page = Page { buttons: Vec::from_iter(add.clone()), filters: vec![search_field(cx)], ..Page::new(title) };
    page.add("", workload_parts::table_or(cx, table, "A job runs instances of an image, all the time or on a schedule.", add));
    page
}

pub async fn list(cx: &Context) -> Result<Page> {
    // Slots start at 1, so this leaves out the instances.
    let (jobs, Table { summary, pages, .. }) = cx.list::<JobView>("/v1/jobs?last_slot=0").await?;
    let rows = jobs.iter().map(|job| [first_cells(cx, job), vec![healthy(job), Text::plain(job.active_revision())]].concat());
    let table = Table { summary, pages, ..Table::new(&["Name", "State", "Image", "Healthy", "Revision"], rows.collect()) };
    Ok(list_page(cx, "Jobs", table, actions::ADD.button(cx, &[])))
}

pub async fn schedules(cx: &Context) -> Result<Page> {
    let (jobs, Table { summary, pages, .. }) = cx.list::<JobView>("/v1/jobs?last_slot=0&scheduled=true").await?;
    let rows = jobs.iter().map(|job| {
        let switch = if job.spec.stopped { &actions::START } else { &actions::STOP };
        let buttons = workload_parts::buttons(cx, job.spec.name.as_str(), &[&actions::RUN, switch]);
        [first_cells(cx, job), timing(job).to_vec(), vec![Text::Buttons(buttons)]].concat()
    });
    let table =
        Table { summary, pages, ..Table::new(&["Name", "State", "Image", "Schedule", "Next run", "Actions"], rows.collect()) };
    Ok(list_page(cx, "Schedules", table, actions::ADD.button(cx, &[("schedule", "0 3 * * *")])))
}

pub async fn show(cx: &Context) -> Result<Page> {
    let path = forms::subject_path(cx, "job")?;
    let job: JobView = cx.get(&format!("{path}?brief=true")).await?;
    let (name, (tone, state)) = (job.spec.name.as_str(), status::job(job.diagnosed()));
    let mut page = Page { status: Some((tone, state.to_owned())), buttons: buttons(cx, &job), ..Page::new(name) };
    page.parents.push(Link::new("Jobs", cx.href("/jobs", &[])));
    page.emphasise(&main_actions(&job));
    // The rollout's own section explains a rollback.
    let is_rollback = job.diagnosed().problem == Some(ProblemKind::RolledBack);
    page.add("Problems", if is_rollback { Vec::new() } else { Vec::from_iter(workload_parts::why(cx, tone, name).await) });
    page.add("Rollout", rollout(&job));
    let mut facts = workload_parts::template_facts(active_template(&job));
    if job.spec.schedule.is_some() {
        facts.extend(["Schedule", "Next run"].into_iter().zip(timing(&job)));
    } else {
        let figures = vec![("Healthy instances", healthy(&job)), ("Revision", Text::plain(job.active_revision()))];
        page.add("", vec![Block::Figures(workload_parts::labelled(figures))]);
        let table = workload_parts::instances(cx, &format!("/v1/containers?of={}", segment(name))).await?;
        page.add("Instances", workload_parts::table_or(cx, table, "The job has no instances.", None));
    }
    if job.spec.run.is_none() {
        let all: Vec<RunView> = cx.get(&format!("{path}/runs")).await?;
        page.add("Latest runs", Vec::from_iter((!all.is_empty()).then(|| runs(cx, all))));
        page.add("Usage", charts::history(cx, &[(ObjectKind::Job, name)]).await);
    }
    let stack = job.metadata.as_ref().and_then(|own| own.owner.as_ref()).filter(|owner| owner.kind == ObjectKind::Stack);
    facts.extend(stack.map(|stack| ("Stack", workload_parts::link(cx, "/stack", &stack.name))));
    let edit = job_variables::EDIT.button(cx, &[("name", name)]).filter(|_| job.spec.run.is_none());
    page.add("Variables", variables::table(cx, active_template(&job), None, edit));
    page.add("Details", vec![Block::Facts(workload_parts::labelled(facts))]);
    page.add("Revisions", revisions::blocks(cx, &job, &actions::ROLLBACK));
    Ok(page)
}

/// Returns the labels of the actions that fit a job's state, best first.
fn main_actions(job: &JobView) -> Vec<&'static str> {
    match job.diagnosed().problem {
        _ if job.spec.stopped || job.spec.paused => Vec::new(),
        Some(ProblemKind::Failing) => vec![actions::ROLLBACK.label, "Logs"],
        Some(ProblemKind::RolledBack) => vec![actions::UPGRADE.label],
        _ => vec![actions::PAUSE.label],
    }
}

fn buttons(cx: &Context, job: &JobView) -> Vec<Button> {
    let (spec, name) = (&job.spec, job.spec.name.as_str());
    let is_service = spec.schedule.is_none() && !spec.is_task();
    let offered = [
        (&actions::START, spec.stopped),
        (&actions::RESUME, spec.paused),
        (&actions::RUN, !is_service),
        (&actions::SCALE, is_service && !spec.placement.global),
        (&actions::UPGRADE, true),
        (&job_variables::EDIT, true),
        (&actions::ROLLBACK, spec.history.iter().any(|past| !past.failed && past.revision != job.active_revision())),
        (&actions::PAUSE, !spec.paused && rollout_state(job) == Some(RolloutState::Running)),
        (&autoscaling::SET, is_service && !spec.placement.global),
        (&actions::RESTART, is_service && !spec.stopped),
        (&actions::STOP, !spec.stopped),
    ];
    let offered: Vec<_> = offered.iter().filter(|(_, applies)| *applies && spec.run.is_none()).map(|one| one.0).collect();
    let mut all = workload_parts::buttons(cx, name, &offered);
    all.extend(site_actions::ADD.button(cx, &[("job", name)]).filter(|_| is_service && spec.run.is_none()));
    let place = all.len().min(1);
    all.splice(place..place, workload_parts::logs_button(cx, name));
    // In a crash loop, the button would come and go, and move the others.
    all.extend(job.instances.iter().filter(|one| !one.recovering).find_map(|one| workload_parts::terminal_button(cx, one)));
    all.extend(actions::DELETE.button(cx, &[("name", name)]));
    all
}

fn rollout(job: &JobView) -> Vec<Block> {
    let Some(rollout) = job.rollout.as_ref().filter(|rollout| rollout.to == job.spec.revision) else { return Vec::new() };
    let (from, to) = (rollout.from, rollout.to);
    let (tone, title) = match rollout.state {
        RolloutState::Done => return Vec::new(),
        RolloutState::Running => (Tone::Busy, format!("Upgrading from revision {from} to {to}")),
        RolloutState::RollingBack => (Tone::Bad, format!("Revision {to} failed, and revision {from} is being restored")),
        RolloutState::RolledBack => (Tone::Warning, format!("Revision {to} failed, and revision {from} was restored")),
    };
    vec![
        Block::Notice(Notice { tone, title, code: rollout.message.clone().unwrap_or_default(), ..Notice::default() }),
        Block::Progress(vec![
            (Tone::Good, job.healthy, format!("healthy on revision {}", job.active_revision())),
            (Tone::Neutral, job.running.saturating_sub(job.healthy), "to be replaced".to_owned()),
            (Tone::Busy, job.wanted().saturating_sub(job.running), "not ready".to_owned()),
        ]),
    ]
}

fn runs(cx: &Context, mut all: Vec<RunView>) -> Block {
    all.sort_unstable_by_key(|run| run.at);
    let rows = all.iter().rev().map(|run| {
        let tone = match run.state {
            RunState::Completed => Tone::Good,
            RunState::Failed => Tone::Bad,
            RunState::Skipped => Tone::Warning,
            RunState::Queued | RunState::Waiting | RunState::Running => Tone::Busy,
        };
        vec![
            workload_parts::optional_link(cx, "/job", run.name.as_ref()),
            Text::Status(tone, format!("{:?}", run.state).to_lowercase()),
            Text::Plain(workload_parts::ago(cx, run.at)),
            Text::optional(run.duration),
            Text::optional(run.exit_code),
            Text::optional(run.message.as_deref().map(workload_parts::shorten)),
        ]
    });
    Block::Table(cx.paged_by("runs", Table::new(&["Run", "State", "Time", "Duration", "Exit code", "Message"], rows.collect())))
}
