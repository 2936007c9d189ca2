//! The list of containers, and the page of a container or of a job's instance.

use super::{container_actions as actions, forms, job_actions, usage};
use crate::context::{Context, search_field};
use crate::screens::{charts, status, variables, workload_parts};
use api::{
    Result,
    image::ImageRecord,
    object::ObjectKind,
    view::{ContainerDetail, ContainerView, InstanceState},
};
use web::{Block, Button, Field, Input, Link, Page, Table, Text};

pub async fn list(cx: &Context) -> Result<Page> {
    let by = cx.value("usage");
    let mut page = Page { filters: vec![search_field(cx)], ..Page::new("Containers") };
    page.tabs = vec![
        Link { is_current: by.is_empty(), ..Link::new("State", cx.href("/containers", &[])) },
        Link { is_current: !by.is_empty(), ..Link::new("Usage", cx.href("/containers", &[("usage", "cpu")])) },
    ];
    let table = if by.is_empty() {
        let mut states = vec![(String::new(), "all".to_owned())];
        states.extend(InstanceState::ALL.map(|state| (state.to_string(), state.to_string())));
        page.filters.push(Field::new("state", "State", Input::Choice(states)).value(cx.value("state")));
        workload_parts::instances(cx, "/v1/containers").await?
    } else {
        page.filters.push(Field::new("usage", "", Input::Hidden).value(by));
        usage::table(cx, by).await?
    };
    page.add(
        "",
        workload_parts::table_or(cx, table, "Create a job to run containers from an image.", job_actions::ADD.button(cx, &[])),
    );
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let path = forms::subject_path(cx, "container")?;
    let ContainerDetail { view, template, .. } = cx.get(&format!("{path}/detail")).await?;
    let (tone, state) = (status::instance_tone(view.diagnosed()), view.diagnosed().state.to_string());
    let mut page = Page { status: Some((tone, state)), buttons: buttons(cx, &view), ..Page::new(&view.name) };
    page.parents = match &view.job {
        Some(job) => vec![Link::new("Jobs", cx.href("/jobs", &[])), Link::new(job, cx.href("/job", &[("name", job.as_str())]))],
        None => vec![Link::new("Containers", cx.href("/containers", &[]))],
    };
    page.add("Problems", Vec::from_iter(workload_parts::why(cx, tone, &view.name).await));
    let mut facts = vec![
        ("Server", workload_parts::optional_link(cx, "/server", view.server.as_ref())),
        ("Address", Text::optional(view.address)),
        ("Started", Text::optional(view.started.map(|at| workload_parts::ago(cx, at)))),
        (
            "Health",
            Text::optional(
                view.health.filter(|_| view.checked && !view.recovering).map(|health| format!("{health:?}").to_lowercase()),
            ),
        ),
        ("Restarts", Text::plain(view.restarts)),
        ("Exit code", Text::optional(view.exit_code)),
    ];
    facts.extend(view.job.is_some().then(|| ("Revision", Text::plain(view.revision))));
    facts.extend(workload_parts::template_facts(&template));
    page.add("Details", vec![Block::Facts(workload_parts::labelled(facts))]);
    page.add("Variables", variables::table(cx, &template, None, None));
    page.add("Usage", usage::charts(cx, &view).await);
    if view.job.is_none() {
        page.emphasise(&[actions::START.label, actions::UNFREEZE.label]);
        page.add("Usage", charts::history(cx, &[(ObjectKind::Container, &view.name)]).await);
        let all: Vec<ImageRecord> = cx.get(&format!("{path}/snapshots")).await?;
        page.add("Snapshots", Vec::from_iter((!all.is_empty()).then(|| snapshots(cx, &view.name, &all))));
    }
    Ok(page)
}

fn buttons(cx: &Context, view: &ContainerView) -> Vec<Button> {
    let mut all = Vec::from_iter(workload_parts::logs_button(cx, &view.name));
    all.extend(workload_parts::terminal_button(cx, view));
    let mut offered = match view.state {
        // An instance is changed through its job.
        _ if view.job.is_some() => return all,
        InstanceState::Stopped | InstanceState::Exited | InstanceState::Failed => vec![&actions::START],
        InstanceState::Frozen => vec![&actions::UNFREEZE, &actions::STOP],
        _ => vec![&actions::RESTART, &actions::STOP, &actions::FREEZE],
    };
    offered.extend([&actions::LIMITS, &actions::DELETE]);
    all.extend(workload_parts::buttons(cx, &view.name, &offered));
    all
}

fn snapshots(cx: &Context, container: &str, all: &[ImageRecord]) -> Block {
    let rows = all.iter().rev().map(|image| {
        let name = image.snapshot().unwrap_or_default();
        let restore = actions::RESTORE.button(cx, &[("name", container), ("snapshot", name)]);
        vec![
            Text::plain(name),
            Text::plain(image.size),
            Text::Plain(workload_parts::ago(cx, image.created)),
            Text::Buttons(Vec::from_iter(restore)),
        ]
    });
    Block::Table(cx.paged(Table::new(&["Name", "Size", "Taken", "Actions"], rows.collect())))
}
