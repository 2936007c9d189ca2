//! The actions that create an application from a git repository, change its variables and settings, and deploy it again.

use super::{
    autopilot_settings,
    parts::{add_words, given, named, prompt, ready},
    site_actions::{acme, port},
    stack_actions::show_plan,
};
use crate::{
    action::{Action, Change, Prompt},
    context::{Context, segment},
    difference,
    screens::{
        parts::{line, option},
        variables::{self, Edit},
        workload_parts::active_template,
    },
};
use api::{
    Error, Name, Result,
    stack::{
        ApplicationView, StackView,
        git::{GitRemote, GitSettings},
    },
    view::JobView,
};
use serde_json::{Value, json};
use web::{Field, Input};

const URL_HELP: &str = "Such as shop.example.org, which must resolve to a web server. With http:// it gets no certificate.";

pub static CREATE: Action = Action {
    id: "application-add",
    label: "Create an application",
    route: "PUT /v1/stacks/x/git",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask_create(cx)),
    plan: |cx| Box::pin(create(cx)),
};

pub static VARIABLES: Action = Action {
    id: "application-variables",
    label: "Change variables",
    route: "PUT /v1/stacks/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask_variables(cx)),
    plan: |cx| Box::pin(change_variables(cx)),
};

pub static SETTINGS: Action = Action {
    id: "application-settings",
    label: "Change settings",
    route: "PUT /v1/stacks/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask_settings(cx)),
    plan: |cx| Box::pin(change_settings(cx)),
};

pub static REDEPLOY: Action = Action {
    id: "application-redeploy",
    label: "Redeploy",
    route: "PUT /v1/stacks/x",
    is_dangerous: false,
    prompt: |cx| {
        let explanation = "Deploys the running version again: its release command runs, and all instances are replaced.";
        ready(Ok(prompt(cx, "Redeploy", explanation, "/stack")))
    },
    plan: |cx| Box::pin(redeploy(cx)),
};

fn email_field() -> Field {
    line("email", "E-mail address for Let's Encrypt")
        .help("This accepts its terms. Without an address, a new site's certificate is self-signed.")
}

/// Returns the settings of a failed attempt, if the form's URL names its application.
async fn earlier_attempt(cx: &Context) -> Result<Option<GitSettings>> {
    if cx.parameter("name").is_empty() {
        return Ok(None);
    }
    Ok(cx.get::<StackView>(&named(cx, "stacks")?).await?.stack.git.map(|git| git.settings))
}

async fn ask_create(cx: &Context) -> Result<Prompt> {
    let earlier = earlier_attempt(cx).await?;
    let mut form = match earlier {
        Some(_) => prompt(
            cx,
            "Deploy",
            "The host name, the port and the variables of the last attempt stay unless you replace them.",
            "/stack",
        ),
        None => Prompt {
            fields: vec![line("name", "Name").required()],
            ..prompt(
                cx,
                "Create an application",
                "Roost builds the repository's newest commit, deploys it, and then follows the branch.",
                "/applications",
            )
        },
    };
    let GitSettings { branch, remote, .. } = earlier.unwrap_or_default();
    let GitRemote { url, login, .. } = remote.unwrap_or_default();
    form.fields.extend([
        line("follow", "Git repository").value(url).required().help("The HTTP or HTTPS URL for cloning, without a login."),
        line("branch", "Branch").value(branch.unwrap_or_default()).help("Default: main or master."),
        line("login", "Secret with the login")
            .value(login.unwrap_or_default())
            .help("For a private repository: the name of a secret with USER:PASSWORD or an access token."),
        line("url", "Host name").help(URL_HELP),
        email_field(),
        Field::new("port", "Port", Input::Number).help("Where the application answers HTTP. By default Roost works it out."),
        line("options", "Further settings")
            .help("Flags of Autopilot without their hyphens, such as: ha valkey extension=pgvector"),
        variables::paste_field("Variables"),
    ]);
    Ok(form)
}

async fn create(cx: &Context) -> Result<Change> {
    let (name, edit, earlier) =
        (Name::parse("application", cx.required("name")?.trim())?, Edit::read(cx)?, earlier_attempt(cx).await?);
    let url = given(cx, "follow").ok_or_else(|| Error::usage("the URL of the repository is missing"))?.to_owned();
    let path = format!("{}/{name}/git", api::stack::PATH);
    // The command line sets up the first deployment in a checkout of the repository.
    let mut change = Change::new("PUT", path, &["autopilot", ".", "--name", name.as_str()]);
    let acme = given(cx, "email").map(|_| acme(cx, &mut change.command)).transpose()?;
    let (host, options) = (option(cx, &mut change, "url"), Vec::from_iter(cx.value("options").split_whitespace()));
    let first = json!({"url": host, "port": port(cx, "port")?, "acme": acme, "variables": edit.set, "options": options});
    option(cx, &mut change, "port");
    change.command.extend(options.iter().map(|one| format!("--{one}")));
    edit.describe(&mut change);
    change.earlier_command = std::mem::take(&mut change.command);
    add_words(&mut change.command, &["stack", "git", name.as_str(), "--follow", difference::masked("", &url)]);
    let GitSettings { remote, previews, .. } = earlier.unwrap_or_default();
    let remote = GitRemote { url, login: option(cx, &mut change, "login").map(str::to_owned), ..remote.unwrap_or_default() };
    let body =
        json!({"branch": option(cx, &mut change, "branch"), "remote": remote, "previews": previews, "first_deployment": first});
    let mut fields = ask_create(cx).await?.fields;
    fields.retain(|field| field.name != "env");
    let lines = [difference::form(&fields, &cx.posted), edit.difference(&Default::default())].concat();
    Ok(Change { body, difference: Some(lines), next: Some(cx.href("/stack", &[("name", name.as_str())])), ..change })
}

/// Reads the application that the page is about, and its main job.
async fn application(cx: &Context) -> Result<(ApplicationView, JobView)> {
    let view: StackView = cx.get(&named(cx, "stacks")?).await?;
    let own =
        view.application.ok_or_else(|| Error::not_found(format!("stack {} is not a deployed application", view.stack.name)))?;
    let job = cx.get(&format!("/v1/jobs/{}?last_slot=0", segment(&own.job))).await?;
    Ok((own, job))
}

fn autopilot(cx: &Context) -> Result<Change> {
    Ok(Change::new("PUT", named(cx, "stacks")?, &["autopilot", "--name", cx.value("name")]))
}

/// Lets the manager work the stack out with changed settings, and returns the change that applies it.
async fn redesign(cx: &Context, mut change: Change, request: Value) -> Result<Change> {
    // The command is requested while the user types, and does not depend on the design.
    if matches!(cx.value("intent"), "" | "command") {
        return Ok(change);
    }
    let revision = cx.get::<StackView>(&change.path).await?.stack.revision;
    let design: Value = cx.ask(&format!("{}/design", change.path), &request).await?;
    let body = json!({"objects": design["objects"], "origin": design["origin"], "if_revision": revision});
    let missing = design["explanation"].as_str().unwrap_or_default().lines().filter_map(|line| line.strip_prefix("missing"));
    change.notes.extend(missing.map(|what| format!("Still missing: {}", what.trim())));
    Ok(Change {
        body,
        preview: Some(|_, plan| show_plan(plan)),
        next: Some(cx.href("/stack", &[("name", cx.value("name"))])),
        ..change
    })
}

async fn redeploy(cx: &Context) -> Result<Change> {
    let mut change = redesign(cx, autopilot(cx)?, json!({})).await?;
    add_words(&mut change.command, &["--redeploy"]);
    change.notes.push(format!("All instances of {} are replaced.", cx.value("name")));
    let objects = change.body["objects"].as_array().into_iter().flatten();
    let jobs: Vec<Value> = objects.filter(|object| object["kind"] == "job").map(|job| job["name"].clone()).collect();
    if let Some(body) = change.body.as_object_mut() {
        body.insert("recreate".to_owned(), Value::Array(jobs));
    }
    Ok(change)
}

async fn ask_variables(cx: &Context) -> Result<Prompt> {
    let (own, job) = application(cx).await?;
    let explanation = format!("{} Values that look like credentials are stored as secrets.", variables::EXPLANATION);
    Ok(Prompt {
        fields: variables::fields(active_template(&job), &own.variables),
        ..prompt(cx, "Variables of", &explanation, "/stack")
    })
}

async fn change_variables(cx: &Context) -> Result<Change> {
    let (edit, mut change) = (Edit::required(cx)?, autopilot(cx)?);
    edit.describe(&mut change);
    redesign(cx, change, json!({"choices": {"variables": edit.set}, "removed_variables": edit.removed})).await
}

async fn ask_settings(cx: &Context) -> Result<Prompt> {
    let annotations = application(cx).await?.1.metadata.map(|metadata| metadata.annotations).unwrap_or_default();
    let mut fields = autopilot_settings::fields(&annotations);
    // The address belongs below the host names.
    fields.insert(1, email_field());
    Ok(Prompt { fields, ..prompt(cx, "Settings of", "An empty field keeps its setting.", "/stack") })
}

async fn change_settings(cx: &Context) -> Result<Change> {
    let mut change = autopilot(cx)?;
    let choices = autopilot_settings::choices(cx, &mut change)?;
    let acme = given(cx, "email").map(|_| acme(cx, &mut change.command)).transpose()?;
    let keys = autopilot_settings::backup_keys(cx, &mut change)?;
    redesign(cx, change, json!({"choices": choices, "certificate": {"acme": acme}, "keys": keys})).await
}
