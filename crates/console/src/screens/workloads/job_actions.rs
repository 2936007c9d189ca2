//! The actions on jobs.

use super::forms::{self, verb};
use crate::action::{Action, Change, Prompt};
use crate::context::{Context, segment};
use api::{
    Error, Name, Result,
    spec::{ContainerTemplate, ImageRef, Limits, PodTemplate, PublishedPort, Restart, Schedule, TaskRules},
    view::{JobView, LaunchRequest, UpgradeRequest},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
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
    plan: |cx| forms::ready(rollback(cx)),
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
    env: BTreeMap<String, String>,
    command: Vec<String>,
    limits: Limits,
}

impl Settings {
    fn fields() -> [Field; 4] {
        [
            Field::new("command", "Command", Input::Line).help("Replaces the image's command."),
            Field::new("env", "Environment", Input::Lines)
                .help("One KEY=VALUE on each line. The command line takes the values from your shell."),
            Field::new("memory", "Memory limit", Input::Line).help("Such as 512M."),
            Field::new("cpu", "CPU limit", Input::Line).help("In cores, such as 0.5."),
        ]
    }

    fn read(cx: &Context) -> Result<Self> {
        Ok(Self {
            env: parse_environment(cx.value("env"))?,
            command: shlex::split(cx.value("command"))
                .ok_or_else(|| Error::usage("the command has an unclosed quotation mark"))?,
            limits: Limits {
                memory: forms::optional(cx, "memory", "512M")?,
                cpu: forms::optional(cx, "cpu", "0.5")?,
                ..Limits::default()
            },
        })
    }

    /// Ends the command line. The values of variables are left out, because they may be secret.
    fn add_flags(&self, cx: &Context, change: &mut Change) {
        forms::add_flags(cx, change, &["memory", "cpu"], None);
        change.command.extend(self.env.keys().flat_map(|key| ["--env".to_owned(), key.clone()]));
        if !self.command.is_empty() {
            change.command.push("--".to_owned());
            change.command.extend_from_slice(&self.command);
        }
    }
}

fn parse_environment(text: &str) -> Result<BTreeMap<String, String>> {
    let pairs = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()).map(|(at, line)| {
        let pair = line.split_once('=').map(|(key, value)| (key.trim().to_owned(), value.to_owned()));
        pair.ok_or_else(|| Error::usage(format!("line {} of the environment has no value: write KEY=VALUE", at + 1)))
    });
    pairs.collect()
}

async fn has_image(cx: &Context, image: &str) -> bool {
    cx.get::<Value>(&format!("/v1/images/{}", segment(image))).await.is_ok()
}

fn count(cx: &Context) -> Result<u32> {
    forms::optional(cx, "count", "3")?.ok_or_else(|| Error::usage("the number of instances is missing"))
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
    Prompt { title: "Create a job".to_owned(), explanation, fields, confirmation: None, back: cx.href("/jobs", &[]) }
}

async fn add(cx: &Context) -> Result<Change> {
    let (name, image) = (Name::parse("job", cx.required("name")?.trim())?, cx.required("image")?.trim());
    // Without a tag, the name could also mean a container to copy.
    let image = if image.contains([':', '/', '@']) { image.to_owned() } else { format!("{image}:latest") };
    let (count, settings) = (count(cx)?, Settings::read(cx)?);
    let mut change = Change::new("POST", LaunchRequest::PATH.to_owned(), &["job", "add", &image, &count.to_string()]);
    forms::add_flags(cx, &mut change, &["name", "publish", "schedule"], None);
    settings.add_flags(cx, &mut change);
    change.next = has_image(cx, &image).await.then(|| cx.href("/job", &[("name", name.as_str())]));
    let schedule = forms::optional(cx, "schedule", "0 3 * * *")?.map(|cron| Schedule { cron, ..Schedule::default() });
    let mut template = PodTemplate::new(ContainerTemplate {
        env: settings.env,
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
    let job: JobView = cx.get(&format!("{}?last_slot=0", forms::subject_path(cx, "job")?)).await?;
    let mut fields = vec![Field::new("count", "Instances", Input::Number).value(job.spec.count).required()];
    if let Some(most) = job.spec.placement.per_server.filter(|_| cx.may(ADD.route)) {
        let field = Field::new("per-server", "Most instances per server", Input::Number).value(cx.value("per-server"));
        fields.push(field.help(&format!("Leave it empty to keep {most}.")));
    }
    Ok(Prompt { fields, ..forms::prompt(cx, "job", "Scale", "Adds or removes instances. The others keep running.")? })
}

fn scale(cx: &Context) -> Result<Change> {
    let (count, per_server) = (count(cx)?, forms::optional::<u32>(cx, "per-server", "2")?);
    let mut change = forms::post(cx, "job", "scale")?;
    change.command.push(count.to_string());
    forms::add_flags(cx, &mut change, &["per-server"], None);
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
    forms::add_flags(cx, &mut change, &["image"], None);
    settings.add_flags(cx, &mut change);
    let request = UpgradeRequest {
        image: forms::optional(cx, "image", "nginx:1.27")?,
        env: settings.env,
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

fn rollback(cx: &Context) -> Result<Change> {
    let (revision, mut change) = (forms::optional::<u32>(cx, "revision", "2")?, forms::post(cx, "job", "rollback")?);
    change.command.extend(revision.map(|revision| revision.to_string()));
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

#[cfg(test)]
mod tests {
    use super::parse_environment;

    #[test]
    fn an_environment_keeps_its_values_and_is_never_quoted() {
        assert_eq!(parse_environment("A=b=c\r\n\r\nB=\r\n").unwrap().into_values().collect::<Vec<_>>(), ["b=c", ""]);
        let error = parse_environment("A=1\nhunter2").unwrap_err().to_string();
        assert!(error.contains("line 2") && !error.contains("hunter2"));
    }
}
