//! Groups problems by their cause, and tells each group from the effect that users feel most to that cause.

use super::{AlertKey, Detection, Inputs, Symptom, dependencies};
use api::{
    Name,
    alert::Condition,
    cluster::site_health::SiteHealth,
    collections::Order as _,
    incident::{Incident, IncidentReport},
    object::{ObjectKind, ObjectRef},
    resource::Kind,
};
use std::collections::{BTreeMap, BTreeSet};

/// The longest chain of causes. It ends the chain of workloads that wait for each other.
const MAX_CAUSES: usize = 8;
const MAX_CONSEQUENCES: usize = 20;
/// The most incidents in a report, and the most affected objects in each.
const MAX_LISTED: usize = 1_000;
/// The most characters of a cause, a log line or a fact.
const MAX_LINE: usize = 300;

impl AlertKey {
    /// Whether a site or a database fails its users.
    pub(super) fn is_outage(&self) -> bool {
        matches!(self.object.kind, ObjectKind::Site | ObjectKind::Other(Kind::Db)) && self.condition.is_critical()
    }

    /// Ranks a problem by how much users feel it. The lowest rank gives an incident its title.
    fn rank(&self) -> u8 {
        match self.condition {
            Condition::SiteDown => 0,
            _ if self.is_outage() && self.object.kind == ObjectKind::Site => 1,
            _ if self.is_outage() => 2,
            Condition::CrashLoop => 3,
            _ => 4,
        }
    }
}

impl Detection {
    /// Returns the problems that one follows from, nearest first.
    pub(super) fn causes<'a>(&'a self, key: &'a AlertKey) -> Vec<&'a AlertKey> {
        let root_of = |effect: &AlertKey| {
            let root = self.symptoms.get(effect)?.root.as_ref().filter(|root| root.project == key.project && *root != key)?;
            self.symptoms.get_key_value(root).map(|(root, _)| root)
        };
        std::iter::successors(root_of(key), |effect| root_of(effect)).take(MAX_CAUSES).collect()
    }
}

/// A problem with the effects that are reported together with it. All are among the symptoms of one [`Detection`].
pub(super) struct Group<'a> {
    pub key: &'a AlertKey,
    pub effects: Vec<&'a AlertKey>,
}

impl<'a> Group<'a> {
    /// Forms the groups from a map of each problem to the one that should report it. A problem that reports others always has a
    /// group of its own.
    pub fn all(reporters: &BTreeMap<&'a AlertKey, &'a AlertKey>) -> Vec<Self> {
        let mut groups: BTreeMap<&AlertKey, Vec<&AlertKey>> =
            reporters.values().map(|reporter| (*reporter, Vec::new())).collect();
        for (&key, &reporter) in reporters {
            if !groups.contains_key(key) {
                groups.entry(reporter).or_default().push(key);
            }
        }
        groups.into_iter().map(|(key, effects)| Self { key, effects }).collect()
    }

    /// Returns the cause, and then the effects.
    pub fn members(&self) -> impl Iterator<Item = &'a AlertKey> {
        std::iter::once(self.key).chain(self.effects.iter().copied())
    }

    /// Returns the problem that users feel most.
    pub fn headline(&self) -> &'a AlertKey {
        self.members().min_by_key(|key| key.rank()).unwrap_or(self.key)
    }

    /// Describes the group. Its text also names the causes that another group reports.
    pub fn describe(&self, inputs: &Inputs<'_>, found: &Detection) -> Incident {
        let (key, headline) = (self.key, self.headline());
        let (own, felt) = (&found.symptoms[key], &found.symptoms[headline]);
        let members: Vec<&Symptom> = self.members().map(|member| &found.symptoms[member]).collect();
        let causes: Vec<&Symptom> = found.causes(headline).into_iter().map(|cause| &found.symptoms[cause]).collect();
        // The problem whose details and command help most.
        let decisive = (causes.iter().chain(&members).copied().find(|one| one.promote.is_some()))
            .or_else(|| std::iter::once(felt).chain(causes.iter().copied()).find(|one| one.as_cause.is_some()))
            .or(causes.last().copied())
            .unwrap_or(felt);
        let project = inputs.state.projects.name_of(key.project).unwrap_or_default().to_owned();
        let selection = if key.project.is_default() { " ".to_owned() } else { format!(" --project {project} ") };
        let mut seen = BTreeSet::from([&key.object]);
        // The job between a site and its database often has no problem of its own.
        let workloads = members.iter().skip(1).filter_map(|effect| effect.workload.as_ref());
        let workloads: Vec<ObjectRef> = workloads.map(|name| dependencies::workload(inputs.state, name)).collect();
        let objects = self.effects.iter().map(|effect| &effect.object).chain(members.iter().flat_map(|one| &one.affected));
        let objects = objects.chain(&workloads);
        Incident {
            summary: self.title(felt, &causes),
            cause: first_line(if decisive.cause.is_empty() { &felt.cause } else { &decisive.cause }),
            consequences: consequences(&members),
            next_command: decisive.next_command.replacen(' ', &selection, 1),
            project,
            project_id: key.project,
            condition: key.condition,
            object: key.object.clone(),
            affected: objects.filter(|object| seen.insert(*object)).take(MAX_LISTED).cloned().collect(),
            stacks: Vec::new(),
            is_outage: headline.is_outage(),
            workload: decisive.workload.as_ref().or(own.workload.as_ref()).cloned(),
            promote: decisive.promote.clone(),
        }
    }

    fn title(&self, felt: &Symptom, causes: &[&Symptom]) -> String {
        let failing = self.members().filter(|key| key.is_outage() && key.object.kind == ObjectKind::Site);
        let sites: BTreeSet<&ObjectRef> = failing.map(|key| &key.object).collect();
        let others = match sites.len() {
            0 | 1 => String::new(),
            2 => " (1 more site fails)".to_owned(),
            count => format!(" ({} more sites fail)", count - 1),
        };
        let reason = causes.iter().find_map(|cause| cause.as_cause.as_ref()).or(causes.last().map(|root| &root.summary));
        format!("{}{others}{}", felt.summary, reason.map(|reason| format!(", because {reason}")).unwrap_or_default())
    }
}

/// Lists the effects of a group, whose first member is its cause.
fn consequences(members: &[&Symptom]) -> Vec<String> {
    let summaries = members.iter().skip(1).map(|effect| &effect.summary);
    let mut lines: Vec<String> = summaries.chain(members.iter().flat_map(|one| &one.consequences)).cloned().collect();
    lines.dedup();
    let more = lines.split_off(lines.len().min(MAX_CONSEQUENCES)).len();
    lines.extend((more > 0).then(|| format!("and {more} more")));
    lines
}

/// Shortens a message. Its further lines may quote a container's output, which not every reader may see.
pub(super) fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(MAX_LINE).collect()
}

/// Groups everything that is wrong now by its deepest cause, regardless of delays and silences.
pub fn report(inputs: &Inputs<'_>, found: &Detection) -> IncidentReport {
    let roots: BTreeMap<_, _> = found.symptoms.keys().map(|key| (key, found.causes(key).pop().unwrap_or(key))).collect();
    let mut groups = Group::all(&roots);
    groups.order_by_key(|group| (group.headline().rank(), group.key.condition));
    let describe = |group: &Group<'_>| {
        let incident = group.describe(inputs, found);
        let owners = incident.objects().filter_map(|object| inputs.state.metadata_of(object)?.owner);
        let stacks: BTreeSet<Name> =
            owners.filter(|owner| owner.kind == ObjectKind::Stack).filter_map(|owner| owner.parsed_name()).collect();
        Incident { stacks: stacks.into_iter().collect(), ..incident }
    };
    IncidentReport { incidents: groups.iter().take(MAX_LISTED).map(describe).collect(), answering_sites: answering_sites(inputs) }
}

/// Returns the sites that work. The responses of the last five minutes count only for a site that the checks cannot judge.
fn answering_sites(inputs: &Inputs<'_>) -> Vec<ObjectRef> {
    let health = &inputs.state.site_health;
    let working = health.iter().filter(|(_, one)| matches!(one, SiteHealth::Working | SiteHealth::WorkingWithoutPage));
    let visited = inputs.observed.responses.iter().filter(|(_, (all, failed))| all > failed).map(|(site, _)| site);
    let mut sites: BTreeSet<&String> = working.map(|(site, _)| site).collect();
    sites.extend(visited.filter(|site| health.get(*site).and_then(SiteHealth::fault).is_none()));
    sites.into_iter().map(|site| ObjectRef::new(ObjectKind::Site, site)).collect()
}
