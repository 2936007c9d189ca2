//! The thresholds of a project's alerts.

use crate::{
    action::{Action, Change, Prompt},
    context::Context,
    screens::parts::{buttons, line, option, optional, prompt},
};
use api::{
    Error, Result, Span,
    alert::{AlertSettings, AlertSettingsChange, SETTINGS},
};
use serde_json::json;
use web::{Block, Field, Page, Table, Text};

pub static SET: Action = Action {
    id: "thresholds-set",
    label: "Change thresholds",
    route: "PATCH /v1/alerts/settings",
    is_dangerous: false,
    prompt: |cx| Box::pin(ask(cx)),
    plan: |cx| Box::pin(set(cx)),
};

/// Returns a field for each threshold. Its name is that of the command's flag.
fn fields(now: &AlertSettings) -> Vec<Field> {
    let all = [
        line("fire-after", "Fire after").current(now.fire_after).help("How long a problem must last."),
        line("resolve-after", "Resolve after").current(now.resolve_after).help("How long a problem must be absent."),
        line("error-percent", "Errors (%)")
            .current(now.error_percent)
            .help("The share of a site's requests that get a 5xx status or are abandoned."),
        line("disk-percent", "Disk used (%)").current(now.disk_percent).help("The used share of a disk or a volume."),
        line("disk-full-within", "Disk full within").current(now.disk_full_within).help("The time left at the present rate."),
        line("certificate-validity", "Certificate validity")
            .current(now.certificate_validity)
            .help("The time left for one that Roost does not renew."),
        line("replica-lag", "Replica lag").current(now.replica_lag).help("How far a replica is behind."),
        line("quota-percent", "Quota used (%)").current(now.quota_percent).help("The used share of a quota."),
    ];
    all.into()
}

pub async fn add_list(cx: &Context, page: &mut Page) -> Result<()> {
    let all = fields(&cx.get(SETTINGS).await?).into_iter().zip(fields(&AlertSettings::default()));
    let rows = all.map(|(now, default)| {
        vec![Text::Plain(now.label), Text::Plain(now.value), Text::Muted(default.value), Text::Muted(now.help)]
    });
    page.buttons = buttons(cx, &[&SET], &[]);
    page.add("", vec![Block::Table(Table::new(&["Name", "Value", "Default", "Meaning"], rows.collect()))]);
    Ok(())
}

async fn ask(cx: &Context) -> Result<Prompt> {
    let (title, back) = (format!("Thresholds of project {}", cx.project), cx.href("/alerts", &[("tab", "thresholds")]));
    Ok(Prompt { fields: fields(&cx.get(SETTINGS).await?), ..prompt(title, "Write times as in 90s, 5m or 14d.", back) })
}

/// Sends only the edited thresholds, because the form shows rounded times.
async fn set(cx: &Context) -> Result<Change> {
    let (now, mut change) = (cx.get(SETTINGS).await?, Change::new("PATCH", SETTINGS.to_owned(), &["alert", "settings"]));
    for field in fields(&now).iter().filter(|field| cx.value(&field.name).trim() != field.value) {
        let key = field.name.as_str();
        cx.required(key)?;
        option(cx, &mut change, key);
        change.body[key.replace('-', "_")] = if key.ends_with("percent") {
            json!(optional::<u8>(cx, key, "90")?)
        } else {
            json!(optional::<Span>(cx, key, "5m")?)
        };
    }
    let edit = api::json::from_value::<AlertSettingsChange>(&change.body);
    // The route has no dry run, so the preview uses the manager's own check.
    edit.map_err(|_| Error::usage("no threshold is changed: edit at least one"))?.apply(&now)?;
    Ok(Change { description: Some(format!("change the thresholds of project {}", cx.project)), ..change })
}
