//! The overview's problems of managers, databases, certificates, backups and operations.

use super::parts;
use crate::context::{Context, segment};
use api::{
    Error, Result, Span, Timestamp,
    backup::{self, BackupView},
    network::request_chain::Chain,
    operation::{OperationState, OperationView},
    resource::{RecordView, ResourceContainer, Spec, frontend::https::CertificateView},
    view::InstanceState,
};
use base::sync::IgnorePoison as _;
use futures_util::future::{BoxFuture, join_all};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, timeout_at};
use web::{Button, Notice, Tone};

/// How long an open page reuses its alerts, however often the cluster changes.
const REUSE: Span = Span::seconds(5);
/// How long the first rendering waits, so that a silent server does not delay the rest of the page.
const FIRST_TIMEOUT: Duration = Duration::from_millis(500);
/// How long an update waits. The manager needs 1.5 s to find that another is unreachable.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_DATABASES: usize = 200;
const MAX_PER_KIND: usize = 3;
/// The most databases whose replication is checked, because each needs calls to agents.
const MAX_REPLICAS: usize = 8;
const EXPIRY_WARNING: Span = Span::seconds(14 * 86_400);
const OPERATION_AGE: Span = Span::seconds(3_600);

/// Returns the alerts that the user may see, and a neutral notice for whatever could not be checked.
pub async fn all(cx: &Context) -> Vec<Notice> {
    let known = cx.alerts.lock().ignore_poison().clone();
    let is_first = known.is_none();
    if let Some((_, alerts)) = known.filter(|(at, _)| cx.now.since(*at) < REUSE) {
        return alerts;
    }
    let deadline = base::env::timer() + if is_first { FIRST_TIMEOUT } else { UPDATE_TIMEOUT };
    let sources: [BoxFuture<'_, Result<Vec<Notice>>>; 5] = [
        Box::pin(managers(cx, deadline)),
        Box::pin(databases(cx, deadline)),
        Box::pin(certificates(cx, deadline)),
        Box::pin(backups(cx, deadline)),
        Box::pin(operations(cx, deadline)),
    ];
    let (results, mut alerts) = (join_all(sources).await, Vec::new());
    for (what, result) in ["managers", "databases", "certificates", "backups", "operations"].into_iter().zip(results) {
        alerts.extend(most_serious(&result.unwrap_or_else(|error| vec![unchecked(what, &error.message)])));
    }
    // An incomplete first result expires at once.
    let is_provisional = is_first && alerts.iter().any(|alert| alert.tone == Tone::Neutral);
    let at = Timestamp(if is_provisional { 0 } else { base::env::now_millis() });
    *cx.alerts.lock().ignore_poison() = Some((at, alerts.clone()));
    alerts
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

/// Returns `None` if the user may not read the path. The audit log would record the refusal.
async fn read<T: DeserializeOwned>(cx: &Context, path: &str, deadline: Instant) -> Result<Option<T>> {
    if !cx.may(path) {
        return Ok(None);
    }
    timeout_at(deadline, cx.get::<T>(path)).await.map_err(|_| Error::unreachable("There is no answer yet."))?.map(Some)
}

fn unchecked(what: &str, reason: &str) -> Notice {
    parts::notice(Tone::Neutral, &format!("Not checked: {what}"), &[reason.to_owned()])
}

fn alert(tone: Tone, title: &str, detail: Option<String>, href: String) -> Notice {
    let buttons = vec![Button { text: "Details".to_owned(), href, is_dangerous: false }];
    Notice { buttons, ..parts::notice(tone, title, detail.as_slice()) }
}

async fn managers(cx: &Context, deadline: Instant) -> Result<Vec<Notice>> {
    let status: Value = read(cx, api::path::CLUSTER_STATUS, deadline).await?.unwrap_or_default();
    let down = status["members"].as_array().into_iter().flatten().filter_map(|member| {
        let what = match member["state"].as_str()? {
            "unreachable" => "is unreachable",
            "no_quorum" => "has no quorum",
            _ => return None,
        };
        let (name, role) = (member["server"].as_str()?, member["role"].as_str()?);
        let detail = "Changes need a majority of the managers and witnesses.".to_owned();
        Some(alert(Tone::Warning, &format!("The {role} on {name} {what}"), Some(detail), cx.href("/server", &[("name", name)])))
    });
    Ok(down.collect())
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

async fn databases(cx: &Context, deadline: Instant) -> Result<Vec<Notice>> {
    let views: Vec<RecordView> = read(cx, &format!("/v1/dbs?limit={}", MAX_DATABASES + 1), deadline).await?.unwrap_or_default();
    let (mut alerts, mut checks) = (Vec::new(), Vec::new());
    for view in &views {
        if !matches!(&view.record.spec, Spec::Db(db) if !db.stopped && db.upgrades.active().is_none()) {
            continue;
        }
        let name = view.record.name.as_str();
        if let Some((tone, what, detail)) = database_problem(&view.runs) {
            alerts.push(alert(tone, &format!("Database {name} {what}"), Some(detail), cx.href("/database", &[("name", name)])));
        } else if view.runs.len() > 1 && view.runs.iter().all(|run| run.serves) {
            checks.push(replication(cx, name, deadline));
        }
    }
    let is_partial = views.len() > MAX_DATABASES || checks.len() > MAX_REPLICAS;
    checks.truncate(MAX_REPLICAS);
    let broken = join_all(checks).await;
    alerts.extend(broken.into_iter().flatten());
    if is_partial {
        let reason = format!("This page checks {MAX_DATABASES} databases, and the replication of {MAX_REPLICAS}.");
        alerts.push(unchecked("further databases", &reason));
    }
    Ok(alerts)
}

async fn replication(cx: &Context, name: &str, deadline: Instant) -> Option<Notice> {
    let chain = match read::<Chain>(cx, &format!("{}/{}", api::path::CHAINS, segment(name)), deadline).await {
        Ok(chain) => chain?,
        Err(error) => return Some(unchecked(&format!("the replication of {name}"), &error.message)),
    };
    let fault = chain.links.iter().find_map(|link| Some(format!("{}: {}", link.name, link.fault.as_ref()?)))?;
    let href = cx.href("/database", &[("name", name), ("tab", "check")]);
    Some(alert(Tone::Warning, &format!("Database {name} is degraded"), Some(fault), href))
}

fn certificate_problem(view: &CertificateView, now: Timestamp) -> Option<(Tone, &'static str)> {
    match view.expires {
        Some(at) if at <= now => Some((Tone::Bad, "has expired")),
        Some(_) if view.error.is_some() => Some((Tone::Warning, "could not be renewed")),
        None if view.error.is_some() => Some((Tone::Bad, "could not be issued")),
        Some(at) if view.renews.is_none() && at.since(now) < EXPIRY_WARNING => Some((Tone::Warning, "expires soon")),
        _ => None,
    }
}

async fn certificates(cx: &Context, deadline: Instant) -> Result<Vec<Notice>> {
    let views: Vec<CertificateView> = read(cx, "/v1/certificates", deadline).await?.unwrap_or_default();
    let mut alerts = Vec::new();
    // Only the alerts that are shown need a link, and those are the most serious.
    for wanted in [Tone::Bad, Tone::Warning] {
        for view in &views {
            let Some((tone, what)) = certificate_problem(view, cx.now).filter(|(tone, _)| *tone == wanted) else { continue };
            let href = if alerts.len() < MAX_PER_KIND { certificate_page(cx, view, deadline).await } else { String::new() };
            let detail = view.error.clone().or_else(|| view.expires.map(|at| format!("Valid until {at}.")));
            alerts.push(alert(tone, &format!("The certificate of {} on {} {what}", view.host, view.served_by), detail, href));
        }
    }
    Ok(alerts)
}

/// Returns the URL of the balancer, database or site that presents a certificate.
async fn certificate_page(cx: &Context, view: &CertificateView, deadline: Instant) -> String {
    let name = view.served_by.as_str();
    for (collection, page) in [("lbs", "/balancer"), ("dbs", "/database")] {
        let path = format!("/v1/{collection}/{}", segment(name));
        if read::<Value>(cx, &path, deadline).await.is_ok_and(|found| found.is_some()) {
            return cx.href(page, &[("name", name)]);
        }
    }
    cx.href("/sites", &[("q", &view.host)])
}

/// Whether a backup has missed a whole interval.
fn is_overdue(saved: Option<Timestamp>, every: Span, now: Timestamp) -> bool {
    saved.is_some_and(|at| at.after(every).after(every) < now)
}

async fn backups(cx: &Context, deadline: Instant) -> Result<Vec<Notice>> {
    let views: Vec<BackupView> = read(cx, backup::STATUS, deadline).await?.unwrap_or_default();
    let alerts = views.iter().filter_map(|BackupView { name, status, every, next, .. }| {
        let (tone, what, detail) = match status.failure() {
            Some((word, error)) => (Tone::Bad, word.replace('-', " "), error.message.clone()),
            None if next.is_some() && is_overdue(status.saved, *every, cx.now) => {
                let age = parts::ago(cx, status.saved?);
                (Tone::Warning, "overdue".to_owned(), format!("It runs every {every}, and last saved {age}."))
            }
            None => return None,
        };
        Some(alert(tone, &format!("Backup {name}: {what}"), Some(detail), cx.href("/backup", &[("name", name.as_str())])))
    });
    Ok(alerts.collect())
}

/// Lists the recent failures that no later operation on the same object has followed.
async fn operations(cx: &Context, deadline: Instant) -> Result<Vec<Notice>> {
    let views: Vec<OperationView> = read(cx, api::operation::PATH, deadline).await?.unwrap_or_default();
    let (mut seen, mut alerts) = (BTreeSet::new(), Vec::new());
    for view in views.into_iter().rev() {
        let is_recent = view.finished.is_some_and(|at| cx.now.since(at) < OPERATION_AGE);
        if seen.insert(view.target) && is_recent && view.state == OperationState::Failed {
            let (title, href) = (format!("Operation failed: {}", view.description), cx.href("/operation", &[("id", &view.id)]));
            alerts.push(alert(Tone::Warning, &title, view.error.as_ref().map(|error| error.message.clone()), href));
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
            tokio::time::sleep(Duration::from_secs(2)).await;
            "[]"
        });
        let router = Router::new().route("/v1/dbs", slow.clone()).route("/v1/certificates", slow);
        let router = router.route(api::operation::PATH, get(|| async { "[]" }));
        let connection = Connection { router, token: None, project: None, address: None };
        let session = json!({"whoami": {"cluster": "test", "role": "user", "authority": ""}, "roles": {"shop": "viewer"}});
        let cx = Context::new(connection, api::json::from_value(session).unwrap(), "/", Parameters::new());
        let titles = |alerts: Vec<Notice>| Vec::from_iter(alerts.into_iter().map(|alert| alert.title));
        assert_eq!(titles(all(&cx).await), ["Not checked: databases", "Not checked: certificates", "Not checked: backups"]);
        assert_eq!(titles(all(&cx).await), ["Not checked: backups"]);
    }

    #[test]
    fn a_short_lived_certificate_is_a_problem_only_without_a_working_renewal() {
        let problem = |renews: Option<u64>, error: Option<&str>, now| {
            let (host, served_by, expires) = (String::new(), "front".parse().unwrap(), Some(Timestamp(9)));
            let view =
                CertificateView { host, served_by, expires, renews: renews.map(Timestamp), error: error.map(str::to_owned) };
            certificate_problem(&view, Timestamp(now)).map(|(_, what)| what)
        };
        assert_eq!(problem(Some(5), None, 1), None);
        assert_eq!(problem(None, None, 1), Some("expires soon"));
        assert_eq!(problem(Some(5), Some("refused"), 1), Some("could not be renewed"));
        assert_eq!(problem(Some(5), None, 9), Some("has expired"));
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

    #[test]
    fn a_backup_is_overdue_after_two_intervals() {
        assert_eq!([1_500, 2_001].map(|now| is_overdue(Some(Timestamp(0)), Span::seconds(1), Timestamp(now))), [false, true]);
    }
}
