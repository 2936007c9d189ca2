//! Shows the manager's incidents, each with the buttons that fit its cause, and whether visitors reach an application.

use super::{action, administration::links, parts::link_button, workload_parts};
use crate::context::Context;
use api::{
    Name, Span,
    alert::Condition,
    incident::{Incident, IncidentReport, PATH},
    object::ObjectKind,
    project::local_name,
    resource::Kind,
    stack::{StackMember, StackView},
    view::ProblemKind,
};
use web::{Button, Notice, Text, Tone};

/// How long an open page reuses the incidents. The manager finds them every 15 s.
const REUSE: Span = Span::seconds(2);
/// The most effects that a notice lists.
const EFFECTS_MAX: usize = 6;
/// The ids of the actions that repair a cause. Their own modules show incidents, and so cannot be imported.
const PROMOTE: &str = "database-promote";
const PRUNE: &str = "image-prune";

/// Reads the incidents that have effects. If that fails, the report is empty, and pages show each object's own problem.
pub async fn read(cx: &Context) -> IncidentReport {
    let reply = cx.get_part(PATH, REUSE).await;
    let mut report = reply.and_then(|reply| reply.json::<IncidentReport>()).unwrap_or_default();
    report.incidents.retain(Incident::has_effects);
    report
}

/// Returns the buttons for an incident's cause. The first one repairs it, or else leads to what explains it.
pub fn buttons(cx: &Context, incident: &Incident) -> Vec<Button> {
    let (own, object) = (cx.in_project(&incident.project), &incident.object);
    let repair = match &incident.promote {
        Some(database) => action(PROMOTE).and_then(|promote| promote.button(&own, &[("name", database.local())])),
        None if incident.condition == Condition::DiskFull && object.kind == ObjectKind::Server => {
            action(PRUNE).and_then(|prune| prune.button(&own, &[]))
        }
        None => incident.workload.as_ref().and_then(|name| workload_parts::logs_button(&own, name.local())),
    };
    let name = local_name(&object.name);
    let page = links::href(&own, object.kind, name).map(|href| link_button(&format!("Open {} {name}", object.kind), href));
    repair.into_iter().chain(page).collect()
}

/// Tells an incident from its effect to its cause and its repair. Pass the result to [`localised`].
pub fn notice(cx: &Context, incident: &Incident) -> Notice {
    let effects = incident.consequences.iter().filter(|effect| !incident.summary.starts_with(effect.as_str()));
    let mut lines =
        Vec::from_iter(Some(&incident.cause).filter(|cause| !cause.is_empty()).map(|cause| format!("Cause: {cause}")));
    lines.extend(effects.clone().take(EFFECTS_MAX).map(|effect| format!("Also: {effect}")));
    let more = effects.count().saturating_sub(EFFECTS_MAX);
    lines.extend((more > 0).then(|| format!("Not shown: {more} more lines about its effects.")));
    let tone = if incident.is_outage || incident.condition.is_critical() { Tone::Bad } else { Tone::Warning };
    let text = workload_parts::notice(tone, &incident.summary, &lines);
    Notice { code: incident.next_command.clone(), buttons: buttons(cx, incident), ..text }
}

/// Whether an incident about a site says all that is known about this problem of the workload behind it.
pub fn explains(incident: &Incident, workload: &Name, problem: ProblemKind) -> bool {
    incident.object.kind == ObjectKind::Site && incident.workload.as_ref() == Some(workload) && problem == ProblemKind::Failing
}

/// Names the incident's project in its notice, if the page shows all projects.
pub fn localised(cx: &Context, incident: &Incident, notice: Notice) -> Notice {
    cx.localised(&(incident.project_id.prefix() + local_name(&incident.object.name)), notice)
}

fn sites(view: &StackView) -> impl Iterator<Item = &str> {
    view.objects.iter().filter(|member| member.object.kind == ObjectKind::Site).map(|member| member.object.name.as_str())
}

/// Whether a member is a database whose primary fails in an incident. The primary's container has the database's name.
fn is_down(StackMember { object, .. }: &StackMember, incident: &Incident) -> bool {
    let is_cause = incident.is_outage && incident.object.kind == object.kind && incident.object.name == object.name;
    object.kind == ObjectKind::Other(Kind::Db) && (is_cause || incident.includes(ObjectKind::Container, &object.name))
}

/// Returns the incidents that involve one of a stack's objects.
pub fn of_stack<'a>(report: &'a IncidentReport, view: &StackView) -> Vec<&'a Incident> {
    let has_member = |incident: &Incident| {
        view.objects.iter().any(|one| incident.includes(one.object.kind, &one.object.name) || is_down(one, incident))
    };
    report.incidents.iter().filter(|incident| has_member(incident)).collect()
}

/// Says whether visitors reach a stack's sites, or returns `None` if it has none. Without evidence, the answer is never good.
pub fn visitors(report: &IncidentReport, view: &StackView) -> Option<(Tone, &'static str)> {
    sites(view).next()?;
    let outages = Vec::from_iter(of_stack(report, view).into_iter().filter(|incident| incident.is_outage));
    let fails = |host: &str| outages.iter().any(|incident| incident.includes(ObjectKind::Site, host));
    let answers = |host: &str| report.answering_sites.iter().any(|site| site.name == host);
    let has_fault = view.objects.iter().any(|member| member.object.kind == ObjectKind::Site && !member.ready);
    Some(if has_fault || sites(view).any(fails) {
        (Tone::Bad, "fails for visitors")
    } else if outages.iter().any(|incident| view.objects.iter().any(|member| is_down(member, incident))) {
        (Tone::Bad, "its database is down")
    } else if sites(view).any(answers) {
        (Tone::Good, "reachable")
    } else {
        // The job may sleep, or the checks may have no result yet.
        (Tone::Neutral, "no recent answer")
    })
}

/// Returns the result of [`visitors`] for a table or a list of facts.
pub fn visitors_text(report: &IncidentReport, view: &StackView) -> Text {
    visitors(report, view).map_or_else(|| Text::Muted("no site".to_owned()), |(tone, text)| Text::status(tone, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::{Connection, Parameters};
    use serde_json::{Value, json};

    fn lost_database(affected: Value) -> Incident {
        let incident = json!({
            "summary": "site shop.test is down, because database shop-db is on s2", "cause": "", "next_command": "",
            "consequences": ["site shop.test is down", "database shop-db is down"], "project": "default",
            "project_id": api::project::ProjectId::DEFAULT, "condition": "server_lost", "object": {"kind": "server", "name": "s2"},
            "affected": affected, "stacks": ["shop"], "is_outage": true, "promote": "shop-db",
        });
        api::json::from_value(incident).unwrap()
    }

    #[test]
    fn the_first_button_repairs_the_cause() {
        assert!(action(PRUNE).is_some());
        let connection = Connection { router: axum::Router::new(), token: None, project: None, address: None };
        let session = json!({"whoami": {"cluster": "test", "role": "admin", "authority": ""}, "roles": {"default": "admin"}});
        let cx = Context::new(connection, api::json::from_value(session).unwrap(), "/", Parameters::new());
        let shown = notice(&cx, &lost_database(json!([])));
        assert_eq!(shown.buttons[0].href, "/do/database-promote?name=shop-db");
        assert_eq!(shown.lines, ["Also: database shop-db is down"]);
    }

    #[test]
    fn a_site_is_reachable_only_with_evidence_and_without_an_outage() {
        let (site, db) = (json!({"kind": "site", "name": "shop.test"}), json!({"kind": "db", "name": "shop-db"}));
        let objects = [&site, &db].map(|object| json!({"object": object, "ready": true, "status": ""}));
        let view: StackView =
            api::json::from_value(json!({"name": "shop", "revision": 1, "history": [], "objects": objects})).unwrap();
        let mut report = IncidentReport::default();
        assert_eq!(visitors(&report, &view), Some((Tone::Neutral, "no recent answer")));
        report.answering_sites.push(view.objects[0].object.clone());
        assert_eq!(visitors(&report, &view), Some((Tone::Good, "reachable")));
        report.incidents = vec![lost_database(json!([db, {"kind": "container", "name": "shop-db"}]))];
        assert_eq!(visitors(&report, &view), Some((Tone::Bad, "its database is down")));
        report.incidents = vec![lost_database(json!([site, db]))];
        assert_eq!(visitors(&report, &view), Some((Tone::Bad, "fails for visitors")));
    }
}
