//! The actions on jobs.

use super::forms::{self, verb};
use super::revisions;
use crate::action::{Action, Change, Prompt};
use crate::context::{Context, segment};
use crate::{
    difference,
    screens::{
        parts,
        variables::{self, Edit},
        workload_parts::active_template,
    },
};
use api::{
    Error, Name, Result,
    spec::{ContainerTemplate, ImageRef, Limits, PodTemplate, PublishedPort, Restart, Schedule, TaskRules},
    view::{LaunchRequest, UpgradeRequest},
};
use serde_json::{Value, json};
use web::{Field, Input};

pub static RESTART: Action = verb!("job", "restart", "Restart", "Replaces the instances in batches, with the same settings.");
pub static STOP: Action =
    verb!("job", "stop", "Stop", "Removes the instances, and suspends the schedule if there is one. The job stays.");
pub static START: Action = verb!("job", "start", "Start", "Starts the job's instances or its schedule again.");
pub static PAUSE: Action = verb!("job", "pause", "Pause", "The rollout starts no further batch until it is resumed.");
pub static RESUME: Action = verb!("job", "resume", "Resume", "Continues the paused rollout.");

pub static ADD: Action = Action {
    id: "job-add",
    label: "Create a job",
    route: "POST /v1/launch",
    is_dangerous: false,
    prompt: |cx| forms::ready(Ok(ask_add(cx))),
    plan: |cx| Box::pin(add(cx)),
};

pub static SCALE: Action = Action {
    id: "job-scale",
    label: "Scale",
    route: "POST /v1/jobs/x/scale",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask_scale(cx)),
    plan: |cx| forms::ready(scale(cx)),
};

pub static UPGRADE: Action = Action {
    id: "job-upgrade",
    label: "Upgrade",
    route: "POST /v1/jobs/x/upgrade",
    is_dangerous: false,
    prompt: |cx| forms::ready(ask_upgrade(cx)),
    plan: |cx| Box::pin(upgrade(cx)),
};

pub static ROLLBACK: Action = Action {
    id: "job-rollback",
    label: "Roll back",
    route: "POST /v1/jobs/x/upgrade",
    is_dangerous: false,
    prompt: |cx| forms::ready(ask_rollback(cx)),
    plan: |cx| Box::pin(rollback(cx)),
};

pub static RUN: Action = Action {
    id: "job-run",
    label: "Run now",
    route: "POST /v1/jobs/x/runs",
    is_dangerous: false,
    prompt: |cx| forms::ready(forms::prompt(cx, "job", "Run", "Starts one run, in addition to any that are scheduled.")),
    plan: |cx| forms::ready(run(cx)),
};

pub static DELETE: Action = Action {
    id: "job-delete",
    label: "Delete",
    route: "DELETE /v1/jobs/x",
    is_dangerous: true,
    prompt: |cx| {
        forms::ready(forms::confirm(cx, "job", "Delete", "Deletes the job, its instances and its revisions. Named volumes stay."))
    },
    plan: |cx| forms::ready(delete(cx)),
};

/// The settings that both a new job and an upgrade take.
struct Settings {
    env: Edit,
    command: Vec<String>,
    limits: Limits,
}

impl Settings {
    fn fields() -> [Field; 4] {
        [
            Field::new("command", "Command", Input::Line).help("Replaces the image's command."),
            variables::paste_field("Variables"),
            Field::new("memory", "Memory limit", Input::Line).help("Such as 512M."),
            Field::new("cpu", "CPU limit", Input::Line).help("In cores, such as 0.5."),
        ]
    }

    fn read(cx: &Context) -> Result<Self> {
        Ok(Self {
            env: Edit::read(cx)?,
            command: shlex::split(cx.value("command"))
                .ok_or_else(|| Error::usage("the command has an unclosed quotation mark"))?,
            limits: Limits {
                memory: parts::optional(cx, "memory", "512M")?,
                cpu: parts::optional(cx, "cpu", "0.5")?,
                ..Limits::default()
            },
        })
    }

    /// Returns what an upgrade with these settings changes in a job's main container.
    fn difference(&self, cx: &Context, main: &ContainerTemplate) -> Vec<String> {
        let all = [
            ("image", main.image.name.clone()),
            ("command", shlex::try_join(main.command.iter().flatten().map(String::as_str)).unwrap_or_default()),
            ("memory", parts::or_empty(main.limits.memory)),
            ("cpu", parts::or_empty(main.limits.cpu)),
        ];
        let given = all.iter().filter(|(key, _)| !cx.value(key).trim().is_empty());
        given
            .flat_map(|(key, before)| difference::setting(key, before, cx.value(key).trim()))
            .chain(self.env.difference(&main.env))
            .collect()
    }

    /// Ends the command line. The values of variables are left out, because they may be secret.
    fn add_flags(&self, cx: &Context, change: &mut Change) {
        parts::add_flags(cx, change, &["memory", "cpu"], None);
        self.env.describe(change);
        if !self.command.is_empty() {
            change.command.push("--".to_owned());
            change.command.extend_from_slice(&self.command);
        }
    }
}

async fn has_image(cx: &Context, image: &str) -> bool {
    cx.get::<Value>(&format!("/v1/images/{}", segment(image))).await.is_ok()
}

fn count(cx: &Context) -> Result<u32> {
    parts::optional(cx, "count", "3")?.ok_or_else(|| Error::usage("the number of instances is missing"))
}

fn ask_add(cx: &Context) -> Prompt {
    let schedule = Field::new("schedule", "Schedule", Input::Line).value(cx.value("schedule"));
    let mut fields = vec![
        Field::new("name", "Name", Input::Line).required(),
        Field::new("image", "Image", Input::Line)
            .value(cx.value("image"))
            .help("Such as nginx:1.27. A missing image is pulled.")
            .required(),
        Field::new("count", "Instances", Input::Number).value("1").required(),
        Field::new("publish", "Published port", Input::Line).help("HOST:PORT, such as 8080:80."),
        schedule.help("A cron expression, such as 0 3 * * *. Leave it empty for a job that runs all the time."),
    ];
    fields.extend(Settings::fields());
    let explanation = "A job runs instances of an image, and replaces those that fail.".to_owned();
    Prompt { title: "Create a job".to_owned(), explanation, fields, back: cx.href("/jobs", &[]), ..Prompt::default() }
}

async fn add(cx: &Context) -> Result<Change> {
    let (name, image) = (Name::parse("job", cx.required("name")?.trim())?, cx.required("image")?.trim());
    // Without a tag, the name could also mean a container to copy.
    let image = if image.contains([':', '/', '@']) { image.to_owned() } else { format!("{image}:latest") };
    let (count, settings) = (count(cx)?, Settings::read(cx)?);
    let mut change = Change::new("POST", LaunchRequest::PATH.to_owned(), &["job", "add", &image, &count.to_string()]);
    parts::add_flags(cx, &mut change, &["name", "publish", "schedule"], None);
    settings.add_flags(cx, &mut change);
    change.next = has_image(cx, &image).await.then(|| cx.href("/job", &[("name", name.as_str())]));
    let schedule = parts::optional(cx, "schedule", "0 3 * * *")?.map(|cron| Schedule { cron, ..Schedule::default() });
    let mut template = PodTemplate::new(ContainerTemplate {
        env: settings.env.set,
        command: Some(settings.command).filter(|command| !command.is_empty()),
        limits: settings.limits,
        restart: if schedule.is_some() { Restart::No } else { Restart::Always },
        ..ContainerTemplate::new(Name::parse("container", "main")?, ImageRef { name: image.clone(), digest: None })
    });
    let port = Some(cx.value("publish").trim()).filter(|text| !text.is_empty());
    template.publish.extend(port.map(str::parse::<PublishedPort>).transpose()?);
    let task = schedule.is_some().then(TaskRules::default);
    change.body = json!({"workload": {"job": {
        "base": image, "name": name, "count": count, "template": template,
        "task": task, "schedule": schedule, "dry_run": forms::is_dry_run(cx),
    }}});
    Ok(change)
}

async fn ask_scale(cx: &Context) -> Result<Prompt> {
    let job = forms::job(cx).await?;
    let mut fields = vec![Field::new("count", "Instances", Input::Number).current(job.spec.count).required()];
    if let Some(most) = job.spec.placement.per_server.filter(|_| cx.may(ADD.route)) {
        let field = Field::new("per-server", "Most instances per server", Input::Number).value(cx.value("per-server"));
        fields.push(field.help(&format!("Leave it empty to keep {most}.")));
    }
    Ok(Prompt { fields, ..forms::prompt(cx, "job", "Scale", "Adds or removes instances. The others keep running.")? })
}

fn scale(cx: &Context) -> Result<Change> {
    let (count, per_server) = (count(cx)?, parts::optional::<u32>(cx, "per-server", "2")?);
    let mut change = forms::post(cx, "job", "scale")?;
    change.command.push(count.to_string());
    parts::add_flags(cx, &mut change, &["per-server"], None);
    Ok(Change { body: json!({"count": count, "per_server": per_server, "dry_run": forms::is_dry_run(cx)}), ..change })
}

fn ask_upgrade(cx: &Context) -> Result<Prompt> {
    let mut fields = vec![Field::new("image", "Image", Input::Line).value(cx.value("image"))];
    fields.extend(Settings::fields());
    let explanation = "Replaces the instances in batches, and rolls back if the new ones fail. An empty field keeps its setting.";
    Ok(Prompt { fields, ..forms::prompt(cx, "job", "Upgrade", explanation)? })
}

async fn upgrade(cx: &Context) -> Result<Change> {
    let (mut change, settings) = (forms::post(cx, "job", "upgrade")?, Settings::read(cx)?);
    parts::add_flags(cx, &mut change, &["image"], None);
    settings.add_flags(cx, &mut change);
    let job = forms::job(cx).await?;
    change.difference = active_template(&job).containers.first().map(|main| settings.difference(cx, main));
    let request = UpgradeRequest {
        image: parts::optional(cx, "image", "nginx:1.27")?,
        env: settings.env.set,
        command: Some(settings.command).filter(|command| !command.is_empty()),
        limits: Some(settings.limits).filter(|limits| *limits != Limits::default()),
        dry_run: forms::is_dry_run(cx),
        ..UpgradeRequest::default()
    };
    if let Some(image) = &request.image
        && cx.may(ADD.route)
        && !has_image(cx, image).await
    {
        let body = json!({"workload": {"upgrade": {"job": cx.value("name"), "request": request}}});
        return Ok(Change { path: LaunchRequest::PATH.to_owned(), body, next: None, ..change });
    }
    Ok(Change { body: json!(request), ..change })
}

fn ask_rollback(cx: &Context) -> Result<Prompt> {
    let field = Field::new("revision", "Revision", Input::Number).value(cx.value("revision"));
    let fields = vec![field.help("Leave it empty for the previous revision.")];
    Ok(Prompt { fields, ..forms::prompt(cx, "job", "Roll back", "Replaces the instances with those of an earlier revision.")? })
}

async fn rollback(cx: &Context) -> Result<Change> {
    let (revision, mut change) = (parts::optional::<u32>(cx, "revision", "2")?, forms::post(cx, "job", "rollback")?);
    change.command.extend(revision.map(|revision| revision.to_string()));
    change.difference = revisions::rollback_difference(&forms::job(cx).await?, revision);
    let body = json!({"rollback": revision.unwrap_or(0), "dry_run": forms::is_dry_run(cx)});
    Ok(Change { path: format!("{}/upgrade", forms::subject_path(cx, "job")?), body, ..change })
}

fn run(cx: &Context) -> Result<Change> {
    let path = format!("{}/runs", forms::subject_path(cx, "job")?);
    Ok(Change { path, body: json!({"dry_run": forms::is_dry_run(cx)}), ..forms::post(cx, "job", "run")? })
}

fn delete(cx: &Context) -> Result<Change> {
    let change = Change::new("DELETE", forms::subject_path(cx, "job")?, &["job", "delete", cx.value("name")]);
    Ok(Change { next: Some(cx.href("/jobs", &[])), ..change })
}
