//! Tokens. The manager does not let a session create or revoke one, so both forms ask for a token of the user and send that.

use crate::{
    action::{Action, Change, Prompt},
    context::{Context, search_field, segment},
    screens::parts::{line, note, option, prompt, ready, table_or, time},
};
use api::{Error, Result, Span, cluster::access::Role, path::TOKENS, view::Token};
use serde_json::{Value, json};
use web::{Block, Button, Field, Input, Page, Table, Text, Tone};

pub static ADD: Action = Action {
    id: "token-add",
    label: "Create a token",
    route: "POST /v1/tokens",
    is_dangerous: false,
    prompt: |cx| ready(Ok(ask_add(cx))),
    plan: |cx| ready(add(cx)),
};

pub static REVOKE: Action = Action {
    id: "token-revoke",
    label: "Revoke",
    route: "DELETE /v1/tokens/x",
    is_dangerous: true,
    prompt: |cx| {
        let explanation = "The token stops working at once, and the sessions that were opened with it end.";
        ready(Ok(ask(cx, format!("Revoke token {}", cx.value("id")), explanation, Vec::new())))
    },
    plan: |cx| {
        let id = cx.value("id");
        ready(authorised(cx, Change::new("DELETE", format!("{TOKENS}/{}", segment(id)), &["token", "revoke", id])))
    },
};

/// A session that may only read shows no action.
fn button(cx: &Context, action: &Action, id: &str) -> Vec<Button> {
    Vec::from_iter(action.button(cx, &[("id", id)]).filter(|_| cx.may("POST /v1/jobs/x/restart")))
}

pub async fn list(cx: &Context) -> Result<Page> {
    let tokens: Vec<Token> = cx.get(TOKENS).await?;
    let titles = ["Id", "Rights", "User", "Description", "Last used", "Expires", "Actions"];
    let table = cx.paged(Table::new(&titles, tokens.iter().map(|token| row(cx, token)).collect()));
    let mut page =
        Page { buttons: button(cx, &ADD, ""), filters: vec![search_field(cx)], is_static: true, ..Page::new("Tokens") };
    page.add("", table_or(cx, table, note("No tokens", "A token lets a person or a program use the API.")));
    Ok(page)
}

fn row(cx: &Context, token: &Token) -> Vec<Text> {
    let (api, is_own) = (token.api.as_ref(), cx.whoami.token.as_ref().is_some_and(|own| own.id == token.id));
    let rights = match api {
        Some(api) => format!("{}{}", api.grant.role, api.project.as_ref().map(|name| format!(" in {name}")).unwrap_or_default()),
        None if token.registry.is_some() => "registry".to_owned(),
        None => "joining servers".to_owned(),
    };
    vec![
        Text::code(&token.id),
        Text::Plain(rights),
        Text::optional(api.and_then(|api| api.grant.user.as_ref())),
        if is_own { Text::status(Tone::Good, "this session") } else { Text::optional(api.map(|api| &api.grant.description)) },
        Text::optional(api.and_then(|api| api.last_used).map(|at| cx.age(at) + " ago")),
        if token.expires <= cx.now { Text::status(Tone::Neutral, "expired") } else { time(token.expires) },
        Text::Buttons(if is_own { Vec::new() } else { button(cx, &REVOKE, &token.id) }),
    ]
}

fn ask(cx: &Context, title: String, explanation: &str, mut fields: Vec<Field>) -> Prompt {
    let help = "A browser's session alone may not manage tokens. If you have none, use the command below.";
    fields.push(Field::new("credential", "Your own token", Input::Password).required().help(help));
    Prompt { fields, ..prompt(title, explanation, cx.href("/tokens", &[])) }
}

fn authorised(cx: &Context, change: Change) -> Result<Change> {
    let credential = cx.posted.get("credential").map_or("", |typed| typed.trim());
    if credential.is_empty() && matches!(cx.value("intent"), "preview" | "run") {
        return Err(Error::usage("enter your own token"));
    }
    Ok(Change { credential: Some(credential.to_owned()), ..change })
}

fn ask_add(cx: &Context) -> Prompt {
    let is_admin = cx.whoami.role == Role::Admin;
    let mut roles = vec![
        ("user", "All rights of the user"),
        ("deployer", "At most deployer"),
        ("operator", "At most operator"),
        ("viewer", "At most viewer"),
    ];
    if is_admin {
        roles.extend([("metrics", "Metrics, without a user"), ("admin", "Administrator, without a user")]);
    }
    let mut fields = vec![
        line("description", "Description").help("What the token is for."),
        Field::new("user", "User", if is_admin { Input::Line } else { Input::Hidden })
            .value(cx.whoami.user.as_deref().unwrap_or_default()),
        Field::new(
            "role",
            "Rights",
            Input::Choice(roles.into_iter().map(|(role, text)| (role.to_owned(), text.to_owned())).collect()),
        ),
        line("valid", "Valid for").help("Such as 30d. Default: 90 days, or until your own token expires."),
    ];
    let stack = line("stack", "Only for this stack")
        .help("Instead of those rights, the token may only deploy this stack or application.");
    fields.splice(3..3, cx.may("PUT /v1/stacks/x").then_some(stack));
    ask(cx, "Create a token".to_owned(), "The token is shown once.", fields)
}

fn add(cx: &Context) -> Result<Change> {
    let mut change = Change::new("POST", TOKENS.to_owned(), &["token", "create"]);
    let [user, stack, description, valid] = ["user", "stack", "description", "valid"].map(|key| option(cx, &mut change, key));
    let role = match stack {
        Some(stack) => Role::Deploy(api::Name::parse("stack", stack)?),
        None => option(cx, &mut change, "role").unwrap_or("user").parse()?,
    };
    let grant = json!({"role": role, "user": user, "description": description.unwrap_or_default()});
    let body = json!({"api": grant, "stack": stack.is_some(), "valid": valid.map(str::parse::<Span>).transpose()?});
    authorised(
        cx,
        Change { body, description: Some(format!("create a token with the role {role}")), result: Some(show_token), ..change },
    )
}

fn show_token(response: &Value) -> Vec<Block> {
    let token = response["token"].as_str().unwrap_or_default().to_owned();
    vec![Block::Paragraph("Copy the token now. It is not shown again.".to_owned()), Block::Code(token)]
}
