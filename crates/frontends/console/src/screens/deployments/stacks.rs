//! The list of stacks, and one stack with its objects and history.

use super::{
    parts::{detail_page, empty, given, link, named, relabel, table_or},
    site_actions,
    stack_actions::{CONFIRM, DELETE, PURGE, UNDO, difference},
    stack_editor::APPLY,
};
use crate::context::{Context, search_field, segment};
use crate::screens::{charts, incidents};
use api::{
    Result,
    incident::IncidentReport,
    object::ObjectKind,
    operation::OperationView,
    resource::Kind,
    stack::{ObjectChange, RevisionState, Stack, StackBuild, StackMember, StackRevision, StackView},
};
use web::{Block, Button, Notice, Page, Table, Text, Tone};

/// The most incidents on the page of a stack.
const INCIDENTS_MAX: usize = 3;

pub async fn list(cx: &Context) -> Result<Page> {
    let all: Vec<StackView> = cx.get("/v1/stacks").await?;
    let row = |view: &StackView| {
        let (tone, state) = status(view);
        vec![
            link(cx, "/stack", view.stack.name.as_str()),
            Text::Status(tone, state),
            Text::plain(view.stack.revision),
            Text::plain(view.objects.len()),
            Text::optional(view.stack.history.last().map(|last| cx.age(last.applied) + " ago")),
        ]
    };
    let table = Table::new(&["Name", "State", "Revision", "Objects", "Changed"], all.iter().map(row).collect());
    let deploy = relabel(APPLY.button(cx, &[]), "Deploy a stack");
    let mut page = Page { buttons: Vec::from_iter(deploy.clone()), filters: vec![search_field(cx)], ..Page::new("Stacks") };
    let notice = empty("No stacks yet", "A stack runs the services of a Compose, Roost or Kubernetes file.", deploy);
    page.add("", table_or(cx, table, notice));
    Ok(page)
}

pub fn status(view: &StackView) -> (Tone, String) {
    let unready = view.objects.iter().filter(|member| !member.ready).count();
    match view.stack.history.last().map(|last| last.state) {
        Some(RevisionState::Unconfirmed) => (Tone::Warning, "unconfirmed".to_owned()),
        _ if view.operation.is_some() => (Tone::Busy, "changing".to_owned()),
        _ if unready > 0 => (Tone::Bad, format!("{unready} of {} not ready", view.objects.len())),
        None => (Tone::Neutral, "not deployed yet".to_owned()),
        Some(RevisionState::Applied) => (Tone::Good, "healthy".to_owned()),
        Some(state) => (tone(state), state.as_str().to_owned()),
    }
}

const fn tone(state: RevisionState) -> Tone {
    match state {
        RevisionState::Applying => Tone::Busy,
        RevisionState::Applied => Tone::Good,
        RevisionState::Unconfirmed | RevisionState::RolledBack => Tone::Warning,
        RevisionState::Failed => Tone::Bad,
    }
}

pub async fn show(cx: &Context, view: &StackView) -> Result<Page> {
    let mut page =
        Page { status: Some(status(view)), buttons: Vec::from_iter(edit_button(cx)), ..detail_page(cx, "Stacks", "/stacks") };
    add_buttons(cx, &mut page, view);
    let mut top = add_incidents(cx, &mut page, view, &incidents::read(cx).await);
    top.extend(notices(cx, view).await?);
    page.add("", top);
    let objects = member_table(cx, &Vec::from_iter(&view.objects));
    page.add("Objects", table_or(cx, objects, empty("No objects", "Deploying a file creates them.", None)));
    page.add("Revisions", vec![revisions(cx, &view.stack)]);
    page.add("Usage", charts::history(cx, &[(ObjectKind::Stack, view.stack.name.as_str())]).await);
    Ok(page)
}

pub fn edit_button(cx: &Context) -> Option<Button> {
    relabel(APPLY.button(cx, &[("name", cx.value("name")), ("edit", "true")]), "Edit")
}

/// Adds the actions that every stack has, and emphasises the one that its state calls for.
pub fn add_buttons(cx: &Context, page: &mut Page, view: &StackView) {
    let (stack, subject) = (&view.stack, [("name", cx.value("name"))]);
    let can_undo = view.operation.is_some() || previous(stack, stack.revision).is_some();
    page.buttons.extend(CONFIRM.button(cx, &subject).filter(|_| stack.confirm_by.is_some()));
    page.buttons.extend(UNDO.button(cx, &subject).filter(|_| can_undo));
    page.buttons.extend(DELETE.button(cx, &subject));
    page.buttons.extend(PURGE.button(cx, &subject));
    if view.operation.is_some() || status(view).0 == Tone::Bad {
        page.emphasise(&[CONFIRM.label, UNDO.label]);
    }
}

/// Returns the notices of a stack's incidents. An outage becomes the page's status. The first button is the rollback if there
/// is one and the cause is in a job or a site, and otherwise leads to the cause.
pub fn add_incidents(cx: &Context, page: &mut Page, view: &StackView, report: &IncidentReport) -> Vec<Block> {
    let own = incidents::of_stack(report, view);
    if let Some((tone, text)) =
        incidents::visitors(report, view).filter(|(tone, _)| *tone == Tone::Bad && view.operation.is_none())
    {
        page.status = Some((tone, text.to_owned()));
    }
    let can_undo = previous(&view.stack, view.stack.revision).is_some();
    match own.first().filter(|_| view.operation.is_none()) {
        Some(first) if can_undo && matches!(first.object.kind, ObjectKind::Job | ObjectKind::Site) => {
            page.emphasise(&[UNDO.label])
        }
        Some(first) => drop(page.buttons.splice(..0, incidents::buttons(cx, first).into_iter().take(1))),
        None => {}
    }
    own.iter().take(INCIDENTS_MAX).map(|incident| Block::Notice(incidents::notice(cx, incident))).collect()
}

/// Describes the latest change, and the difference between the revisions in the parameters `from` and `to`.
pub async fn notices(cx: &Context, view: &StackView) -> Result<Vec<Block>> {
    let mut blocks = Vec::from_iter(latest_change(cx, view).await.map(Block::Notice));
    if let Some((from, to)) = given(cx, "from").zip(given(cx, "to")) {
        let path = format!("{}/diff?from={}&to={}", named(cx, "stacks")?, segment(from), segment(to));
        let changes: Vec<ObjectChange> = cx.get(&path).await?;
        blocks.extend([Block::Paragraph(format!("Changes from revision {from} to {to}:")), Block::Diff(difference(&changes))]);
    }
    Ok(blocks)
}

pub fn member_table(cx: &Context, members: &[&StackMember]) -> Table {
    Table::new(&["Name", "Kind", "State", "Actions"], members.iter().map(|one| member_row(cx, one)).collect())
}

pub fn revisions(cx: &Context, stack: &Stack) -> Block {
    let rows = stack.history.iter().rev().map(|revision| revision_row(cx, stack, revision)).collect();
    Block::Table(Table::new(&["Revision", "State", "Change", "By", "Age", "Actions"], rows))
}

/// Describes the latest change, if it is in progress or has failed.
async fn latest_change(cx: &Context, view: &StackView) -> Option<Notice> {
    let steps =
        |id: &str| Button { text: "Show the steps".to_owned(), href: cx.href("/operation", &[("id", id)]), is_dangerous: false };
    if let Some(id) = &view.operation {
        let title = match view.stack.confirm_by {
            Some(deadline) => format!("This revision is undone at {deadline} unless it is confirmed"),
            None => "A change is in progress".to_owned(),
        };
        return Some(Notice { tone: Tone::Busy, title, buttons: vec![steps(id)], ..Notice::default() });
    }
    let last = view.stack.history.last()?;
    let (title, cause) = (format!("Revision {}: {}", last.number, last.state.as_str()), last.error.as_ref()?);
    let mut notice = Notice { tone: tone(last.state), title, lines: vec![cause.clone()], ..Notice::default() };
    // Only the operation has the last log lines, and it may have expired.
    let path = format!("/v1/operations?target=stack/{}", segment(view.stack.name.as_str()));
    let operations: Vec<OperationView> = cx.get(&path).await.unwrap_or_default();
    let is_cause = |one: &OperationView| {
        let value = one.result.as_ref().and_then(|result| result.value.as_ref());
        one.error.is_some() && value.is_some_and(|value| value["revision"] == last.number)
    };
    if let Some(operation) = operations.into_iter().filter(is_cause).max_by_key(|one| one.started) {
        notice.buttons.push(steps(&operation.id));
        notice.code = operation.error.map(|error| error.details.join("\n")).unwrap_or_default();
    }
    Some(notice)
}

fn member_row(cx: &Context, member: &StackMember) -> Vec<Text> {
    let (kind, name) = (member.object.kind, member.object.name.as_str());
    let title = match kind {
        ObjectKind::Job | ObjectKind::Container | ObjectKind::Volume | ObjectKind::Site => {
            link(cx, &format!("/{}", kind.as_str()), name)
        }
        ObjectKind::Other(own) if !cx.may(&format!("GET /v1/{}/x", own.plural())) => Text::plain(name),
        ObjectKind::Other(Kind::Secret | Kind::Config) => link(cx, &format!("/{}", kind.as_str()), name),
        ObjectKind::Other(Kind::Db) => link(cx, "/database", name),
        ObjectKind::Other(Kind::Lb) => link(cx, "/balancer", name),
        ObjectKind::Other(Kind::Backup) => link(cx, "/backup", name),
        _ => Text::link(name, cx.href("/object", &[("kind", kind.as_str()), ("name", name)])),
    };
    let state = if member.status.is_empty() { "ready" } else { member.status.as_str() };
    let publish = site_actions::ADD.button(cx, &[("job", name)]).filter(|_| kind == ObjectKind::Job);
    let tone = if member.ready { Tone::Good } else { Tone::Warning };
    vec![title, Text::plain(kind.as_str()), Text::status(tone, state), Text::Buttons(Vec::from_iter(publish))]
}

/// Returns the last successful revision before this one.
fn previous(stack: &Stack, number: u32) -> Option<u32> {
    stack.history.iter().rfind(|one| one.number < number && one.state == RevisionState::Applied).map(|one| one.number)
}

fn revision_row(cx: &Context, stack: &Stack, revision: &StackRevision) -> Vec<Text> {
    let (number, is_current) = (revision.number.to_string(), revision.number == stack.revision);
    let mut change = vec![match previous(stack, revision.number).filter(|_| cx.may("GET /v1/stacks/x/diff")) {
        Some(from) => Text::link(
            &revision.summary,
            cx.with(&[("from", from.to_string().as_str()), ("to", number.as_str()), ("period", "")]),
        ),
        None => Text::plain(&revision.summary),
    }];
    let commit = revision.build.as_ref().and_then(|build| build.commit.as_deref());
    change.extend(commit.map(|commit| Text::code(StackBuild::abbreviate(commit))));
    change.extend(revision.commit_subject.clone().map(Text::Plain));
    change.extend(revision.restores.map(|earlier| Text::Muted(format!("restores revision {earlier}"))));
    change.extend(revision.error.clone().map(Text::Muted));
    let restore = relabel(UNDO.button(cx, &[("name", stack.name.as_str()), ("revision", number.as_str())]), "Restore");
    vec![
        Text::Plain(if is_current { format!("{number} (current)") } else { number }),
        Text::status(tone(revision.state), revision.state.as_str()),
        Text::Several(change),
        Text::plain(&revision.actor),
        Text::Plain(cx.age(revision.applied)),
        Text::Buttons(Vec::from_iter(restore.filter(|_| !is_current && revision.state == RevisionState::Applied))),
    ]
}
