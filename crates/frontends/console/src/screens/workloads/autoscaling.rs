//! The autoscaling rules with the load of their jobs, and their actions.

use super::forms;
use crate::action::{Action, Change, Prompt};
use crate::context::{Context, search_field};
use crate::screens::{parts, workload_parts};
use api::{
    Error, Kind, Result,
    resource::{
        Autoscaler, RecordView, Spec,
        autoscaler::{AutoscalerView, STATUS_PATH, ScalingState},
    },
};
use serde_json::json;
use web::{Button, Field, Input, Page, Table, Text, Tone};

pub static SET: Action = Action {
    id: "autoscaler-set",
    label: "Autoscale",
    route: "PUT /v1/autoscalers/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask(cx)),
    plan: |cx| Box::pin(set(cx)),
};

pub static DELETE: Action = Action {
    id: "autoscaler-delete",
    label: "Stop autoscaling",
    route: "DELETE /v1/autoscalers/x",
    is_dangerous: false,
    prompt: |cx| forms::ready(forms::prompt(cx, "job", "Stop autoscaling", "Deletes the rule. The job keeps its instances.")),
    plan: |cx| {
        let command = ["autoscale", "delete", cx.value("name")];
        forms::ready(forms::subject_path(cx, "autoscaler").map(|path| Change::new("DELETE", path, &command)))
    },
};

pub async fn list(cx: &Context) -> Result<Page> {
    let views: Vec<AutoscalerView> = cx.get(STATUS_PATH).await?;
    let rows = views.iter().filter_map(|AutoscalerView { rule, status }| {
        let (name, Spec::Autoscaler(rule)) = (rule.record.name.as_str(), &rule.record.spec) else { return None };
        let tone = match status.state {
            ScalingState::Steady => Tone::Good,
            ScalingState::Measuring | ScalingState::ScalingUp | ScalingState::ScalingDown => Tone::Busy,
            ScalingState::AtMaximum | ScalingState::NoRoom | ScalingState::NoSamples => Tone::Warning,
            ScalingState::Asleep | ScalingState::Stopped => Tone::Neutral,
        };
        let load = status
            .load
            .iter()
            .map(|load| Text::Plain(format!("{} {}{}", load.metric.as_str(), load.current, load.metric.unit())));
        let edit = SET.button(cx, &[("name", name)]).map(|button| Button { text: "Edit".to_owned(), ..button });
        Some(vec![
            workload_parts::link(cx, "/job", name),
            Text::Several(vec![Text::status(tone, status.state.as_str()), Text::Muted(status.message.clone())]),
            Text::Plain(format!("{} of {}", status.ready, status.count)),
            Text::Plain(format!("{} to {}", rule.min, rule.max)),
            Text::Several(load.collect()),
            Text::Plain(rule.describe_targets()),
            Text::Buttons(edit.into_iter().chain(DELETE.button(cx, &[("name", name)])).collect()),
        ])
    });
    let table = cx.paged(Table::new(&["Job", "State", "Ready", "Range", "Load", "Target", "Actions"], rows.collect()));
    let mut page =
        Page { buttons: Vec::from_iter(SET.button(cx, &[])), filters: vec![search_field(cx)], ..Page::new("Autoscaling") };
    page.add(
        "",
        workload_parts::table_or(cx, table, "A rule lets a job's number of instances follow its load.", SET.button(cx, &[])),
    );
    Ok(page)
}

/// Returns the job's rule and its generation, or a new rule and 0.
async fn current(cx: &Context) -> Result<(Autoscaler, u64)> {
    if !cx.value("name").is_empty() {
        let path = forms::subject_path(cx, "autoscaler")?;
        match cx.get::<RecordView>(&path).await {
            Ok(view) => {
                if let Spec::Autoscaler(rule) = &view.record.spec {
                    return Ok((Autoscaler::clone(rule), view.record.generation));
                }
            }
            Err(error) if error.kind == Kind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok((Autoscaler::new(1, 5), 0))
}

async fn ask(cx: &Context) -> Result<Prompt> {
    let (rule, generation) = current(cx).await?;
    let number = |key: &str, label: &str, value: Option<u32>| Field {
        is_current: generation > 0,
        ..Field::new(key, label, Input::Number).value(parts::or_empty(value))
    };
    let idle = parts::or_empty(rule.zero_after.map(|span| format!("{}s", span.0 / 1000)));
    let fields = vec![
        Field::new("name", "Job", Input::Line).value(cx.value("name")).required(),
        number("min", "Fewest instances", Some(rule.min)).required(),
        number("max", "Most instances", Some(rule.max)).required(),
        number("cpu", "Target CPU use, in per cent", rule.cpu),
        number("memory", "Target memory use, in per cent", rule.memory),
        number("connections", "Target connections per instance", rule.connections),
        number("requests", "Target requests per second and instance", rule.requests),
        Field::new("zero-after", "Sleep when idle for", Input::Line)
            .current(idle)
            .help("Such as 15m. A connection wakes the job."),
    ];
    let explanation = "Adds and removes instances to keep the load near the targets.".to_owned();
    Ok(Prompt {
        title: "Autoscale a job".to_owned(),
        explanation,
        fields,
        back: cx.href("/autoscaling", &[]),
        ..Prompt::default()
    })
}

async fn set(cx: &Context) -> Result<Change> {
    let (old, generation) = current(cx).await?;
    let rule = Autoscaler {
        min: parts::optional(cx, "min", "1")?.unwrap_or(old.min),
        max: parts::optional(cx, "max", "5")?.ok_or_else(|| Error::usage("the maximum number of instances is missing"))?,
        cpu: parts::optional(cx, "cpu", "70")?,
        memory: parts::optional(cx, "memory", "70")?,
        connections: parts::optional(cx, "connections", "100")?,
        requests: parts::optional(cx, "requests", "100")?,
        zero_after: parts::optional(cx, "zero-after", "15m")?,
        ..old
    };
    let path = format!("{}?generation={generation}", forms::subject_path(cx, "autoscaler")?);
    let (verb, absent) = if generation == 0 { ("add", None) } else { ("set", Some("none")) };
    let mut change = Change::new("PUT", path, &["autoscale", verb, cx.value("name")]);
    parts::add_flags(cx, &mut change, &["min", "max"], None);
    parts::add_flags(cx, &mut change, &["cpu", "memory", "connections", "requests", "zero-after"], absent);
    Ok(Change { body: json!(rule), ..change })
}
