//! Detects sites that are down or return many errors, and certificates that are not renewed.

use super::{AlertKey, Detection, Inputs, Symptom, workloads::lost_server_of};
use crate::{
    diagnosis,
    resource::proxy::backends::{Resolver, named_workload, record_backends},
};
use api::{
    ClusterState, Name, Span,
    alert::Condition,
    cluster::site_health::{Extent, SiteHealth},
    network::connectivity::Outcome,
    object::{ObjectKind, ObjectRef, site},
    problem::ProblemCode,
    project::{ProjectId, local_name},
    resource::{Backend, Kind, Record, Site, Spec, frontend::https::CertificateView, webserver::Destination},
    spec::Power,
};
use programs::proxy::Member;
use std::{collections::BTreeSet, net::SocketAddrV4};

/// The most addresses of a backend that is probed. A larger one is judged by its health checks and responses.
const MAX_PROBED: usize = 4;
/// The fewest errors in five minutes that fire an alert, so that one failed request to a quiet site does not.
const MIN_ERRORS: u64 = 10;
/// How long a new workload may take for its first start, which includes fetching its image.
const FIRST_START: Span = Span::seconds(600);

/// Returns the addresses that a web server should try to connect to.
pub fn probe_targets(state: &ClusterState, webserver: &Record) -> BTreeSet<SocketAddrV4> {
    let (resolver, backends) = (Resolver::new(state), record_backends(webserver));
    let small = backends.iter().map(|backend| resolver.members(backend)).filter(|members| members.len() <= MAX_PROBED);
    small.flatten().filter(|member| !member.vacant).filter_map(|member| member.address()).collect()
}

/// A web server whose sites are being checked.
struct Front<'a> {
    inputs: &'a Inputs<'a>,
    resolver: &'a Resolver<'a>,
    name: &'a Name,
    /// One of the web server's containers, if none of them is ready.
    broken: Option<&'a Name>,
}

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    let (state, resolver) = (inputs.state, &Resolver::new(inputs.state));
    for record in state.records.of_kind(Kind::Webserver) {
        let owned = state.owners.iter().filter(|(_, (kind, of))| *kind == Kind::Webserver && *of == record.name);
        let is_proxy =
            |name: &&Name| state.containers.get(*name).is_none_or(|one| one.template.network != api::spec::NetworkMode::Host);
        let own: Vec<&Name> = owned.map(|(name, _)| name).filter(is_proxy).collect();
        let serves = own.iter().flat_map(|name| state.placements_named(name)).any(|(_, one)| state.is_ready(one));
        let front = Front { inputs, resolver, name: &record.name, broken: own.first().copied().filter(|_| !serves) };
        for (object, site) in record.site_objects() {
            let key = AlertKey::new(Condition::SiteDown, object.clone());
            let unanswered = unanswered(inputs, &key);
            let since = unanswered.as_ref().and_then(|symptom| symptom.since);
            let down = front.outage(&object.name, site, found).map(|symptom| Symptom { since, ..symptom }).or(unanswered);
            found.unknown.extend((!state.site_health.contains_key(&object.name)).then(|| key.clone()));
            found.symptoms.extend(down.map(|symptom| (key, symptom)));
            if !inputs.observed.responses.contains_key(&object.name) {
                found.unknown.insert(AlertKey::new(Condition::SiteErrors, object.clone()));
            }
            found.symptoms.extend(errors(inputs, object, site));
        }
    }
    found.symptoms.extend(inputs.observed.certificates.iter().filter_map(|view| certificate(inputs, view)));
}

fn backends(site: &Site) -> impl Iterator<Item = Backend> {
    site.destinations().filter_map(|(_, to)| if let Destination::Backend(backend) = to { Some(backend) } else { None })
}

/// Whether a workload is expected not to serve, because it is stopped, asleep or starting for the first time.
fn is_excused(Inputs { state, now, .. }: &Inputs<'_>, name: &Name) -> bool {
    let is_new = |created| now.since(created) < FIRST_START;
    match (state.jobs.get(name), state.containers.get(name)) {
        (Some(job), _) => {
            let placed = state.placements_of(api::plan::Owner::Job(name));
            job.stopped
                || job.count == 0 && !job.placement.global
                || !placed.is_empty() && placed.iter().all(|one| one.power.off)
                || is_new(job.created) && diagnosis::of_job(state, job, *now).state == api::view::JobState::Starting
        }
        (_, Some(one)) => {
            one.power == Power::Off || is_new(one.created) && diagnosis::of_container(state, one, *now).diagnosis.is_starting()
        }
        (None, None) => false,
    }
}

impl Front<'_> {
    fn outage(&self, stored: &str, site: &Site, found: &Detection) -> Option<Symptom> {
        let (project, host) = ProjectId::split(stored);
        let (cause, workload, is_whole) = if let Some(container) = self.broken {
            (!is_excused(self.inputs, container)).then(|| ("its web server does not run".to_owned(), Some(container), true))?
        } else {
            let faults: Vec<_> = site.backends().map(|backend| self.fault(&backend)).collect();
            let is_whole = faults.iter().all(Option::is_some);
            faults.into_iter().flatten().next().map(|(cause, workload)| (cause, workload, is_whole))?
        };
        // A shared web server is not explained to the projects that only have sites on it.
        let own = workload.filter(|name| name.project() == project);
        let crash_loop = own.and_then(|name| {
            let keys = [ObjectKind::Job, ObjectKind::Container]
                .map(|kind| AlertKey::new(Condition::CrashLoop, ObjectRef::new(kind, name)));
            keys.into_iter().find(|key| found.symptoms.contains_key(key))
        });
        let next = own.map_or_else(|| format!("roost site show {host}"), |name| format!("roost why {name}"));
        Some(Symptom {
            workload: own.cloned(),
            root: crash_loop.or_else(|| lost_server_of(self.inputs, workload?, project)),
            ..Symptom::new(format!("site {host} is {}", if is_whole { "down" } else { "partly down" }), cause, next)
        })
    }

    /// Returns why a backend takes no requests, and its workload.
    fn fault(&self, backend: &Backend) -> Option<(String, Option<&Name>)> {
        let (members, workload) = (self.resolver.members(backend), named_workload(self.inputs.state, backend));
        let probed = |member: &Member| self.inputs.observed.probes.get(self.name)?.get(&member.address()?);
        let what = if members.iter().all(|member| member.vacant) {
            "has no healthy instance"
        } else if members.iter().all(|member| matches!(probed(member), Some(Outcome::Silent | Outcome::Refused(_)))) {
            "accepts no connections"
        } else {
            return None;
        };
        workload
            .is_none_or(|name| !is_excused(self.inputs, name))
            .then(|| (format!("its backend {} {what}", backend.place), workload))
    }
}

/// Returns the outage of a site whose pages or visitors are not answered. A new leader does not know that a failing page used to
/// work, so errors keep an alert firing.
fn unanswered(inputs: &Inputs<'_>, key: &AlertKey) -> Option<Symptom> {
    let fault = inputs.state.site_health.get(&key.object.name)?.fault()?;
    if fault.extent == Extent::Errors && !(inputs.firing.contains(key) && fault.problem.code == ProblemCode::PageFails) {
        return None;
    }
    let (host, workload) = (local_name(&key.object.name), fault.workloads.first());
    let next = workload.map_or_else(|| format!("roost site show {host}"), |name| format!("roost why {name}"));
    Some(Symptom {
        workload: workload.cloned(),
        since: Some(fault.since),
        ..Symptom::new(fault.summary(host), fault.describe(), next)
    })
}

fn errors(inputs: &Inputs<'_>, object: ObjectRef, site: &Site) -> Option<(AlertKey, Symptom)> {
    let key = AlertKey::new(Condition::SiteErrors, object);
    let host = local_name(&key.object.name);
    let (all, failed) = *inputs.observed.responses.get(&key.object.name)?;
    let weighted = failed.saturating_mul(if inputs.firing.contains(&key) { 2 } else { 1 });
    if weighted < MIN_ERRORS
        || weighted.saturating_mul(100) < all.saturating_mul((inputs.settings)(key.project).error_percent.into())
    {
        return None;
    }
    let workload =
        backends(site).find_map(|backend| named_workload(inputs.state, &backend)).filter(|name| name.project() == key.project);
    let symptom = Symptom::new(
        format!("site {host} returns many errors"),
        format!("{failed} of {all} responses in the last five minutes had a 5xx status or came too late"),
        workload.map_or_else(|| format!("roost site show {host}"), |name| format!("roost logs {name}")),
    );
    let since = inputs.state.site_health.get(&key.object.name).and_then(SiteHealth::fault).map(|fault| fault.since);
    Some((key, Symptom { workload: workload.cloned(), since, ..symptom }))
}

fn certificate(inputs: &Inputs<'_>, view: &CertificateView) -> Option<(AlertKey, Symptom)> {
    let (record, host) = (inputs.state.records.managed(&view.served_by)?, &view.host);
    let object = match &record.spec {
        Spec::Webserver(own) => site::reference(own.sites.get(host)?.project_on(&record.name), host),
        other => ObjectRef::new(other.kind(), &record.name),
    };
    let key = AlertKey::new(Condition::CertificateExpiring, object);
    let what = certificate_problem(view, inputs.wall, (inputs.settings)(key.project).certificate_validity)?;
    let facts: Vec<_> = view.error.iter().cloned().chain(view.expires.map(|at| format!("its validity ends at {at}"))).collect();
    Some((key, Symptom::new(format!("the certificate of {host} {what}"), facts.join("; "), "roost certificates".to_owned())))
}

fn certificate_problem(view: &CertificateView, now: api::Timestamp, validity: Span) -> Option<&'static str> {
    /// How long after its time a renewal counts as stuck.
    const RENEWAL_DELAY: Span = Span::seconds(3_600);
    match view.expires {
        Some(at) if at <= now => Some("has expired"),
        Some(_) if view.error.is_some() => Some("could not be renewed"),
        None if view.error.is_some() => Some("could not be issued"),
        Some(at) if at.since(now) < validity && view.renews.is_none_or(|due| now.since(due) > RENEWAL_DELAY) => {
            Some("expires soon")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Timestamp;

    #[test]
    fn a_short_lived_certificate_is_a_problem_only_without_a_working_renewal() {
        let day = |number: u64| Timestamp(number * 86_400_000);
        let problem = |renews: Option<u64>, error: Option<&str>, now| {
            let (host, served_by, expires) = (String::new(), "front".parse().unwrap(), Some(day(9)));
            let view = CertificateView { host, served_by, expires, renews: renews.map(day), error: error.map(str::to_owned) };
            certificate_problem(&view, day(now), Span(day(14).0))
        };
        assert_eq!(problem(Some(5), None, 1), None);
        assert_eq!(problem(None, None, 1), Some("expires soon"));
        assert_eq!(problem(Some(5), None, 6), Some("expires soon"));
        assert_eq!(problem(Some(5), Some("refused"), 1), Some("could not be renewed"));
        assert_eq!(problem(Some(5), None, 9), Some("has expired"));
    }
}
