//! The links, notices and tables about jobs and containers that several screens show.

use crate::action::Action;
use crate::context::{Context, segment};
use crate::screens::status;
use api::{
    Result,
    spec::{Limits, PodTemplate, Probe},
    view::{ContainerView, Explanation, InstanceState, JobView, overview::PAGE_ROWS},
};
use std::collections::BTreeMap;
use web::{Block, Button, Link, Notice, Table, Text, Tone};

/// The most lines in a notice, and characters in a line. They bound the size of a page.
const MAX_LINES: usize = 12;
const MAX_LINE_LENGTH: usize = 400;

pub fn shorten(line: &str) -> String {
    line.char_indices().nth(MAX_LINE_LENGTH).map_or_else(|| line.to_owned(), |(end, _)| format!("{}…", &line[..end]))
}

/// Returns a line of a log for a notice, without its colour sequences.
pub fn log_line(line: &str) -> String {
    shorten(&web::styled(line).into_iter().map(|part| part.1).collect::<String>())
}

pub fn ago(cx: &Context, at: api::Timestamp) -> String {
    format!("{} ago", cx.age(at))
}

pub fn link(cx: &Context, path: &str, name: &str) -> Text {
    Text::link(if path == "/server" { name.to_owned() } else { cx.shown(name) }, cx.href(path, &[("name", name)]))
}

pub fn optional_link(cx: &Context, path: &str, name: Option<&api::Name>) -> Text {
    name.map_or_else(|| Text::optional(name), |name| link(cx, path, name.as_str()))
}

pub fn page_button(cx: &Context, text: &str, path: &str, name: &str) -> Button {
    Button { text: text.to_owned(), href: cx.href(path, &[("name", name)]), is_dangerous: false }
}

pub fn logs_button(cx: &Context, name: &str) -> Option<Button> {
    cx.may("GET /v1/containers/x/logs").then(|| page_button(cx, "Logs", "/logs", name))
}

pub fn terminal_button(cx: &Context, view: &ContainerView) -> Option<Button> {
    let runs = matches!(view.state, InstanceState::Running | InstanceState::Unhealthy | InstanceState::NotReady);
    (runs && cx.may("POST /v1/containers/x/exec")).then(|| page_button(cx, "Terminal", "/terminal", &view.name))
}

pub fn buttons(cx: &Context, name: &str, actions: &[&Action]) -> Vec<Button> {
    actions.iter().filter_map(|action| action.button(cx, &[("name", name)])).collect()
}

pub fn labelled(pairs: Vec<(&str, Text)>) -> Vec<(String, Text)> {
    pairs.into_iter().map(|(label, text)| (label.to_owned(), text)).collect()
}

pub fn notice(tone: Tone, title: &str, lines: &[String]) -> Notice {
    Notice {
        tone,
        title: shorten(title),
        lines: lines.iter().take(MAX_LINES).map(|line| shorten(line)).collect(),
        ..Notice::default()
    }
}

/// Turns an explanation into a notice. Its code block has the log lines, or else the suggested fix.
pub fn explanation(tone: Tone, why: &Explanation) -> Notice {
    let mut log = Vec::from_iter(why.last_lines.iter().map(|line| log_line(line)));
    log.dedup();
    let mut notice = notice(tone, &why.answer, why.own_facts());
    if log.is_empty() {
        notice.code = why.fix.clone().unwrap_or_default();
    } else {
        notice.code = log[log.len().saturating_sub(MAX_LINES)..].join("\n");
        notice.lines.extend(why.fix.clone());
    }
    notice
}

/// Explains the state of a job or container, if its tone shows that something is wrong.
pub async fn why(cx: &Context, tone: Tone, name: &str) -> Option<Block> {
    if !matches!(tone, Tone::Bad | Tone::Warning) {
        return None;
    }
    let why: Explanation = cx.get(&format!("/v1/why/{}", segment(name))).await.ok()?;
    let buttons = Vec::from_iter(logs_button(cx, name).filter(|_| tone == Tone::Bad));
    Some(Block::Notice(Notice { buttons, ..explanation(tone, &why) }))
}

/// Returns the table, or the next step if there is nothing to list.
pub fn table_or(cx: &Context, table: Table, hint: &str, button: Option<Button>) -> Vec<Block> {
    vec![if !table.rows.is_empty() || !table.pages.is_empty() {
        Block::Table(table)
    } else if cx.value("q").is_empty() && cx.value("state").is_empty() {
        Block::Empty(Notice { buttons: Vec::from_iter(button), ..notice(Tone::Neutral, "Nothing here yet", &[hint.to_owned()]) })
    } else {
        Block::Empty(notice(Tone::Neutral, "Nothing matches", &["Change or clear the filter.".to_owned()]))
    }]
}

fn offset(cx: &Context) -> usize {
    cx.value("offset").parse::<u32>().unwrap_or(0) as usize
}

/// Returns the query for a route that pages by offset.
pub fn offset_query(cx: &Context) -> String {
    format!("q={}&offset={}", segment(cx.value("q")), offset(cx))
}

/// Adds the summary and the links to a page from such a route.
pub fn with_pages(cx: &Context, mut table: Table, total: usize) -> Table {
    let (start, end) = (offset(cx), offset(cx) + table.rows.len());
    for (text, to, exists) in [("Previous", start.saturating_sub(PAGE_ROWS), start > 0), ("Next", end, end < total)] {
        table.pages.extend(exists.then(|| Link::new(text, cx.with(&[("offset", &to.to_string())]))));
    }
    if start < end && !table.pages.is_empty() {
        table.summary = format!("{} to {end} of {total}", start + 1);
    }
    table
}

/// Returns one page of a list of containers.
pub async fn instances(cx: &Context, path: &str) -> Result<Table> {
    let (views, Table { summary, pages, .. }) = cx.list::<ContainerView>(path).await?;
    let rows = views.iter().map(|view| {
        vec![
            link(cx, "/container", &view.name),
            status::instance(view.diagnosed()),
            Text::code(api::project::local_name(&view.image)),
            optional_link(cx, "/server", view.server.as_ref()),
            Text::optional(view.address),
            Text::plain(view.restarts),
            Text::optional(view.started.map(|at| ago(cx, at))),
        ]
    });
    Ok(Table {
        summary,
        pages,
        ..Table::new(&["Name", "State", "Image", "Server", "Address", "Restarts", "Started"], rows.collect())
    })
}

fn codes(items: Vec<String>) -> Text {
    if items.is_empty() {
        Text::Muted("none".to_owned())
    } else {
        Text::Several(items.iter().map(|item| Text::Code(shorten(item))).collect())
    }
}

pub fn labels(labels: &BTreeMap<String, String>) -> Text {
    codes(labels.iter().map(|(key, value)| format!("{key}={value}")).collect())
}

/// Returns the template that the job's instances should run, which is an earlier one after a failed upgrade.
pub fn active_template(job: &JobView) -> &PodTemplate {
    job.spec.past(job.active_revision()).map_or(&job.spec.template, |past| &past.template).as_ref()
}

pub fn healthy(job: &JobView) -> Text {
    Text::optional(job.spec.schedule.is_none().then(|| format!("{} of {}", job.diagnosed().healthy, job.wanted())))
}

pub fn image(template: &PodTemplate) -> &str {
    template.containers.first().map_or("", |main| main.image.name.as_str())
}

pub fn template_facts(template: &PodTemplate) -> Vec<(&'static str, Text)> {
    let Limits { memory, cpu, .. } = template.containers.first().map(|main| main.limits.clone()).unwrap_or_default();
    let checks = template.containers.iter().flat_map(|one| one.checks()).filter_map(|check| {
        let probe = match &check.probe {
            Probe::Command(words) => words.join(" "),
            Probe::Tcp(port) => format!("TCP :{port}"),
            Probe::Http { port, path, .. } => format!("HTTP :{port}{path}"),
            Probe::Grpc { port, .. } => format!("gRPC :{port}"),
            Probe::Off => return None,
        };
        Some(format!("{probe}, every {}", check.interval))
    });
    vec![
        ("Image", codes(template.containers.iter().map(|one| one.image.name.clone()).collect())),
        ("Checks", codes(checks.collect())),
        (
            "Ports",
            codes(
                template
                    .publish
                    .iter()
                    .map(|port| format!("{} → {}", port.host_ports().span(), port.container_ports()))
                    .collect(),
            ),
        ),
        ("Volumes", codes(template.volumes().map(str::to_owned).collect())),
        ("Memory limit", Text::optional(memory)),
        ("CPU limit", Text::optional(cpu)),
        ("Labels", labels(&template.labels)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_lines_are_code_and_are_not_repeated() {
        let (facts, last_lines) = (vec!["last failure: web/1".to_owned()], vec!["no host".to_owned(); 2]);
        let notice = explanation(Tone::Bad, &Explanation { answer: String::new(), facts, last_lines, fix: None, problem: None });
        assert_eq!(notice.lines, ["last failure: web/1"]);
        assert_eq!(notice.code, "no host");
    }
}
