//! The event log, newest first.

use api::Result;
use api::cluster::event::{Event, EventReason};
use api::object::ObjectKind;
use web::{Link, Page, Table, Text, Tone};

use super::{ROWS, links};
use crate::context::{Context, search_field};
use crate::screens::parts::{choice, forwarded, line, note, table_or, utc};

pub async fn list(cx: &Context) -> Result<Page> {
    let mut path = format!("{}?tail={}&{}", api::path::EVENTS, ROWS + 1, forwarded(cx, &["q", "kind", "name"]));
    // New events would shift numbered pages, so a page is named by the sequence number that follows it.
    path.extend(cx.value("page").parse::<u64>().ok().map(|before| format!("&before={before}")));
    let mut events: Vec<Event> = cx.get(&path).await?;
    events.reverse();
    let rows = events.iter().take(ROWS).map(|event| row(cx, event, &events));
    let mut table = Table::new(&["Time", "Reason", "Object", "Message", "By"], rows.collect());
    let mut page = Page { is_static: !cx.value("page").is_empty(), ..Page::new("Events") };
    if page.is_static {
        table.pages.push(Link::new("Newest", cx.with(&[("page", "")])));
    }
    if events.len() > ROWS {
        table.pages.push(Link::new("Older", cx.with(&[("page", events[ROWS - 1].sequence.to_string().as_str())])));
    }
    let kinds = ObjectKind::with_events().map(ObjectKind::as_str).collect();
    page.filters = vec![search_field(cx), choice(cx, "kind", "Kind", kinds), line("name", "Name").value(cx.value("name"))];
    page.add(
        "",
        table_or(cx, table, note("No events found", "Keep this page open to see changes as they happen, or clear the filters.")),
    );
    Ok(page)
}

/// Whether the object of an event has been deleted, so that a link to it would fail. Only the given events are searched for
/// the deletion, and an object that was created again under the same name counts as existing.
fn is_gone(event: &Event, newest_first: &[Event]) -> bool {
    let newest = newest_first.iter().find(|other| other.noun == event.noun && other.name == event.name);
    newest.into_iter().chain([event]).any(|one| matches!(one.reason, EventReason::Deleted | EventReason::Removed))
}

fn row(cx: &Context, event: &Event, newest_first: &[Event]) -> Vec<Text> {
    let reason = serde_json::json!(event.reason).as_str().unwrap_or_default().replace('_', " ");
    let object = if is_gone(event, newest_first) {
        Text::Plain(format!("{} {}", event.noun, event.name))
    } else {
        links::link(cx, event.noun, &event.name)
    };
    // This page always starts with the event, and continues with those before it.
    let own_page = cx.href("/events", &[("page", (event.sequence + 1).to_string().as_str())]);
    vec![
        Text::link(utc(event.at), own_page),
        Text::Status(tone(event.reason), reason),
        object,
        Text::plain(&event.message),
        Text::optional(event.actor.as_ref()),
    ]
}

fn tone(reason: EventReason) -> Tone {
    use EventReason as R;
    match reason {
        R::Lost | R::OutOfMemory | R::Unhealthy | R::AddressConflict | R::FailoverBlocked | R::KeyMissing => Tone::Bad,
        R::Failed | R::RolloutFailed | R::TaskFailed | R::FollowFailed | R::CertificateFailed => Tone::Bad,
        R::MoveFailed | R::CleanupFailed | R::ReplicationFailed | R::SnapshotFailed | R::BackupFailed => Tone::Bad,
        R::AgentAway | R::RolledBack | R::Restarting | R::Unready | R::FailedOver | R::RunSkipped => Tone::Warning,
        R::Alive | R::Healthy | R::Ready | R::RolloutFinished | R::TaskCompleted | R::BackupSucceeded => Tone::Good,
        _ => Tone::Neutral,
    }
}
