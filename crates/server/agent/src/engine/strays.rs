//! Keeps the pods that a recovered store does not know. Each is copied, with everything that it uses, from the previous assignment
//! into the new one, so the ledger stores it and the rest of the agent treats it like any other pod.
//!
//! *Invariant:* what the manager assigns is never replaced, and repeating an assignment gives the same result.

use crate::{files::projected, volumes::gate};
use model::{
    InstanceId,
    assignment::{Assignment, PodAssignment, ProjectedText, Route},
    collections::CollectMap as _,
    plan::Wanted,
    problem::{Problem, ProblemCode},
    report::{
        HeldPort, Phase, Report, SectionReport,
        strays::{LOST_IDS, LostIds, SECTION, Stray, StrayNetwork, workload_name},
    },
    spec::{Mount, NetworkMode, PodTemplate, Power},
    volume::Role,
};
use serde_json::json;
use std::{net::Ipv4Addr, sync::Arc};

/// Returns the strays that [`keep`] has added to an assignment.
pub fn listed(assignment: &Assignment) -> Vec<Stray> {
    assignment.section_value(SECTION).and_then(|value| model::json::from_value(value).ok()).unwrap_or_default()
}

/// Returns `offered` with the strays among the pods of `held`, the previous assignment.
pub fn keep(held: Option<&Assignment>, offered: Arc<Assignment>) -> Arc<Assignment> {
    let lost = offered.section_value(LOST_IDS).and_then(|value| model::json::from_value::<LostIds>(value).ok());
    let Some((held, lost)) = held.zip(lost) else { return offered };
    let (known, mut strays, mut merged) = (listed(held), Vec::new(), Arc::clone(&offered));
    for (id, pod) in &held.pods {
        let is_stray = pod.wanted == Wanted::Run && lost.keeps(&held.server, *id) && !offered.pods.contains_key(id);
        let Some(template) = held.templates.get(&pod.template).filter(|_| is_stray) else { continue };
        let kept = Kept { held, id: *id, pod, template };
        let mut stray = known.iter().find(|stray| stray.id == *id).cloned().unwrap_or_else(|| kept.describe());
        if stray.conflict.is_none() {
            stray.conflict = kept.conflict(&stray, &offered);
        }
        kept.copy_into(Arc::make_mut(&mut merged), stray.conflict.is_some());
        strays.push(stray);
    }
    if !strays.is_empty() {
        let merged = Arc::make_mut(&mut merged);
        let is_free = |route: &Route| offered.routes.iter().all(|other| other.ports().overlap(route.ports()).is_none());
        Arc::make_mut(&mut merged.routes).extend(routes_to(&strays, held).filter(is_free));
        merged.sections.entry(SECTION.to_owned()).or_default().desired = json!(strays);
    }
    merged
}

/// Returns the published ports that lead to strays, without their other targets.
fn routes_to(strays: &[Stray], assignment: &Assignment) -> impl Iterator<Item = Route> {
    assignment.routes.iter().filter(|route| route.vip.is_none()).cloned().filter_map(move |mut route| {
        let is_stray = |address: &Ipv4Addr| strays.iter().any(|one| one.conflict.is_none() && one.addresses.contains(address));
        route.targets.retain(|target| is_stray(target.address.ip()));
        (!route.targets.is_empty()).then_some(route)
    })
}

/// Lists the strays in a report, and their ports as taken.
pub fn complete_report(strays: &[Stray], assignment: &Assignment, report: &mut Report) {
    if strays.is_empty() {
        return;
    }
    for ports in routes_to(strays, assignment).map(|route| route.ports()) {
        let held = |port| HeldPort { port, protocol: ports.protocol, program: "a stray container".to_owned() };
        report.ports.extend((ports.first..=ports.last).map(held));
    }
    let runs = |id: InstanceId| report.instances.get(&id).is_some_and(|one| one.phase == Phase::Running);
    let all: Vec<_> = strays.iter().map(|stray| Stray { running: runs(stray.id), ..stray.clone() }).collect();
    report.sections.insert(SECTION.to_owned(), SectionReport { applied: report.generation, observed: json!(all) });
    report.add_problem(Problem::new(ProblemCode::StrayContainers));
}

/// Whether a pod that is no stray must not start while this stray is active.
pub fn blocks(stray: &Stray, id: InstanceId, pod: &PodAssignment, template: &PodTemplate) -> bool {
    match stray.conflict {
        Some(_) => shares_volume(stray, template) || shares_address(stray, pod) || is_same_workload(stray, pod),
        // An older pod already shared the volume before the recovery.
        None => id > stray.id && shares_volume(stray, template),
    }
}

fn addresses(pod: &PodAssignment) -> impl Iterator<Item = Ipv4Addr> {
    std::iter::once(pod.address).chain(pod.leases.iter().map(|lease| lease.address))
}

fn shares_address(stray: &Stray, pod: &PodAssignment) -> bool {
    addresses(pod).any(|address| stray.addresses.contains(&address))
}

fn shares_volume(stray: &Stray, template: &PodTemplate) -> bool {
    template.volumes().any(|name| stray.volumes.contains(name))
}

fn is_same_workload(stray: &Stray, pod: &PodAssignment) -> bool {
    workload_name(&stray.name) == workload_name(&pod.display)
}

fn writable_mounts(template: &PodTemplate) -> impl Iterator<Item = &Mount> {
    template
        .containers
        .iter()
        .flat_map(|container| &container.mounts)
        .filter(|mount| !mount.read_only && mount.docker_access().is_none())
}

/// A stray's entries in the previous assignment.
struct Kept<'a> {
    held: &'a Assignment,
    id: InstanceId,
    pod: &'a PodAssignment,
    template: &'a Arc<PodTemplate>,
}

impl Kept<'_> {
    fn describe(&self) -> Stray {
        let joined = self.pod.leases.iter().filter_map(|lease| self.held.networks.get_key_value(&lease.network));
        Stray {
            id: self.id,
            name: self.pod.display.clone(),
            server: self.held.server.clone(),
            addresses: addresses(self.pod).collect(),
            networks: joined
                .map(|(name, one)| (name.clone(), StrayNetwork { number: one.number, range: one.range }))
                .collect_map(),
            volumes: self.template.volumes().map(str::to_owned).collect(),
            running: false,
            conflict: None,
        }
    }

    /// Returns why the stray cannot run beside what the manager has assigned.
    fn conflict(&self, stray: &Stray, offered: &Assignment) -> Option<String> {
        if let Some(name) = self.template.volumes().find(|name| !self.may_write(name, offered)) {
            return Some(format!("the store does not let it write to volume {name}"));
        }
        if offered.network.subnet != self.held.network.subnet {
            return Some("its server has another subnet".to_owned());
        }
        for (name, own) in &stray.networks {
            let clash = offered.networks.iter().find(|(other, segment)| match *other == name {
                true => (segment.number, segment.range) != (own.number, own.range),
                false => segment.number == own.number || segment.range.contains(&own.range) || own.range.contains(&segment.range),
            });
            if let Some((other, _)) = clash {
                return Some(format!("network {other} has replaced one of its networks"));
            }
        }
        let rival = offered.pods.iter().filter(|(_, pod)| pod.wanted == Wanted::Run).find(|(id, pod)| {
            let ran_beside = self
                .held
                .pods
                .get(*id)
                .is_some_and(|was| was.wanted == Wanted::Run && was.power != Power::Off && was.held.is_none());
            let is_restored =
                !ran_beside && pod.power != Power::Off && pod.held.is_none() && (**id < self.id || is_same_workload(stray, pod));
            let competes = || offered.templates.get(&pod.template).is_some_and(|other| self.competes_with(stray, other));
            shares_address(stray, pod) || is_restored && (pod.display == stray.name || competes())
        });
        rival.map(|(_, pod)| format!("{} has taken its place", pod.display))
    }

    /// Whether another pod may need the stray's data, or its ports in the server's network.
    fn competes_with(&self, stray: &Stray, other: &PodTemplate) -> bool {
        shares_volume(stray, other)
            || writable_mounts(self.template).any(|own| writable_mounts(other).any(|mount| mount.source == own.source))
            || self.template.network == NetworkMode::Host && other.network == NetworkMode::Host
    }

    fn may_write(&self, volume: &str, offered: &Assignment) -> bool {
        let before = self.held.volumes.get(volume);
        match offered.volumes.get(volume) {
            Some(now) => matches!(now.role, Role::Holder | Role::Shared) && before.is_none_or(|was| was.epoch == now.epoch),
            // The manager would not renew the write lease, and may have given it to another server.
            None => before.is_none_or(|was| was.lease.is_none()) && gate::primary_lease(self.held, volume).is_none(),
        }
    }

    fn copy_into(&self, merged: &mut Assignment, has_conflict: bool) {
        let (held, pod) = (self.held, self.pod.clone());
        merged.templates.entry(pod.template.clone()).or_insert_with(|| Arc::clone(self.template));
        if has_conflict {
            // The allow list must not apply to the next pod that has these addresses.
            let stopped = PodAssignment { power: Power::Off, address: Ipv4Addr::UNSPECIFIED, leases: Vec::new(), ..pod };
            merged.pods.insert(self.id, stopped);
            return;
        }
        for (name, segment) in pod.leases.iter().filter_map(|lease| held.networks.get_key_value(&lease.network)) {
            merged.networks.entry(name.clone()).or_insert_with(|| segment.clone());
        }
        for (name, volume) in self.template.volumes().filter_map(|name| held.volumes.get_key_value(name)) {
            merged.volumes.entry(name.clone()).or_insert_with(|| volume.clone());
            if let Some((name, source)) = volume.storage.source.as_ref().and_then(|name| held.shared.get_key_value(name)) {
                merged.shared.entry(name.clone()).or_insert_with(|| source.clone());
            }
        }
        for source in projected::versions(self.template, &held.given).into_keys() {
            let Some(content) = held.given.get(&source).filter(|_| !merged.given.contains_key(&source)) else { continue };
            if matches!(content.text, ProjectedText::Sealed(_)) {
                let missing: Vec<_> = held.keyring.iter().filter(|key| !merged.keyring.contains(*key)).cloned().collect();
                merged.keyring.extend(missing);
            }
            merged.given.insert(source, content.clone());
        }
        merged.pods.insert(self.id, pod);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use model::{Span, volume::AssignedVolume};

    const STRAY: InstanceId = InstanceId(15);

    /// Returns an assignment with a stray that mounts `data`, and the first one from the recovered store.
    fn assignments() -> (Assignment, Assignment) {
        let (mut held, mut offered, mut template) = (testing::assignment(1), testing::assignment(2), testing::template());
        template.containers[0].mounts.push(model::json::from_value(json!({ "source": "data", "target": "/data" })).unwrap());
        held.templates.insert("t2".to_owned(), Arc::new(template));
        held.pods.insert(STRAY, PodAssignment { template: "t2".to_owned(), ..testing::pod("web/1", 5) });
        held.pods.insert(InstanceId(9), testing::pod("deleted", 9));
        let lost = json!({ "skipped": [{ "start": 10, "end": 20 }], "removed": {} });
        offered.sections.entry(LOST_IDS.to_owned()).or_default().desired = lost;
        (held, offered)
    }

    fn power(held: &Assignment, offered: Assignment) -> Power {
        let offered = Arc::new(offered);
        let merged = keep(Some(held), Arc::clone(&offered));
        assert_eq!(keep(Some(&*merged), offered), merged);
        assert!(!merged.pods.contains_key(&InstanceId(9)));
        merged.pods[&STRAY].power
    }

    #[test]
    fn a_stray_stops_for_a_restored_pod_with_its_name_or_address() {
        for (name, host, expected) in [("web/2", 6, Power::On), ("web/1", 6, Power::Off), ("other", 5, Power::Off)] {
            let (held, mut offered) = assignments();
            offered.pods.insert(InstanceId(3), testing::pod(name, host));
            assert_eq!(power(&held, offered), expected, "{name}");
        }
    }

    #[test]
    fn a_stray_writes_to_a_replicated_volume_only_on_the_recorded_holder() {
        let volume = |role, epoch| AssignedVolume { role, epoch, lease: Some(Span::seconds(5)), ..Default::default() };
        for (recorded, expected) in [
            (Some(volume(Role::Holder, 2)), Power::On),
            (Some(volume(Role::Holder, 1)), Power::Off),
            (Some(volume(Role::Copy, 2)), Power::Off),
            (None, Power::Off),
        ] {
            let (mut held, mut offered) = assignments();
            held.volumes.insert("data".to_owned(), volume(Role::Holder, 2));
            offered.volumes.extend(recorded.map(|recorded| ("data".to_owned(), recorded)));
            assert_eq!(power(&held, offered), expected);
        }
    }
}
