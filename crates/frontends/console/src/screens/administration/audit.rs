//! The audit log and its verification.

use api::cluster::audit::{AuditEntry, AuditResult, AuditVerdict, PATH, VERIFY_PATH};
use api::{Result, Span};
use web::{Block, Field, Input, Page, Table, Text, Tone};

use super::ROWS;
use crate::context::{Context, segment};
use crate::screens::parts::{choice, detail_page, facts, forwarded, joined, line, link_button, note, notice, table_or, time};

/// Both pages read the store, so they get no updates.
pub async fn show(cx: &Context) -> Result<Page> {
    let page = if cx.flag("verify") { verify(cx).await? } else { list(cx).await? };
    Ok(Page { is_static: true, ..page })
}

async fn list(cx: &Context) -> Result<Page> {
    let skipped = super::skipped_rows(cx);
    let mut path = format!("{PATH}?tail={}&refused={}&{}", skipped + ROWS + 1, cx.flag("refused"), forwarded(cx, &["user"]));
    if !cx.value("in").is_empty() {
        path += &format!("&project={}", segment(cx.value("in")));
    }
    if !cx.value("since").is_empty() {
        path += &format!("&since={}", cx.now.0.saturating_sub(cx.value("since").parse::<Span>()?.0));
    }
    let entries: Vec<AuditEntry> = cx.get(&path).await?;
    let rows = entries.iter().rev().skip(skipped).take(ROWS).map(row).collect();
    let mut table = Table::new(&["Time", "Result", "User", "Project", "Request", "Objects", "Entry"], rows);
    table.pages = super::page_links(cx, entries.len() > skipped + ROWS);
    let mut page = Page::new("Audit log");
    page.buttons.extend(cx.may(VERIFY_PATH).then(|| link_button("Verify", cx.href("/audit", &[("verify", "true")]))));
    page.filters = vec![
        line("user", "User").value(cx.value("user")),
        line("in", "In project").value(cx.value("in")),
        choice(cx, "since", "Period", vec!["1h", "1d", "7d", "30d"]),
        Field::new("refused", "Only refused", Input::Check).value(cx.value("refused")),
    ];
    page.add("", table_or(cx, table, note("No entries found", "Clear the filters to see all recorded requests.")));
    Ok(page)
}

fn row(entry: &AuditEntry) -> Vec<Text> {
    let record = &entry.record;
    let tone = match record.result {
        AuditResult::Accepted if record.dry_run => Tone::Neutral,
        AuditResult::Committed | AuditResult::Accepted => Tone::Good,
        AuditResult::Allowed => Tone::Neutral,
        AuditResult::Failed | AuditResult::Interrupted => Tone::Warning,
        AuditResult::Refused => Tone::Bad,
    };
    let mut caller = vec![Text::plain(record.user.as_ref().unwrap_or(&record.actor))];
    caller.extend(record.address.clone().map(Text::Muted));
    let skipped = record.skipped.map(|count| format!(", after {count} unrecorded")).unwrap_or_default();
    vec![
        time(record.at),
        Text::status(tone, record.outcome()),
        Text::Several(caller),
        Text::optional(record.project.as_ref()),
        Text::Code(format!("{} {}", record.method, record.path)),
        joined(&record.details()),
        Text::Muted(format!("{}/{}{skipped}", entry.chain.as_str(), entry.number)),
    ]
}

async fn verify(cx: &Context) -> Result<Page> {
    let verdict: AuditVerdict = cx.get(&format!("{VERIFY_PATH}?{}", forwarded(cx, &["expect"]))).await?;
    let mut page = detail_page(cx, "Verification", "Audit log", "/audit");
    page.filters = vec![
        Field::new("verify", "", Input::Hidden).value("true"),
        line("expect", "A hash noted earlier").value(cx.value("expect")),
    ];
    let result = if verdict.problems.is_empty() {
        notice(Tone::Good, "The audit log is intact", vec![format!("Entries checked: {}.", verdict.entries)])
    } else {
        notice(Tone::Bad, "The audit log is not intact", verdict.problems)
    };
    let mut command = "roost audit verify".to_owned();
    if !cx.value("expect").is_empty() {
        command += &format!(" --expect {}", segment(cx.value("expect")));
    }
    page.add("", vec![result, Block::Code(command)]);
    let advice = "Note these outside the cluster. Enter one here later to detect a log that was rewritten as a whole.";
    let hashes = verdict.newest.iter().map(|entry| (entry.chain.as_str(), Text::code(&entry.hash))).collect();
    page.add("Newest hashes", vec![Block::Paragraph(advice.to_owned()), facts(hashes)]);
    Ok(page)
}
