//! Turns problems that last into alerts, and resolves the alerts whose problems have ended.

use super::{
    AlertKey, Detection, Inputs,
    incidents::{Group, first_line},
};
use api::{
    Name, Span, Timestamp,
    alert::{Alert, Condition},
    incident::Incident,
    object::ObjectKind,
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
/// The most problems that an alert remembers as its consequences.
const MAX_COVERED: usize = 1_000;
const MAX_FACTS: usize = 3;
const MAX_LOG_LINES: usize = 10;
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
    /// When the alert of its cause last reported this problem. Its own delay starts no earlier.
    reported: Timestamp,
    /// The problem that the alert's title starts with.
    headline: Option<AlertKey>,
    /// The `site_errors` of the sites that have failed for this cause since it was last described.
    site_errors: BTreeSet<AlertKey>,
}

impl Watch {
    fn delay_start(&self) -> Timestamp {
        self.first_seen.max(self.reported)
    }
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
        self.drop_reported_errors(inputs, &mut found, &firing);
        self.watches.retain(|key, _| firing.contains_key(key) || found.symptoms.contains_key(key));
        self.resolve(inputs, &found, &firing);
        let reporters: BTreeMap<_, _> = found.symptoms.keys().map(|key| (key, self.reporter(&found, &firing, key))).collect();
        let mut budget = MAX_DESCRIBED;
        for group in Group::all(&reporters) {
            let (key, headline, since) = (group.key, group.headline(), self.observe(&group, &found, inputs.now));
            let watch = self.watch(key, inputs.now);
            let is_due = if firing.contains_key(key) {
                inputs.now.since(watch.described) >= REFRESH
                    || *watch.headline.get_or_insert_with(|| headline.clone()) != *headline
            } else {
                inputs.now.since(since) >= delay(inputs, key) && has_room(&firing, key)
            };
            if is_due && budget > 0 {
                (budget, watch.described, watch.headline) = (budget - 1, inputs.now, Some(headline.clone()));
                let covered = group.effects.iter().copied().cloned().chain(std::mem::take(&mut watch.site_errors));
                let alert = to_alert(inputs, key, group.describe(inputs, &found), explain);
                let id = firing.entry(key.clone()).or_insert_with(|| alert.id.clone());
                self.put(id, AlertRecord { alert, covered: covered.take(MAX_COVERED).collect() });
            }
            // An effect that has been reported gets a whole delay to recover after its cause has ended.
            for effect in group.effects.iter().filter(|_| firing.contains_key(key)) {
                self.watch(effect, inputs.now).reported = inputs.now;
            }
        }
        self.expire(inputs);
    }

    /// Notes that a group's problems exist now, and returns when the first began. A cause is often found after its effects.
    fn observe(&mut self, group: &Group<'_>, found: &Detection, now: Timestamp) -> Timestamp {
        for key in group.members() {
            let watch = self.watch(key, now);
            watch.first_seen = watch.first_seen.min(found.symptoms[key].since.unwrap_or(now));
        }
        let since = group.effects.iter().map(|effect| self.watch(effect, now).delay_start()).min();
        let sites = group.effects.iter().copied().filter(|effect| effect.is_outage() && effect.object.kind == ObjectKind::Site);
        let watch = self.watch(group.key, now);
        watch.last_seen = now;
        watch.site_errors.extend(sites.map(|site| AlertKey { condition: Condition::SiteErrors, ..site.clone() }));
        since.unwrap_or(now).min(watch.delay_start())
    }

    fn watch(&mut self, key: &AlertKey, now: Timestamp) -> &mut Watch {
        self.watches.entry(key.clone()).or_insert(Watch {
            first_seen: now,
            last_seen: now,
            described: now,
            reported: Timestamp(0),
            headline: None,
            site_errors: BTreeSet::new(),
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

    /// Removes the errors of sites whose outage another alert reports, or has reported so recently that they are still counted.
    fn drop_reported_errors(&self, inputs: &Inputs<'_>, found: &mut Detection, firing: &BTreeMap<AlertKey, String>) {
        let recent = self.records.values().filter(|one| one.alert.resolved.is_none_or(|at| inputs.wall.since(at) < ERROR_WINDOW));
        let covered: BTreeSet<&AlertKey> = recent.clone().flat_map(|one| &one.covered).collect();
        let known: BTreeSet<AlertKey> = recent.map(AlertRecord::key).chain(found.symptoms.keys().cloned()).collect();
        found.symptoms.retain(|key, symptom| {
            if key.condition != Condition::SiteErrors || firing.contains_key(key) {
                return true;
            }
            let down = AlertKey { condition: Condition::SiteDown, ..key.clone() };
            let is_reported = known.contains(&down) || covered.contains(&down) || symptom.root.is_none() && covered.contains(key);
            !is_reported
        });
    }

    /// Returns the problem whose alert reports `key`, which is usually its deepest cause. The search stops before a silenced server
    /// if `key` is an outage, and before an alert that was sent without `key` if that is critical, because it is then news.
    fn reporter<'a>(&self, found: &'a Detection, firing: &BTreeMap<AlertKey, String>, key: &'a AlertKey) -> &'a AlertKey {
        let mut reporter = key;
        for cause in found.causes(key) {
            let is_muted = key.is_outage() && cause.object.kind == ObjectKind::Server && found.silenced.contains(cause);
            let sent = firing.get(cause).and_then(|id| self.records.get(id));
            let is_news = key.condition.is_critical()
                && sent.is_some_and(|one| one.covered.len() < MAX_COVERED && !one.covered.contains(key));
            if firing.contains_key(reporter) || is_muted || is_news {
                break;
            }
            reporter = cause;
        }
        reporter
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

/// Returns how long a problem must last before its alert fires.
fn delay(inputs: &Inputs<'_>, key: &AlertKey) -> Span {
    let usual = (inputs.settings)(key.project).fire_after;
    match key.condition {
        // The next run may succeed before the delay has passed.
        Condition::RunFailed => Span(0),
        // A test write has already waited for its period and its timeout.
        Condition::DiskFailing | Condition::DatabaseUnwritable => Span(usual.0 / 2),
        _ => usual,
    }
}

fn has_room(firing: &BTreeMap<AlertKey, String>, key: &AlertKey) -> bool {
    let similar = firing.keys().filter(|other| (other.condition, other.project) == (key.condition, key.project));
    firing.len() < MAX_ALERTS && similar.count() < MAX_SIMILAR
}

fn to_alert(inputs: &Inputs<'_>, key: &AlertKey, incident: Incident, explain: Explain<'_>) -> Alert {
    let mut alert = Alert {
        id: format!("{:016x}", crate::resource::fingerprint(format!("{key:?} {}", inputs.now.0).as_bytes())),
        condition: incident.condition,
        project: incident.project,
        project_id: incident.project_id,
        object: incident.object,
        summary: incident.summary,
        cause: incident.cause,
        consequences: incident.consequences,
        last_lines: Vec::new(),
        next_command: incident.next_command,
        fired: inputs.wall,
        resolved: None,
        silenced_until: None,
    };
    if let Some(why) = incident.workload.as_ref().and_then(explain) {
        add_explanation(&mut alert, &why);
    }
    alert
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
    use super::{
        super::{Observations, Symptom},
        *,
    };
    use api::{
        ClusterState,
        alert::{AlertSettings, Condition::*},
        object::ObjectRef,
    };

    #[derive(Default)]
    struct Run {
        tracker: Tracker,
        now: Timestamp,
        unknown: BTreeSet<AlertKey>,
        silenced: BTreeSet<AlertKey>,
    }

    fn key(condition: Condition) -> AlertKey {
        let kind = match condition {
            ServerLost => ObjectKind::Server,
            CrashLoop => ObjectKind::Job,
            _ => ObjectKind::Site,
        };
        AlertKey::new(condition, ObjectRef::new(kind, "shop"))
    }

    impl Run {
        /// Steps through some time with these problems, and returns the conditions that then fire.
        fn with(&mut self, seconds: u64, problems: &[Condition]) -> Vec<Condition> {
            let symptom = |one: &Condition| {
                let is_root = |cause: &Condition| cause != one && *one != ServerLost && problems.contains(cause);
                let root = [CrashLoop, ServerLost].into_iter().find(is_root).map(key);
                (key(*one), Symptom { root, summary: one.as_str().to_owned(), ..Symptom::default() })
            };
            let (state, observed, firing) = (&ClusterState::default(), &Observations::default(), &BTreeSet::new());
            for _ in 0..seconds / 15 {
                self.now = self.now.after(Span::seconds(15));
                let inputs =
                    Inputs { state, observed, settings: &|_| AlertSettings::default(), firing, now: self.now, wall: self.now };
                let (unknown, silenced) = (self.unknown.clone(), self.silenced.clone());
                let found = Detection { symptoms: problems.iter().map(symptom).collect(), unknown, silenced };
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
        assert_eq!(run.tracker.records.values().next().unwrap().alert.summary, "site_down, because crash_loop");
        run.tracker.watches.clear();
        assert_eq!((run.with(360, &[SiteErrors]), run.tracker.records.len()), (vec![], 1));
        assert_eq!(run.with(360, &[SiteErrors]), [SiteErrors]);
    }

    #[test]
    fn an_outage_after_its_cause_was_sent_has_its_own_alert() {
        let mut run = Run::default();
        assert_eq!(run.with(90, &[CrashLoop]), [CrashLoop]);
        assert_eq!(run.with(90, &[CrashLoop, SiteDown]), [SiteDown, CrashLoop]);
        assert!(run.tracker.records.values().any(|one| one.alert.summary == "site_down, because crash_loop"));
    }

    #[test]
    fn a_chain_of_causes_is_one_alert_whose_title_follows_its_effects() {
        let mut run = Run::default();
        let title = |run: &Run| run.tracker.records.values().next().unwrap().alert.summary.clone();
        assert_eq!(run.with(90, &[ServerLost, CrashLoop, SiteDown]), [ServerLost]);
        assert_eq!(title(&run), "site_down, because server_lost");
        assert_eq!(run.with(15, &[ServerLost]), [ServerLost]);
        assert_eq!(title(&run), "server_lost");
    }

    #[test]
    fn a_silenced_server_does_not_report_an_outage() {
        let mut run = Run { silenced: BTreeSet::from([key(ServerLost)]), ..Run::default() };
        assert_eq!(run.with(75, &[ServerLost, SiteDown]), [ServerLost, SiteDown]);

        let mut run = Run::default();
        assert_eq!(run.with(75, &[ServerLost, SiteDown]), [ServerLost]);
        run.silenced.insert(key(ServerLost));
        assert_eq!(run.with(75, &[ServerLost, SiteDown]), [ServerLost, SiteDown]);
    }

    #[test]
    fn the_delay_starts_with_the_first_effect_even_if_the_cause_comes_and_goes() {
        let mut run = Run::default();
        assert_eq!([run.with(30, &[SiteDown]), run.with(15, &[CrashLoop, SiteDown]), run.with(15, &[SiteDown])].concat(), []);
        assert_eq!(run.with(15, &[CrashLoop, SiteDown]), [CrashLoop]);
        assert_eq!(run.with(45, &[SiteDown]), [CrashLoop], "a site needs a moment to recover");
    }

    #[test]
    fn the_errors_of_a_repaired_cause_fire_nothing() {
        let mut run = Run::default();
        assert_eq!(run.with(90, &[CrashLoop, SiteErrors]), [CrashLoop]);
        assert_eq!((run.with(300, &[SiteErrors]), run.tracker.records.len()), (vec![], 1));
    }
}
