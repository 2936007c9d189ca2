//! Database instances, with their replicas and users.

use api::network::request_chain::Chain;
use api::resource::{Db, RecordView, Spec, db::Failover};
use api::{Error, Result};
use serde_json::{Value, json};
use web::{Block, Field, Input, Notice, Page, Step, Table, Text, Tone};

use super::backup_actions;
use crate::action::{Action, Change, Prompt};
use crate::context::{Context, search_field, segment};
use crate::screens::{
    deployments::ADD_DATABASE,
    parts::{buttons, detail_page, facts, joined, line, named_link, note, notice, prompt, ready, server_link, table_or, tabs},
    status,
};

pub static GRANT: Action = Action {
    id: "database-grant",
    label: "Grant access",
    route: "POST /v1/dbs/x/grant",
    is_dangerous: false,
    prompt: |cx| {
        let fields = vec![line("user", "User").required(), line("database", "Database").required()];
        ready(ask(cx, "Grant access to", "A missing user or database is created. A new user gets a generated password.", fields))
    },
    plan: |cx| ready(grant(cx)),
};

pub static PASSWORD: Action = Action {
    id: "database-password",
    label: "Show password",
    route: "POST /v1/dbs/x/passwords",
    is_dangerous: false,
    prompt: |cx| {
        ready(ask(cx, "Show a password of", "A generated password is shown only once. Be ready to save it.", Vec::new()))
    },
    plan: |cx| ready(password(cx)),
};

pub static REPLICA: Action = Action {
    id: "database-replica",
    label: "Set replica",
    route: "PUT /v1/dbs/x",
    is_dangerous: false,
    prompt: |cx| {
        let fields =
            vec![line("server", "Server").help("Another server than the primary's, or \"none\" for no replica.").required()];
        ready(ask(cx, "Set the replica of", "A replica follows the primary, and can be promoted if the primary is lost.", fields))
    },
    plan: |cx| Box::pin(replica(cx)),
};

pub static FAILOVER: Action = Action {
    id: "database-failover",
    label: "Set fail-over",
    route: "PUT /v1/dbs/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask_failover(cx)),
    plan: |cx| Box::pin(failover(cx)),
};

pub static SWITCH: Action = Action {
    id: "database-switch",
    label: "Switch primary",
    route: "POST /v1/dbs/x/switch",
    is_dangerous: false,
    prompt: |cx| {
        let explanation = "The primary and the replica change places. Writes pause for a few seconds, and no commit is lost.";
        ready(ask(cx, "Switch the primary of", explanation, Vec::new()))
    },
    plan: |cx| ready(switch(cx)),
};

pub static PROMOTE: Action = Action {
    id: "database-promote",
    label: "Promote replica",
    route: "POST /v1/dbs/x/promote",
    is_dangerous: true,
    prompt: |cx| {
        let force =
            Field::new("force", "Promote it even if it lacks transactions", Input::Check).help("Those transactions are lost.");
        ready(ask(
            cx,
            "Promote the replica of",
            "The replica becomes the primary. The instance then has no replica.",
            vec![force],
        ))
    },
    plan: |cx| ready(promote(cx)),
};

pub static DELETE: Action = Action {
    id: "database-delete",
    label: "Delete",
    route: "DELETE /v1/dbs/x",
    is_dangerous: true,
    prompt: |cx| {
        let explanation = "Its containers are removed. The data stays in its volume, and a new instance of this name reuses it.";
        ready(ask(cx, "Delete database instance", explanation, Vec::new()))
    },
    plan: |cx| ready(delete(cx)),
};

fn path(name: &str, rest: &str) -> String {
    format!("/v1/dbs/{}{rest}", segment(name))
}

fn spec(view: &RecordView) -> Result<&Db> {
    match &view.record.spec {
        Spec::Db(db) => Ok(db),
        _ => Err(Error::failed(format!("{} is not a database", view.record.name))),
    }
}

fn state(db: &Db, view: &RecordView) -> (Tone, &'static str) {
    match view.runs.first() {
        _ if db.upgrades.active().is_some() => (Tone::Busy, "upgrading"),
        _ if db.stopped => (Tone::Neutral, "stopped"),
        None => (Tone::Busy, "pending"),
        Some(_) => status::service(view),
    }
}

fn failover_state(db: &Db) -> Text {
    let text = db.describe_failover();
    if db.lacks_standby() && !db.stopped { Text::status(Tone::Warning, text) } else { Text::plain(text) }
}

pub async fn list(cx: &Context) -> Result<Page> {
    let (views, paging) = cx.list::<RecordView>("/v1/dbs").await?;
    let mut table = Table {
        summary: paging.summary,
        pages: paging.pages,
        ..Table::new(&["Name", "State", "Engine", "Primary", "Replica", "Fail-over", "Databases"], Vec::new())
    };
    for view in &views {
        let db = spec(view)?;
        let (tone, word) = state(db, view);
        table.rows.push(vec![
            named_link(cx, "/database", view.record.name.as_str()),
            Text::status(tone, word),
            Text::plain(db.engine.as_str()),
            server_link(cx, Some(&db.server)),
            server_link(cx, db.replica.as_ref()),
            failover_state(db),
            joined(&Vec::from_iter(db.databases.clone())),
        ]);
    }
    let mut page =
        Page { filters: vec![search_field(cx)], buttons: buttons(cx, &[&ADD_DATABASE], &[]), ..Page::new("Databases") };
    let purpose = "Roost runs PostgreSQL or MariaDB, with users, a replica and backups.";
    let empty = Notice { buttons: page.buttons.clone(), ..note("No databases yet", purpose) };
    page.add("", table_or(cx, table, empty));
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let name = cx.required("name")?;
    let view: RecordView = cx.get(&path(name, "")).await?;
    let (db, mut page) = (spec(&view)?, detail_page(cx, name, "Databases", "/databases"));
    let (tone, word) = state(db, &view);
    page.status = Some((tone, word.to_owned()));
    page.tabs = tabs(cx, "check", "Connection check");
    page.buttons = buttons(cx, &[&GRANT, &REPLICA, &FAILOVER], &[("name", name)]);
    page.buttons.extend(backup_actions::ADD.button(cx, &[("subject", format!("db/{name}").as_str())]));
    // A synchronous replica takes over by itself, and a switch replaces the promotion.
    let change = if db.failover.is_automatic() && !db.lacks_standby() && !db.stopped { &SWITCH } else { &PROMOTE };
    page.buttons.extend(change.button(cx, &[("name", name)]).filter(|_| db.replica.is_some()));
    if tone == Tone::Bad {
        page.emphasise(&[PROMOTE.label]);
    }
    page.buttons.extend(DELETE.button(cx, &[("name", name)]));
    if cx.value("tab") == "check" {
        // The check runs programs in the containers, which is too costly for every update.
        page.is_static = true;
        let chain: Chain = cx.get(&format!("{}/{}", api::path::CHAINS, segment(name))).await?;
        page.add("", check(chain));
        return Ok(page);
    }
    let address = db.history.address.or_else(|| view.runs.first()?.address);
    let address = address.map(|address| format!("{address}:{}", db.engine.port()));
    let details = vec![
        ("Engine", Text::plain(db.engine.as_str())),
        ("Image", Text::code(&db.image.name)),
        ("Address", Text::optional(address)),
        ("Fail-over", failover_state(db)),
        ("TLS", Text::plain(db.tls.mode.as_str())),
        ("Allowed clients", joined(&db.allowed())),
        ("Databases", joined(&Vec::from_iter(db.databases.clone()))),
    ];
    page.add("Containers", vec![containers(cx, &view)]);
    page.add("Details", vec![facts(details)]);
    page.add("Users", table_or(cx, users(cx, db), note("No users", "Grant access to create one.")));
    Ok(page)
}

fn check(chain: Chain) -> Vec<Block> {
    let steps = chain.links.into_iter().map(|link| Step {
        tone: status::hop_tone(&link),
        title: format!("{:?}: {}", link.part, link.name),
        detail: link.fault.unwrap_or(link.detail),
        href: None,
    });
    let figures = vec![("Connections", Text::optional(chain.connections)), ("Replica's lag", Text::optional(chain.lag))];
    vec![Block::Steps(steps.collect()), facts(figures)]
}

fn containers(cx: &Context, view: &RecordView) -> Block {
    let rows = view.runs.iter().map(|run| {
        vec![
            named_link(cx, "/container", run.name.as_str()),
            Text::plain(if run.name == view.record.name { "primary" } else { "replica" }),
            status::instance(run.diagnosed()),
            server_link(cx, run.server.as_ref()),
            Text::optional(run.message.as_ref()),
        ]
    });
    Block::Table(Table::new(&["Name", "Role", "State", "Server", "Message"], rows.collect()))
}

fn users(cx: &Context, db: &Db) -> Table {
    let rows = db.users.iter().map(|(user, account)| {
        let password = match PASSWORD.button(cx, &[("name", cx.value("name")), ("user", user.as_str())]) {
            Some(button) if account.unseen => Text::Buttons(vec![button]),
            _ => Text::Muted("cannot be shown".to_owned()),
        };
        vec![Text::plain(user), joined(&Vec::from_iter(account.databases.clone())), password]
    });
    cx.paged(Table::new(&["User", "Databases", "Password"], rows.collect()))
}

fn ask(cx: &Context, verb: &str, explanation: &str, fields: Vec<Field>) -> Result<Prompt> {
    let name = cx.required("name")?;
    Ok(Prompt { fields, ..prompt(format!("{verb} {name}"), explanation, cx.href("/database", &[("name", name)])) })
}

fn grant(cx: &Context) -> Result<Change> {
    let (name, user, database) = (cx.required("name")?, cx.required("user")?, cx.required("database")?);
    Ok(Change {
        body: json!({ "user": user, "database": database }),
        ..Change::new("POST", path(name, "/grant"), &["db", "grant", name, user, database])
    })
}

fn password(cx: &Context) -> Result<Change> {
    let (name, user) = (cx.required("name")?, cx.required("user")?);
    let target = path(name, &format!("/passwords?user={}", segment(user)));
    Ok(Change {
        description: Some(format!("Shows the password of {user}, which cannot be shown again.")),
        result: Some(shown_passwords),
        ..Change::new("POST", target, &["db", "show", name, "--password", "--user", user])
    })
}

fn shown_passwords(response: &Value) -> Vec<Block> {
    let all = response.as_object().into_iter().flatten();
    let all = all.map(|(user, password)| (user.as_str(), Text::code(password.as_str().unwrap_or_default())));
    vec![notice(Tone::Warning, "Save this password now. It cannot be shown again.", Vec::new()), facts(all.collect())]
}

async fn replica(cx: &Context) -> Result<Change> {
    let (name, server) = (cx.required("name")?, cx.required("server")?);
    let stored: Value = cx.get(&path(name, "")).await?;
    let mut body = stored["spec"].clone();
    body["replica"] = json!((server != "none").then_some(server));
    let target = path(name, &format!("?generation={}", stored["generation"]));
    Ok(Change { body, ..Change::new("PUT", target, &["db", "replica", name, server]) })
}

async fn ask_failover(cx: &Context) -> Result<Prompt> {
    let view: RecordView = cx.get(&path(cx.required("name")?, "")).await?;
    let modes = [
        (Failover::Manual, "manual: you promote the replica"),
        (Failover::Auto, "auto: the replica takes over by itself"),
        (Failover::Strict, "strict: like auto, but writes wait while there is no replica"),
    ];
    let modes = Vec::from_iter(modes.map(|(mode, label)| (mode.as_str().to_owned(), label.to_owned())));
    let mode = Field::new("mode", "Mode", Input::Choice(modes)).value(spec(&view)?.failover.as_str());
    let explanation = "With automatic fail-over, each commit waits for the replica. Turning it on or off restarts the instance.";
    ask(cx, "Set the fail-over of", explanation, vec![mode])
}

async fn failover(cx: &Context) -> Result<Change> {
    let (name, mode) = (cx.required("name")?, cx.required("mode")?);
    let stored: Value = cx.get(&path(name, "")).await?;
    let mut body = stored["spec"].clone();
    body["failover"] = json!(mode);
    let target = path(name, &format!("?generation={}", stored["generation"]));
    Ok(Change { body, ..Change::new("PUT", target, &["db", "set", name, "--failover", mode]) })
}

fn switch(cx: &Context) -> Result<Change> {
    let name = cx.required("name")?;
    Ok(Change::new("POST", path(name, "/switch"), &["db", "switch", name]))
}

fn promote(cx: &Context) -> Result<Change> {
    let (name, force) = (cx.required("name")?, cx.flag("force"));
    let mut change = Change::new("POST", path(name, &format!("/promote?force={force}")), &["db", "promote", name]);
    change.command.extend(force.then(|| "--force".to_owned()));
    Ok(change)
}

fn delete(cx: &Context) -> Result<Change> {
    let name = cx.required("name")?;
    Ok(Change { next: Some(cx.href("/databases", &[])), ..Change::new("DELETE", path(name, ""), &["db", "delete", name]) })
}
