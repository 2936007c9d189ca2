//! The list of servers, the page of one, and their actions.

use super::forms::{self, verb};
use crate::action::{Action, Change, Prompt};
use crate::context::{Context, search_field, segment};
use crate::screens::{charts, status, workload_parts};
use api::{
    Cpu, Result,
    cluster::server::Liveness,
    object::ObjectKind,
    view::{
        ServerView,
        overview::{Overview, ServerOverview},
    },
};
use serde_json::{Value, json};
use web::{Block, Field, Input, Link, Meter, Notice, Page, Table, Text, Tile, Tone};

pub static DRAIN: Action =
    verb!("server", "drain", "Drain", "Moves the instances of jobs to other servers. Standalone containers stay.");
pub static UNDRAIN: Action = verb!("server", "undrain", "Undrain", "Lets the server take instances again.");
pub static CORDON: Action =
    verb!("server", "cordon", "Cordon", "The server keeps its instances. Only global jobs get new ones there.");
pub static UNCORDON: Action = verb!("server", "uncordon", "Uncordon", "Lets the server take new instances again.");

pub static ADD: Action = Action {
    id: "server-add",
    label: "Add a server",
    // Every user may create personal tokens, but a join token needs the right to add servers.
    route: "POST /v1/join",
    is_dangerous: false,
    prompt: |cx| {
        forms::ready(Ok(Prompt {
            title: "Add a server".to_owned(),
            explanation: "Creates a join token for 24 hours, and shows the command to run on the new machine.".to_owned(),
            fields: vec![
                Field::new("worker", "Join as a worker", Input::Check).help("Root on a worker cannot administer the cluster."),
            ],
            back: cx.href("/servers", &[]),
            ..Prompt::default()
        }))
    },
    plan: |cx| {
        let mut change = Change::new("POST", "/v1/tokens".to_owned(), &["token", "create"]);
        change.command.extend(cx.flag("worker").then(|| "--worker".to_owned()));
        let description = Some("create a token for 1 server".to_owned());
        forms::ready(Ok(Change { body: json!({"worker": cx.flag("worker")}), description, result: Some(join_command), ..change }))
    },
};

fn join_command(response: &Value) -> Vec<Block> {
    let token = response["token"].as_str().unwrap_or_default();
    let instruction = "Install Roost on the new machine, and run this there as root. The token is shown only once.";
    vec![Block::Paragraph(instruction.to_owned()), Block::Code(format!("roost join {token}"))]
}

/// Depends only on the lost servers, so that a loss is announced once, and not again for each replacement.
pub fn cluster_status(overview: &Overview) -> (Tone, String) {
    match overview.lost_servers {
        0 => (Tone::Good, "No server is lost".to_owned()),
        1 => (Tone::Bad, "1 server is lost".to_owned()),
        lost => (Tone::Bad, format!("{lost} servers are lost")),
    }
}

fn status(server: &ServerView) -> (Tone, String) {
    let (tone, text) = match server.liveness {
        Liveness::Lost => (Tone::Bad, "lost"),
        Liveness::AgentAway => (Tone::Warning, "agent away"),
        Liveness::Unknown => (Tone::Busy, "not reported"),
        Liveness::Alive if server.spec.draining => (Tone::Busy, "draining"),
        Liveness::Alive if !server.problems.is_empty() => (Tone::Warning, "has problems"),
        Liveness::Alive if server.spec.cordoned => (Tone::Neutral, "cordoned"),
        Liveness::Alive => (Tone::Good, "up"),
    };
    (tone, text.to_owned())
}

const fn role(server: &ServerView) -> &'static str {
    match (server.witness, server.spec.manager, server.spec.worker) {
        (true, ..) => "witness",
        (_, true, _) => "manager",
        (.., true) => "worker",
        _ => "server",
    }
}

pub fn problem(cx: &Context, server: &ServerView) -> Option<Block> {
    let name = server.spec.name.as_str();
    let (tone, what, advice, action) = match server.liveness {
        Liveness::Lost => (
            Tone::Bad,
            "is lost",
            "It does not respond. Jobs move elsewhere, but its containers and data do not. Start it again, or add a server.",
            &ADD,
        ),
        Liveness::AgentAway => {
            (Tone::Warning, "has a silent agent", "Its machine answers. It keeps its instances and gets no new ones.", &DRAIN)
        }
        _ if server.problems.is_empty() => return None,
        _ => (Tone::Warning, "reports problems", "Drain it if the repair would disturb its instances.", &DRAIN),
    };
    let mut notice = workload_parts::notice(tone, &format!("{name} {what}"), &server.problems);
    notice.lines.push(advice.to_owned());
    Some(Block::Notice(Notice { buttons: workload_parts::buttons(cx, name, &[action]), ..notice }))
}

fn meters(server: &ServerView) -> [Meter; 2] {
    let (facts, usage) = (&server.spec.facts, &server.usage);
    let meter = |label: &str, amounts: [u64; 3], text: String| {
        let share = |amount: u64| (amount as f64 / amounts[2].max(1) as f64).min(1.0);
        let (used, text) =
            if server.liveness == Liveness::Alive { (share(amounts[0]), text) } else { (0.0, "unknown".to_owned()) };
        Meter { label: label.to_owned(), used, reserved: Some(share(amounts[1])), text }
    };
    let cores = if facts.cpu == Cpu(1000) { "core" } else { "cores" };
    let cpu =
        format!("{:.1} of {} {cores}, {} reserved", f64::from(usage.cpu_milli) / 1000.0, facts.cpu, Cpu(server.reserved_cpu));
    let memory = format!("{} of {}, {} reserved", usage.memory, facts.memory, server.reserved_memory);
    [
        meter("CPU", [usage.cpu_milli, server.reserved_cpu, facts.cpu.0].map(u64::from), cpu),
        meter("Memory", [usage.memory.0, server.reserved_memory.0, facts.memory.0], memory),
    ]
}

pub fn tile(cx: &Context, one: &ServerOverview) -> Tile {
    let (name, count) = (one.server.spec.name.as_str(), one.instances);
    let shown = if one.listed.len() < count { format!(", {} shown", one.listed.len()) } else { String::new() };
    let marks = one.listed.iter().map(|instance| {
        let href = cx.href("/container", &[("name", &instance.name)]);
        let diagnosis = instance.diagnosis.unwrap_or(instance.state.into());
        (status::instance_tone(diagnosis), Link::new(format!("{}: {}", cx.shown(&instance.name), diagnosis.state), href))
    });
    Tile {
        title: Link::new(name, cx.href("/server", &[("name", name)])),
        status: Some(status(&one.server)),
        note: format!("{} · {count} {}{shown}", role(&one.server), if count == 1 { "instance" } else { "instances" }),
        meters: meters(&one.server).into(),
        marks: marks.collect(),
        buttons: Vec::new(),
    }
}

pub fn table(cx: &Context, servers: &[ServerOverview]) -> Table {
    let rows = servers.iter().map(|ServerOverview { server, instances, failing, .. }| {
        let ((tone, state), [cpu, memory]) = (status(server), meters(server).map(Text::Meter));
        let count = if *failing == 0 {
            Text::plain(instances)
        } else {
            Text::Status(Tone::Bad, format!("{failing} of {instances} failing"))
        };
        let name = workload_parts::link(cx, "/server", server.spec.name.as_str());
        vec![name, Text::Status(tone, state), Text::plain(role(server)), Text::code(server.spec.address), count, cpu, memory]
    });
    Table::new(&["Name", "State", "Role", "Address", "Instances", "CPU", "Memory"], rows.collect())
}

pub async fn list(cx: &Context) -> Result<Page> {
    let cx = &cx.widened().await?;
    let overview: Overview = cx.get(&format!("/v1/overview?brief=true&{}", workload_parts::offset_query(cx))).await?;
    let mut page = Page { buttons: Vec::from_iter(ADD.button(cx, &[])), filters: vec![search_field(cx)], ..Page::new("Servers") };
    page.status = cx.value("q").is_empty().then(|| cluster_status(&overview));
    let table = workload_parts::with_pages(cx, table(cx, &overview.servers), overview.server_count);
    page.add("", workload_parts::table_or(cx, table, "Servers run the cluster's containers.", ADD.button(cx, &[])));
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let server: ServerView = cx.get(&forms::subject_path(cx, "server")?).await?;
    let (spec, name) = (&server.spec, server.spec.name.as_str());
    let wide = cx.widened().await?;
    let instances = workload_parts::instances(&wide, &format!("/v1/containers?server={}", segment(name))).await?;
    let mut page =
        Page { parents: vec![Link::new("Servers", cx.href("/servers", &[]))], status: Some(status(&server)), ..Page::new(name) };
    page.buttons = workload_parts::buttons(
        cx,
        name,
        &[if spec.cordoned { &UNCORDON } else { &CORDON }, if spec.draining { &UNDRAIN } else { &DRAIN }],
    );
    page.emphasise(&[if spec.draining || server.problems.is_empty() { UNDRAIN.label } else { DRAIN.label }]);
    page.add("Problems", Vec::from_iter(problem(cx, &server)));
    let [cpu, memory] = meters(&server).map(Text::Meter);
    let facts = vec![
        ("CPU", cpu),
        ("Memory", memory),
        ("Free disk space", Text::plain(server.usage.disk_free)),
        ("Role", Text::plain(role(&server))),
        ("Address", Text::code(spec.address)),
        ("Subnet", Text::code(spec.subnet)),
        ("System", Text::Plain(format!("{}, {}", spec.facts.os, spec.facts.arch))),
        ("Kernel", Text::plain(&spec.facts.kernel)),
        ("Version", Text::plain(&spec.facts.version)),
        ("Joined", Text::Plain(workload_parts::ago(cx, spec.joined))),
        ("Labels", workload_parts::labels(&spec.labels)),
    ];
    page.add("Details", vec![Block::Facts(workload_parts::labelled(facts))]);
    let empty = if wide.covers_all_projects() {
        "No instance is on this server."
    } else {
        "No instance of this project is on this server."
    };
    page.add("Instances", workload_parts::table_or(cx, instances, empty, None));
    page.add("Usage", charts::history(cx, &[(ObjectKind::Server, name)]).await);
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_changes_once_when_a_server_is_lost() {
        let steps = [(0, 6), (0, 4), (1, 4), (1, 5), (1, 6)];
        let mut seen = steps
            .map(|(lost_servers, healthy)| cluster_status(&Overview { lost_servers, healthy, ..Overview::default() }))
            .to_vec();
        seen.dedup();
        assert_eq!(seen.len(), 2);
    }
}
