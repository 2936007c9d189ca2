//! Projects and their quotas. The page of a project is about the selected one.

use crate::{
    action::{Action, Change, Prompt},
    context::{Context, search_field, segment},
    screens::parts::{
        add_flags, buttons, detail_page, facts, joined, line, link_button, optional, or_empty, prompt, ready, time,
    },
};
use api::{
    Bytes, Cpu, Result,
    collections::Order as _,
    project::{DEFAULT, PATH, ProjectRequest, ProjectSettings, ProjectView},
    view::overview::Overview,
};
use serde_json::json;
use web::{Block, Field, Meter, Page, Table, Text, Tone};

const QUOTAS: [&str; 5] = ["CPU", "Memory", "Instances", "Storage", "Ports"];
const EXPLANATION: &str = "A quota limits the sum of what a project requests. An empty field means no limit.";

pub static ADD: Action = Action {
    id: "project-add",
    label: "Create a project",
    route: "PUT /v1/projects/x",
    is_dangerous: false,
    prompt: |cx| {
        let fields = [vec![line("name", "Name").required()], fields(&ProjectSettings::default())].concat();
        ready(Ok(Prompt { fields, ..prompt("Create a project".to_owned(), EXPLANATION, cx.href("/projects", &[])) }))
    },
    plan: |cx| ready(put(cx, ProjectRequest { create: true, ..ProjectRequest::default() })),
};

pub static QUOTA: Action = Action {
    id: "project-set",
    label: "Change quotas",
    route: "PUT /v1/projects/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask_quota(cx)),
    plan: |cx| Box::pin(set_quota(cx)),
};

pub static DELETE: Action = Action {
    id: "project-delete",
    label: "Delete",
    route: "DELETE /v1/projects/x",
    is_dangerous: true,
    prompt: |cx| {
        let form = ask(cx, "Delete project", "All its objects are deleted, with the data of its volumes and databases.");
        ready(Ok(Prompt { confirmation: Some(cx.value("name").to_owned()), ..form }))
    },
    plan: |cx| {
        let name = cx.value("name");
        let change = Change::new("DELETE", path(name) + "?force=true", &["project", "delete", name, "--force"]);
        ready(Ok(Change { next: Some("/projects".to_owned()), ..change }))
    },
};

fn path(name: &str) -> String {
    format!("{PATH}/{}", segment(name))
}

/// Returns the use of each of [`QUOTAS`], as a bar if it has a limit.
fn usage(ProjectView { usage, settings: ProjectSettings { quota, .. }, .. }: &ProjectView) -> [Text; 5] {
    let cell = |used: u64, most: Option<u64>, show: fn(u64) -> String| match most {
        Some(most) => Text::Meter(Meter {
            used: used as f64 / most as f64,
            text: format!("{} of {}", show(used), show(most)),
            ..Meter::default()
        }),
        None => Text::Several(vec![Text::Plain(show(used)), Text::Muted("no limit".to_owned())]),
    };
    let (size, count) = (|bytes| Bytes(bytes).to_string(), |number: u64| number.to_string());
    [
        cell(usage.cpu.0.into(), quota.cpu.map(|Cpu(milli)| milli.into()), |milli| (milli as f64 / 1000.0).to_string()),
        cell(usage.memory.0, quota.memory.map(|most| most.0), size),
        cell(usage.instances, quota.instances, count),
        cell(usage.storage.0, quota.storage.map(|most| most.0), size),
        cell(usage.ports, quota.ports, count),
    ]
}

/// Returns one page of projects. With an overview of all projects, those whose workloads have problems come first.
pub fn table(cx: &Context, projects: &[ProjectView], overview: Option<&Overview>) -> Table {
    let problems = |view: &ProjectView| overview.map(|all| all.problems_by_project.get(view.name.as_str()).copied().unwrap_or(0));
    let mut ordered = Vec::from_iter(projects);
    ordered.order_by_key(|view| std::cmp::Reverse(problems(view)));
    let row = |view: &ProjectView| {
        let state = match problems(view) {
            _ if view.deleting => Text::status(Tone::Busy, "deleting"),
            Some(0) => Text::status(Tone::Good, "none failing"),
            Some(count) => Text::Status(Tone::Bad, format!("{count} with problems")),
            None => Text::optional(cx.roles.get(view.name.as_str())),
        };
        [Text::link(&view.name, cx.href("/project", &[("project", view.name.as_str())])), state]
            .into_iter()
            .chain(usage(view))
            .collect()
    };
    let titles = [&["Name", if overview.is_some() { "Workloads" } else { "Your role" }][..], &QUOTAS].concat();
    cx.paged(Table::new(&titles, ordered.into_iter().map(row).collect()))
}

pub async fn list(cx: &Context) -> Result<Page> {
    let (wide, projects) = cx.with_projects().await?;
    let overview: Option<Overview> =
        if wide.covers_all_projects() { Some(wide.get("/v1/overview?brief=true").await?) } else { None };
    let mut page =
        Page { buttons: buttons(cx, &[&ADD], &[]), filters: vec![search_field(cx)], ..Page::new("Projects and quotas") };
    page.add("", vec![Block::Table(table(cx, &projects, overview.as_ref()))]);
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let view: ProjectView = cx.get(&path(&cx.project)).await?;
    let (settings, subject, mut page) =
        (&view.settings, [("name", cx.project.as_str())], detail_page(cx, &cx.project, "Projects", "/projects"));
    page.status = view.deleting.then(|| (Tone::Busy, "deleting".to_owned()));
    page.buttons.extend(QUOTA.button(cx, &subject).filter(|_| !view.deleting));
    page.buttons.push(link_button("Open its overview", cx.href("/", &[])));
    page.buttons.extend(DELETE.button(cx, &subject).filter(|_| cx.project != DEFAULT));
    page.add("Quotas", vec![facts(QUOTAS.into_iter().zip(usage(&view)).collect())]);
    let ranges = settings.allowed.port_ranges.iter().map(|[first, last]| format!("{first}-{last}"));
    let details = vec![
        ("Default CPU limit", Text::optional(settings.default_cpu)),
        ("Default memory limit", Text::optional(settings.default_memory)),
        ("Port ranges", joined(&Vec::from_iter(ranges))),
        ("Host names", joined(&Vec::from_iter(settings.allowed.hosts.values().flatten().cloned()))),
        ("Admitted projects", joined(&Vec::from_iter(view.allow_from.iter().map(ToString::to_string)))),
        ("Root on servers", Text::plain(if settings.allowed.root { "allowed" } else { "only for administrators" })),
        ("Created", time(view.created)),
    ];
    page.add("Settings", vec![facts(details)]);
    Ok(page)
}

fn fields(ProjectSettings { quota, default_cpu, default_memory, .. }: &ProjectSettings) -> Vec<Field> {
    vec![
        line("cpu", "CPU").current(or_empty(quota.cpu)).help("In cores, such as 4."),
        line("memory", "Memory").current(or_empty(quota.memory)).help("Such as 8G."),
        line("instances", "Instances").current(or_empty(quota.instances)),
        line("storage", "Storage").current(or_empty(quota.storage)).help("The sizes of all volumes, such as 100G."),
        line("ports", "Published ports").current(or_empty(quota.ports)),
        line("default-cpu", "Default CPU limit").current(or_empty(*default_cpu)).help("For a container that has none."),
        line("default-memory", "Default memory limit").current(or_empty(*default_memory)).help("For a container that has none."),
    ]
}

fn ask(cx: &Context, verb: &str, explanation: &str) -> Prompt {
    prompt(format!("{verb} {}", cx.value("name")), explanation, cx.href("/project", &[("project", cx.value("name"))]))
}

async fn ask_quota(cx: &Context) -> Result<Prompt> {
    let view: ProjectView = cx.get(&path(cx.required("name")?)).await?;
    let mut fields = fields(&view.settings);
    fields.push(Field::new("generation", "", web::Input::Hidden).value(view.metadata.map_or(0, |own| own.generation)));
    Ok(Prompt { fields, ..ask(cx, "Quotas of", EXPLANATION) })
}

async fn set_quota(cx: &Context) -> Result<Change> {
    let ProjectView { settings, .. } = cx.get(&path(cx.required("name")?)).await?;
    put(cx, ProjectRequest { settings, generation: optional(cx, "generation", "1")?, ..ProjectRequest::default() })
}

/// Changes only the edited settings, because the form shows rounded sizes.
fn put(cx: &Context, mut request: ProjectRequest) -> Result<Change> {
    let (name, settings) = (cx.required("name")?.trim(), &mut request.settings);
    let mut change = Change::new("PUT", path(name), &["project", if request.create { "add" } else { "set" }, name]);
    for field in fields(settings).iter().filter(|field| cx.value(&field.name).trim() != field.value) {
        let key = field.name.as_str();
        match key {
            "cpu" => settings.quota.cpu = optional(cx, key, "4")?,
            "memory" => settings.quota.memory = optional(cx, key, "8G")?,
            "instances" => settings.quota.instances = optional(cx, key, "20")?,
            "storage" => settings.quota.storage = optional(cx, key, "100G")?,
            "ports" => settings.quota.ports = optional(cx, key, "5")?,
            "default-cpu" => settings.default_cpu = optional(cx, key, "0.5")?,
            _ => settings.default_memory = optional(cx, key, "256M")?,
        }
        add_flags(cx, &mut change, &[key], Some("none"));
    }
    Ok(Change { body: json!(request), next: Some(cx.href("/project", &[("project", name)])), ..change })
}
