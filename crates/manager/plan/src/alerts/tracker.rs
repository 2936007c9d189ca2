//! Turns problems that last into alerts, and resolves the alerts whose problems have ended.

use super::{AlertKey, Detection, Inputs, Symptom};
use api::{
    Name, Span, Timestamp,
    alert::{Alert, Condition},
    view::Explanation,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most alerts that fire at once, and the most resolved ones that are kept.
const MAX_ALERTS: usize = 1_000;
/// The most alerts of one condition that fire in one project, so that they leave room for others.
const MAX_SIMILAR: usize = 100;
/// The most alerts that one step describes. An explanation may try a placement.
const MAX_DESCRIBED: usize = 50;
const MAX_CONSEQUENCES: usize = 20;
/// The most problems that an alert remembers as its consequences.
const MAX_COVERED: usize = 1_000;
const MAX_FACTS: usize = 3;
const MAX_LOG_LINES: usize = 10;
/// The most characters of a log line or a fact.
const MAX_LINE: usize = 300;
const RETENTION: Span = Span::seconds(3 * 86_400);
/// How often the text of a firing alert is brought up to date.
const REFRESH: Span = Span::seconds(600);
/// How long the errors of an outage stay in a site's counts.
const ERROR_WINDOW: Span = Span::seconds(7 * 60);

/// A stored alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertRecord {
    pub alert: Alert,
    /// The problems that the alert has reported as its consequences.
    #[serde(default)]
    covered: BTreeSet<AlertKey>,
}

impl AlertRecord {
    fn key(&self) -> AlertKey {
        AlertKey { condition: self.alert.condition, project: self.alert.project_id, object: self.alert.object.clone() }
    }
}

/// What the leader remembers about a current or recent problem.
struct Watch {
    first_seen: Timestamp,
    last_seen: Timestamp,
    described: Timestamp,
    /// The summaries of the problems that have followed from this one since it was last described.
    effects: BTreeMap<AlertKey, String>,
}

/// The alerts of a cluster. Only the records are stored, so a new leader starts its delays again.
#[derive(Default)]
pub struct Tracker {
    /// The alerts by id.
    pub records: BTreeMap<String, AlertRecord>,
    /// The ids of the records that were changed or removed. The caller clears them.
    pub changed: BTreeSet<String>,
    watches: BTreeMap<AlertKey, Watch>,
}

type Explain<'a> = &'a dyn Fn(&Name) -> Option<Explanation>;

impl Tracker {
    /// Returns the id of each alert that fires.
    pub fn firing(&self) -> BTreeMap<AlertKey, String> {
        self.records.iter().filter(|(_, one)| one.alert.resolved.is_none()).map(|(id, one)| (one.key(), id.clone())).collect()
    }

    /// Fires, updates and resolves alerts.
    pub fn step(&mut self, inputs: &Inputs<'_>, mut found: Detection, explain: Explain<'_>) {
        let mut firing = self.firing();
        self.absorb_consequences(inputs, &mut found, &firing);
        self.watches.retain(|key, _| firing.contains_key(key) || found.symptoms.contains_key(key));
        self.resolve(inputs, &found, &firing);
        let mut budget = MAX_DESCRIBED;
        for (key, symptom) in &found.symptoms {
            let watch = self.watch(key, inputs.now);
            watch.last_seen = inputs.now;
            watch.first_seen = watch.first_seen.min(symptom.since.unwrap_or(inputs.now));
            let is_due = if firing.contains_key(key) {
                inputs.now.since(watch.described) >= REFRESH
            } else {
                let delay = match key.condition {
                    // The next run may succeed before the delay has passed.
                    Condition::RunFailed => Span(0),
                    // A test write has already waited for its period and its timeout.
                    Condition::DiskFailing | Condition::DatabaseUnwritable => {
                        Span((inputs.settings)(key.project).fire_after.0 / 2)
                    }
                    _ => (inputs.settings)(key.project).fire_after,
                };
                inputs.now.since(watch.first_seen) >= delay && has_room(&firing, key)
            };
            if !is_due || budget == 0 {
                continue;
            }
            (budget, watch.described) = (budget - 1, inputs.now);
            let mut record = describe(inputs, key, symptom, std::mem::take(&mut watch.effects));
            symptom.workload.as_ref().and_then(explain).inspect(|why| add_explanation(&mut record.alert, why));
            let id = firing.entry(key.clone()).or_insert_with(|| record.alert.id.clone());
            self.put(id, record);
        }
        self.expire(inputs);
    }

    fn watch(&mut self, key: &AlertKey, now: Timestamp) -> &mut Watch {
        self.watches.entry(key.clone()).or_insert(Watch {
            first_seen: now,
            last_seen: now,
            described: now,
            effects: BTreeMap::new(),
        })
    }

    fn put(&mut self, id: &str, mut new: AlertRecord) {
        if let Some(old) = self.records.get(id) {
            new.alert =
                Alert { id: id.to_owned(), fired: old.alert.fired, silenced_until: old.alert.silenced_until, ..new.alert };
            new.covered.extend(old.covered.iter().take(MAX_COVERED - new.covered.len()).cloned());
            if *old == new {
                return;
            }
        }
        self.changed.insert(id.to_owned());
        self.records.insert(id.to_owned(), new);
    }

    /// Removes the problems that another alert reports. An outage that starts after that alert was sent is news, and stays.
    fn absorb_consequences(&mut self, inputs: &Inputs<'_>, found: &mut Detection, firing: &BTreeMap<AlertKey, String>) {
        let recent = self.records.values().filter(|one| one.alert.resolved.is_none_or(|at| inputs.wall.since(at) < ERROR_WINDOW));
        let reported = recent.flat_map(|one| one.covered.iter().cloned().chain([one.key()]));
        let known: BTreeSet<AlertKey> = reported.chain(found.symptoms.keys().cloned()).collect();
        found.symptoms.retain(|key, symptom| {
            if firing.contains_key(key) {
                return true;
            }
            if key.condition == Condition::SiteErrors {
                return !known.contains(&AlertKey { condition: Condition::SiteDown, ..key.clone() });
            }
            let Some(root) = &symptom.root else { return true };
            let sent = firing.get(root).and_then(|id| self.records.get(id));
            if key.condition.is_critical()
                && sent.is_some_and(|one| one.covered.len() < MAX_COVERED && !one.covered.contains(key))
            {
                return true;
            }
            self.watch(root, inputs.now).effects.insert(key.clone(), symptom.summary.clone());
            false
        });
    }

    fn resolve(&mut self, inputs: &Inputs<'_>, found: &Detection, firing: &BTreeMap<AlertKey, String>) {
        for (key, id) in firing.iter().filter(|(key, _)| !found.symptoms.contains_key(key)) {
            let watch = self.watch(key, inputs.now);
            if found.unknown.contains(key) {
                watch.last_seen = inputs.now;
            } else if inputs.now.since(watch.last_seen) >= (inputs.settings)(key.project).resolve_after {
                self.watches.remove(key);
                self.records.entry(id.clone()).and_modify(|one| one.alert.resolved = Some(inputs.wall.max(one.alert.fired)));
                self.changed.insert(id.clone());
            }
        }
    }

    fn expire(&mut self, inputs: &Inputs<'_>) {
        let mut resolved: Vec<_> = self.records.iter().filter_map(|(id, one)| Some((one.alert.resolved?, id.clone()))).collect();
        resolved.sort_unstable();
        let surplus = resolved.len().saturating_sub(MAX_ALERTS);
        let old = resolved.partition_point(|(at, _)| inputs.wall.since(*at) > RETENTION);
        for (_, id) in resolved.drain(..surplus.max(old)) {
            self.records.remove(&id);
            self.changed.insert(id);
        }
    }
}

fn has_room(firing: &BTreeMap<AlertKey, String>, key: &AlertKey) -> bool {
    let similar = firing.keys().filter(|other| (other.condition, other.project) == (key.condition, key.project));
    firing.len() < MAX_ALERTS && similar.count() < MAX_SIMILAR
}

fn describe(inputs: &Inputs<'_>, key: &AlertKey, symptom: &Symptom, effects: BTreeMap<AlertKey, String>) -> AlertRecord {
    let project = inputs.state.projects.name_of(key.project).unwrap_or_default().to_owned();
    let outage = effects.iter().find(|(key, _)| key.condition == Condition::SiteDown).map(|(_, text)| format!(", and {text}"));
    let mut consequences: Vec<String> = effects.values().chain(&symptom.consequences).cloned().collect();
    consequences.dedup();
    let more = consequences.split_off(consequences.len().min(MAX_CONSEQUENCES)).len();
    consequences.extend((more > 0).then(|| format!("and {more} more")));
    let selection = if key.project.is_default() { " ".to_owned() } else { format!(" --project {project} ") };
    let alert = Alert {
        id: format!("{:016x}", crate::resource::fingerprint(format!("{key:?} {}", inputs.now.0).as_bytes())),
        condition: key.condition,
        project,
        project_id: key.project,
        object: key.object.clone(),
        summary: symptom.summary.clone() + &outage.unwrap_or_default(),
        cause: first_line(&symptom.cause),
        consequences,
        last_lines: Vec::new(),
        next_command: symptom.next_command.replacen(' ', &selection, 1),
        fired: inputs.wall,
        resolved: None,
        silenced_until: None,
    };
    AlertRecord { alert, covered: effects.into_keys().take(MAX_COVERED).collect() }
}

/// Shortens a message. Its further lines may quote a container's output, which not every reader may see.
fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(MAX_LINE).collect()
}

fn add_explanation(alert: &mut Alert, why: &Explanation) {
    // The last facts name the latest crash.
    let facts = why.facts.iter().skip(why.facts.len().saturating_sub(MAX_FACTS)).filter(|fact| **fact != alert.cause);
    let parts = [&alert.cause, &why.answer].into_iter().chain(facts).filter(|part| !part.is_empty());
    alert.cause = parts.map(|part| first_line(part)).collect::<Vec<_>>().join("; ");
    let skipped = why.last_lines.len().saturating_sub(MAX_LOG_LINES);
    alert.last_lines = why.last_lines.iter().skip(skipped).map(|line| first_line(line)).collect();
}

#[cfg(test)]
mod tests {
    use super::{super::Observations, *};
    use api::{
        ClusterState,
        alert::{AlertSettings, Condition::*},
        object::{ObjectKind, ObjectRef},
    };

    #[derive(Default)]
    struct Run {
        tracker: Tracker,
        now: Timestamp,
        unknown: BTreeSet<AlertKey>,
    }

    fn key(condition: Condition) -> AlertKey {
        AlertKey::new(condition, ObjectRef::new(ObjectKind::Site, "shop"))
    }

    impl Run {
        /// Steps through some time with these problems, and returns the conditions that then fire.
        fn with(&mut self, seconds: u64, problems: &[Condition]) -> Vec<Condition> {
            let symptom = |one: &Condition| {
                let root = (*one == SiteDown && problems.contains(&CrashLoop)).then(|| key(CrashLoop));
                (key(*one), Symptom { root, summary: one.as_str().to_owned(), ..Symptom::default() })
            };
            let (state, observed, firing) = (&ClusterState::default(), &Observations::default(), &BTreeSet::new());
            for _ in 0..seconds / 15 {
                self.now = self.now.after(Span::seconds(15));
                let inputs =
                    Inputs { state, observed, settings: &|_| AlertSettings::default(), firing, now: self.now, wall: self.now };
                let found = Detection { symptoms: problems.iter().map(symptom).collect(), unknown: self.unknown.clone() };
                self.tracker.step(&inputs, found, &|_| None);
            }
            self.tracker.firing().into_keys().map(|key| key.condition).collect()
        }
    }

    #[test]
    fn a_problem_that_comes_and_goes_is_one_alert_and_one_write() {
        let mut run = Run::default();
        assert_eq!([run.with(45, &[SiteDown]), run.with(15, &[]), run.with(45, &[SiteDown])].concat(), []);
        assert_eq!(run.with(30, &[SiteDown]), [SiteDown]);
        run.tracker.changed.clear();
        for _ in 0..20 {
            assert_eq!([run.with(90, &[]), run.with(15, &[SiteDown])], [[SiteDown]; 2]);
        }
        assert!(run.tracker.changed.is_empty());
        assert_eq!((run.with(120, &[]), run.tracker.records.len()), (vec![], 1));
        run.now = run.now.after(RETENTION);
        assert_eq!((run.with(15, &[]), run.tracker.records.len()), (vec![], 0));
    }

    #[test]
    fn missing_data_resolves_nothing() {
        let mut run = Run { unknown: BTreeSet::from([key(DiskFull)]), ..Run::default() };
        assert_eq!([run.with(90, &[DiskFull]), run.with(900, &[])], [[DiskFull]; 2]);
    }

    #[test]
    fn an_outage_is_part_of_its_cause_and_leaves_no_alert_of_errors() {
        let mut run = Run::default();
        assert_eq!(run.with(900, &[CrashLoop, SiteDown, SiteErrors]), [CrashLoop]);
        assert_eq!(run.tracker.records.values().next().unwrap().alert.summary, "crash_loop, and site_down");
        run.tracker.watches.clear();
        assert_eq!((run.with(360, &[SiteErrors]), run.tracker.records.len()), (vec![], 1));
        assert_eq!(run.with(360, &[SiteErrors]), [SiteErrors]);
    }

    #[test]
    fn an_outage_after_its_cause_was_sent_has_its_own_alert() {
        let mut run = Run::default();
        assert_eq!(run.with(90, &[CrashLoop]), [CrashLoop]);
        assert_eq!(run.with(90, &[CrashLoop, SiteDown]), [SiteDown, CrashLoop]);
    }
}
