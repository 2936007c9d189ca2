//! The overview's problems beyond servers and workloads: the manager's alerts, broken databases and failed operations.

use crate::{
    context::Context,
    screens::{alerts, workload_parts},
};
use api::{
    Result, Span,
    alert::{Alert, Condition},
    incident::Incident,
    object::ObjectKind,
    operation::{OperationState, OperationView},
    resource::{Kind, RecordView, ResourceContainer, Spec},
    view::{InstanceState, overview::WorkloadProblem},
};
use futures_util::future::join3;
use std::collections::BTreeSet;
use web::{Button, Notice, Tone};

/// How long an open page reuses these lists, however often the cluster changes.
const REUSE: Span = Span::seconds(5);
const MAX_DATABASES: usize = 200;
const MAX_PER_KIND: usize = 3;
const OPERATION_AGE: Span = Span::seconds(3_600);

/// Returns the problems, and a neutral notice for whatever could not be read. The page explains those in `shown` and `told`
/// already.
pub async fn all(cx: &Context, shown: &[WorkloadProblem], told: &[Incident]) -> Vec<Notice> {
    let (alerts, databases, operations) = join3(firing(cx, shown, told), databases(cx, told), operations(cx)).await;
    let results = [("alerts", alerts), ("databases", databases), ("operations", operations)].into_iter();
    results.flat_map(|(what, found)| most_serious(&found.unwrap_or_else(|error| vec![unchecked(what, &error.message)]))).collect()
}

async fn firing(cx: &Context, shown: &[WorkloadProblem], told: &[Incident]) -> Result<Vec<Notice>> {
    let all: Vec<Alert> = cx.get_part(api::alert::PATH, REUSE).await?.json()?;
    let is_shown = |alert: &Alert| {
        matches!(alert.condition, Condition::CrashLoop | Condition::RunFailed)
            && alert.consequences.is_empty()
            && shown.iter().any(|problem| problem.name.as_str() == alert.object.name)
    };
    let is_told = |alert: &Alert| {
        // These problems follow from no other one, even if their object has a further problem that does.
        let is_separate = matches!(alert.condition, Condition::CertificateExpiring | Condition::DiskFull | Condition::RunFailed);
        told.iter().filter(|one| one.project_id == alert.project_id).any(|one| {
            (one.condition, &one.object) == (alert.condition, &alert.object)
                || !is_separate && one.objects().any(|object| *object == alert.object)
        })
    };
    let others = all.iter().filter(|alert| alert.resolved.is_none() && !is_shown(alert) && !is_told(alert));
    Ok(others.map(|alert| alerts::notice(cx, alert)).collect())
}

/// Returns the alerts of one kind that the page has room for.
fn most_serious(alerts: &[Notice]) -> Vec<Notice> {
    let mut shown: Vec<Notice> = Vec::new();
    for tone in [Tone::Bad, Tone::Warning, Tone::Busy, Tone::Neutral] {
        let room = MAX_PER_KIND - shown.len();
        shown.extend(alerts.iter().filter(|alert| alert.tone == tone).take(room).cloned());
    }
    let more = alerts.len() - shown.len();
    if let Some(last) = shown.last_mut().filter(|_| more > 0) {
        last.lines.push(format!("Not shown: {more} more of this kind."));
    }
    shown
}

fn unchecked(what: &str, reason: &str) -> Notice {
    workload_parts::notice(Tone::Neutral, &format!("Not checked: {what}"), &[reason.to_owned()])
}

fn linked(tone: Tone, title: &str, detail: Option<String>, href: String) -> Notice {
    let buttons = vec![Button { text: "Details".to_owned(), href, is_dangerous: false }];
    Notice { buttons, ..workload_parts::notice(tone, title, detail.as_slice()) }
}

/// Describes the first container that has a problem or awaits its first check. The primary comes first.
fn database_problem(runs: &[ResourceContainer]) -> Option<(Tone, String, String)> {
    let (at, run) = runs
        .iter()
        .enumerate()
        .find(|(_, run)| run.diagnosed().problem.is_some() || (run.state == InstanceState::Running && !run.serves))?;
    let (tone, part) = if at == 0 { (Tone::Bad, "primary") } else { (Tone::Warning, "replica") };
    if run.diagnosed().problem.is_none() {
        return Some((Tone::Busy, format!("is starting its {part}"), "It has not passed its first check yet.".to_owned()));
    }
    let detail = run.message.clone().unwrap_or_else(|| format!("The state of {} is {}.", run.name, run.diagnosed().state));
    Some((tone, format!("has no working {part}"), detail))
}

async fn databases(cx: &Context, told: &[Incident]) -> Result<Vec<Notice>> {
    let views: Vec<RecordView> = cx.get_part(&format!("/v1/dbs?limit={}", MAX_DATABASES + 1), REUSE).await?.json()?;
    let mut notices = Vec::new();
    for view in &views {
        let should_run = matches!(&view.record.spec, Spec::Db(db) if !db.stopped && db.upgrades.active().is_none());
        let Some((tone, what, detail)) = database_problem(&view.runs).filter(|_| should_run) else { continue };
        let name = view.record.name.as_str();
        if told.iter().any(|one| one.includes(Kind::Db.into(), name) || one.includes(ObjectKind::Container, name)) {
            continue;
        }
        let notice = linked(tone, &format!("Database {name} {what}"), Some(detail), cx.href("/database", &[("name", name)]));
        notices.push(cx.localised(name, notice));
    }
    let reason = format!("This page checks {MAX_DATABASES} databases.");
    notices.extend((views.len() > MAX_DATABASES).then(|| unchecked("further databases", &reason)));
    Ok(notices)
}

/// Lists the recent failures that no later operation on the same object has followed.
async fn operations(cx: &Context) -> Result<Vec<Notice>> {
    let views: Vec<OperationView> = cx.get_part(api::operation::PATH, REUSE).await?.json()?;
    let (mut seen, mut alerts) = (BTreeSet::new(), Vec::new());
    for view in views.into_iter().rev() {
        let is_recent = view.finished.is_some_and(|at| cx.now.since(at) < OPERATION_AGE);
        if seen.insert(view.target.clone()) && is_recent && view.state == OperationState::Failed {
            let project = cx.other_project(&view.target.name).unwrap_or(&cx.project);
            let (title, href) = (
                format!("Operation failed: {}", view.description),
                cx.href("/operation", &[("id", &view.id), ("project", project)]),
            );
            alerts.push(cx.localised(
                &view.target.name,
                linked(Tone::Warning, &title, view.error.as_ref().map(|error| error.message.clone()), href),
            ));
        }
    }
    Ok(alerts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::{Connection, Parameters};
    use axum::{Router, routing::get};
    use serde_json::json;

    #[tokio::test(start_paused = true)]
    async fn slow_and_failing_sources_are_named_and_an_update_waits_longer() {
        let slow = get(|| async {
            tokio::time::sleep(std::time::Duration::from_secs(2)).await;
            "[]"
        });
        let router = Router::new().route("/v1/dbs", slow);
        let router = router.route(api::operation::PATH, get(|| async { "[]" }));
        let connection = Connection { router, token: None, project: None, address: None };
        let session = json!({"whoami": {"cluster": "test", "role": "user", "authority": ""}, "roles": {"shop": "viewer"}});
        let mut cx = Context::new(connection, api::json::from_value(&session).unwrap(), "/", Parameters::new());
        let titles = |alerts: Vec<Notice>| Vec::from_iter(alerts.into_iter().map(|alert| alert.title));
        assert_eq!(titles(all(&cx, &[], &[]).await), ["Not checked: alerts", "Not checked: databases"]);
        cx.refresh(api::json::from_value(session).unwrap());
        assert_eq!(titles(all(&cx, &[], &[]).await), ["Not checked: alerts"]);
    }

    #[test]
    fn warnings_do_not_hide_a_serious_alert() {
        let alerts = [Tone::Warning, Tone::Warning, Tone::Warning, Tone::Bad].map(|tone| Notice { tone, ..Notice::default() });
        let shown = most_serious(&alerts);
        assert_eq!((shown.len(), shown[0].tone), (3, Tone::Bad));
        assert_eq!(shown[2].lines, ["Not shown: 1 more of this kind."]);
    }

    #[test]
    fn a_database_is_not_broken_before_its_first_check() {
        let tone = |(state, problem): (&str, Option<&str>)| {
            let diagnosis = json!({"state": state, "problem": problem});
            let run: ResourceContainer =
                api::json::from_value(json!({"name": "orders", "state": state, "diagnosis": diagnosis})).unwrap();
            database_problem(&[run]).unwrap().0
        };
        let all = [("running", None), ("unhealthy", Some("failing")), ("unknown", Some("blocked"))];
        assert_eq!(all.map(tone), [Tone::Busy, Tone::Bad, Tone::Bad]);
    }
}
