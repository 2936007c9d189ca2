//! The actions that create a database and a load balancer.

use super::{
    parts::{add_words, given, ready},
    site_actions::{creation_path, image, image_field, port, server_field},
};
use crate::{
    action::{Action, Change, Prompt},
    context::Context,
};
use api::{Error, Name, Result, resource::Backend};
use serde_json::json;
use web::{Field, Input};

pub static ADD_DATABASE: Action = Action {
    id: "database-add",
    label: "Create a database",
    route: "POST /v1/dbs",
    is_dangerous: false,
    prompt: |cx| Box::pin(database_prompt(cx)),
    plan: |cx| ready(add_database(cx)),
};

pub static ADD_BALANCER: Action = Action {
    id: "balancer-add",
    label: "Create a load balancer",
    route: "POST /v1/lbs",
    is_dangerous: false,
    prompt: |cx| ready(Ok(balancer_prompt(cx))),
    plan: |cx| ready(add_balancer(cx)),
};

fn choice(name: &str, label: &str, options: &[(&str, &str)]) -> Field {
    Field::new(name, label, Input::Choice(options.iter().map(|&(value, text)| (value.to_owned(), text.to_owned())).collect()))
}

/// Returns the change that creates the object `name` unless it exists, and then opens its page.
fn creation(cx: &Context, plural: &str, page: &str, command: &[&str]) -> Result<Change> {
    let mut change = Change::new("POST", creation_path(cx, plural)?, command);
    add_words(&mut change.command, &["--name", cx.value("name")]);
    Ok(Change { next: Some(cx.href(page, &[("name", cx.value("name"))])), ..change })
}

async fn database_prompt(cx: &Context) -> Result<Prompt> {
    let server = server_field(cx).await?;
    let fields = vec![
        Field::new("name", "Name", Input::Line).value("db1").required().help("Containers connect to this host name."),
        choice("engine", "Engine", &[("postgresql", "PostgreSQL"), ("mysql", "MariaDB")]),
        server.help("It stores the data. By default, only its containers may connect."),
        Field::new("user", "User", Input::Line).required(),
        Field::new("database", "Database", Input::Line).required(),
        Field::new("replica", "Server for a replica", Input::Line).help("Optional."),
        Field::new("allow", "Allowed clients", Input::Line).help("Optional address ranges, such as 10.0.0.0/16."),
        image_field(),
    ];
    let explanation = "The user gets a generated password, which the next page can show once.".to_owned();
    let (title, back) = ("Create a database".to_owned(), cx.href("/databases", &[]));
    Ok(Prompt { title, explanation, fields, back, ..Prompt::default() })
}

fn add_database(cx: &Context) -> Result<Change> {
    let (engine, server) = (cx.required("engine")?, Name::parse("server", cx.required("server")?.trim())?);
    let (user, database) = (cx.required("user")?.trim(), cx.required("database")?.trim());
    let mut change = creation(cx, "dbs", "/database", &["db", "add", engine, server.as_str(), user, database])?;
    let (replica, allow) = (given(cx, "replica"), words(cx.value("allow")));
    if let Some(replica) = replica {
        add_words(&mut change.command, &["--replica", replica]);
    }
    for &range in &allow {
        add_words(&mut change.command, &["--allow", range]);
    }
    let image = image(cx, &mut change);
    let mut body = json!({
        "engine": engine, "server": server, "replica": replica, "image": image, "allow": allow,
        "databases": [database],
    });
    body["users"][user] = json!({"databases": [database]});
    Ok(Change { body, ..change })
}

/// Splits a list at commas and spaces.
fn words(text: &str) -> Vec<&str> {
    text.split(',').flat_map(str::split_whitespace).collect()
}

fn balancer_prompt(cx: &Context) -> Prompt {
    let fields = vec![
        Field::new("name", "Name", Input::Line).value("lb1").required(),
        choice("engine", "Engine", &[("haproxy", "HAProxy"), ("nginx", "Nginx")]),
        Field::new("backends", "Backends", Input::Line).required().help("One or more, as in job:web:8080, 10.0.4.20:9000."),
        Field::new("port", "Port", Input::Number)
            .help("It is published on the balancer's servers. Default: 80, which is not published if you name just one server."),
        Field::new("servers", "Servers", Input::Line).help("Such as s1, s2. By default every server publishes the port."),
        Field::new("tcp", "Balance TCP connections instead of HTTP requests", Input::Check),
        image_field(),
    ];
    let explanation = "A load balancer spreads the traffic of a port over its healthy backends.".to_owned();
    let (title, back) = ("Create a load balancer".to_owned(), cx.href("/balancers", &[]));
    Prompt { title, explanation, fields, back, ..Prompt::default() }
}

fn add_balancer(cx: &Context) -> Result<Change> {
    let (engine, servers, backends) = (cx.required("engine")?, words(cx.value("servers")), words(cx.required("backends")?));
    if !matches!(engine, "haproxy" | "nginx") {
        return Err(Error::usage("the engine must be haproxy or nginx"));
    }
    let mut command = vec!["lb", "add", engine];
    command.extend_from_slice(&servers);
    let (mut change, port) = (creation(cx, "lbs", "/balancer", &command)?, port(cx, "port")?);
    for &backend in &backends {
        backend.parse::<Backend>()?;
        add_words(&mut change.command, &["--backend", backend]);
    }
    let protocol = if cx.flag("tcp") { "tcp" } else { "http" };
    let mut body = json!({"engine": engine, "servers": servers, "protocol": protocol, "backends": backends});
    if let Some(port) = port {
        add_words(&mut change.command, &["--port", &port.to_string(), "--publish", &format!("{port}:{port}")]);
        body["port"] = json!(port);
        body["publish"] = json!([{"host": port, "container": port}]);
    }
    change.command.extend(cx.flag("tcp").then(|| "--tcp".to_owned()));
    body["image"] = image(cx, &mut change);
    Ok(Change { body, ..change })
}
