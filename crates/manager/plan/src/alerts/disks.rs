//! Detects disks and volumes that are full, or soon will be.

use super::{AlertKey, Detection, Inputs, Symptom};
use api::{
    Bytes, Span, Timestamp,
    alert::{AlertSettings, Condition},
    object::{ObjectKind, ObjectRef},
    problem::ProblemCode,
};

/// A forecast needs growth in each of three periods of this length, so that one large download does not fire an alert.
const PERIOD: Span = Span::seconds(600);
const PERIODS: u64 = 3;
/// How many percentage points below its threshold an alert resolves.
const MARGIN: u8 = 2;

/// One measurement of a disk. `used` is 0 if an older agent does not report it.
#[derive(Clone, Copy, Debug)]
pub struct DiskSample {
    pub at: Timestamp,
    pub used: Bytes,
    pub free: Bytes,
}

/// The recent measurements of one disk, oldest first. It is empty while the disk cannot be measured.
#[derive(Clone, Debug, Default)]
pub struct DiskTrend(Vec<DiskSample>);

impl DiskTrend {
    pub fn record(&mut self, sample: Option<DiskSample>) {
        self.0.retain(|old| sample.is_some_and(|new| new.at.since(old.at).0 <= PERIOD.0 * (PERIODS + 1)));
        self.0.extend(sample);
    }

    /// Returns the time until the disk is full. An alert that fires needs only growth over all samples, because a new leader has
    /// few of them. Samples from before a clean-up that has doubled the free space do not count for it.
    fn time_left(&self, is_firing: bool) -> Option<Span> {
        let last = self.0.last()?;
        let at_rate = |from: &DiskSample, to: &DiskSample| {
            let scaled = u128::from(last.free.0) * u128::from(to.at.since(from.at).0);
            u64::try_from(scaled.checked_div(from.free.0.checked_sub(to.free.0)?.into())?).ok().map(Span)
        };
        if is_firing {
            let cleaned = self.0.windows(2).rfind(|pair| pair[1].free.0 / 2 > pair[0].free.0).map(|pair| &pair[1]);
            return at_rate(cleaned.or(self.0.first())?, last);
        }
        let before = |periods: u64| self.0.iter().rfind(|old| last.at.since(old.at).0 >= PERIOD.0 * periods);
        (0..PERIODS).try_fold(Span(0), |longest, back| Some(longest.max(at_rate(before(back + 1)?, before(back)?)?)))
    }

    fn problem(&self, settings: &AlertSettings, is_firing: bool) -> Option<(&'static str, String)> {
        let DiskSample { used, free, .. } = *self.0.last()?;
        let percent = used.0.saturating_mul(100).checked_div(used.0.saturating_add(free.0))?;
        if percent + u64::from(if is_firing { MARGIN } else { 0 }) >= settings.disk_percent.into() {
            return Some((
                if percent >= 99 { "is full" } else { "is nearly full" },
                format!("{percent} % is used, and {free} is free"),
            ));
        }
        let limit = settings.disk_full_within.0.saturating_mul(if is_firing { 2 } else { 1 });
        let minutes = self.time_left(is_firing).filter(|left| left.0 < limit)?.0.div_ceil(60_000);
        Some(("will soon be full", format!("{free} is free, which lasts for {minutes} minutes at the present rate")))
    }
}

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    for (object, trend) in &inputs.observed.disks {
        let (key, name) = (AlertKey::new(Condition::DiskFull, object.clone()), &object.name);
        let report = inputs.state.reports.get(name.as_str()).filter(|_| object.kind == ObjectKind::Server);
        // Reports have no count of inodes, so only the agent's problem shows that the last ones are in use.
        let problems = report.map(|report| report.read_problems()).unwrap_or_default();
        let reported = problems.iter().find(|problem| problem.code == ProblemCode::DiskNearlyFull);
        let measured = || trend.problem(&(inputs.settings)(key.project), inputs.firing.contains(&key));
        if let Some((what, cause)) = reported.map(|problem| ("is full", problem.description())).or_else(measured) {
            let symptom = if object.kind == ObjectKind::Server {
                Symptom::new(format!("the disk of {name} {what}"), cause, "roost image prune --dry-run".to_owned())
            } else {
                Symptom::new(format!("volume {name} {what}"), cause, format!("roost volume show {name}"))
            };
            found.symptoms.insert(key, symptom);
        } else if trend.0.len() < 2 {
            found.unknown.insert(key);
        }
    }
}

/// Whether a disk or volume has so little space left that writes may fail, as opposed to being above its alert's threshold.
pub(super) fn is_full(inputs: &Inputs<'_>, object: &ObjectRef) -> bool {
    let report = inputs.state.reports.get(object.name.as_str()).filter(|_| object.kind == ObjectKind::Server);
    let last = inputs.observed.disks.get(object).and_then(|trend| trend.0.last());
    report.is_some_and(|report| report.read_problems().iter().any(|problem| problem.code == ProblemCode::DiskNearlyFull))
        || last.is_some_and(|last| last.free.0.saturating_mul(99) <= last.used.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::Observations;

    /// Judges a disk of 1,000 GB after each minute, and returns the last problem that it had.
    fn problem(minutes: u64, is_firing: bool, used: impl Fn(u64) -> u64) -> Option<&'static str> {
        let (mut trend, mut last) = (DiskTrend::default(), None);
        for minute in 0..minutes {
            let (used, free) = (Bytes(used(minute) << 30), Bytes((1_000 - used(minute)) << 30));
            trend.record(Some(DiskSample { at: Timestamp(minute * 60_000), used, free }));
            last = trend.problem(&AlertSettings::default(), is_firing).map(|(what, _)| what).or(last);
        }
        last
    }

    #[test]
    fn a_full_volume_is_reported_and_one_without_a_measurement_is_unknown() {
        let key = |name: &str| AlertKey::new(Condition::DiskFull, ObjectRef::new(ObjectKind::Volume, name));
        let (mut observed, mut found, at) = (Observations::default(), Detection::default(), Timestamp(0));
        for (name, percentages) in
            [("full", [Some(50), Some(100)]), ("freed", [Some(100), Some(50)]), ("away", [Some(100), None])]
        {
            let trend = observed.disks.entry(key(name).object).or_default();
            for used in percentages {
                trend.record(used.map(|used| DiskSample { at, used: Bytes(used), free: Bytes(100 - used) }));
            }
        }
        let (state, settings) = (&api::ClusterState::default(), &|_| AlertSettings::default());
        detect(&Inputs { state, observed: &observed, settings, firing: &[].into(), now: at, wall: at }, &mut found);
        let texts = Vec::from_iter(found.symptoms.values().map(|one| [one.summary.as_str(), one.next_command.as_str()]));
        assert_eq!(texts, [["volume full is full", "roost volume show full"]]);
        assert_eq!(Vec::from_iter(found.unknown), [key("away")]);
    }

    #[test]
    fn a_disk_that_its_agent_reports_is_full_with_or_without_a_code() {
        let sentence = "the disk of this server is nearly full: less than 1 GiB or 9 files are left";
        let coded = serde_json::json!([{"code": "disk_nearly_full", "facts": {"space": "1 GiB", "files": "9"}}]);
        for (text, coded) in [("other words", coded), (sentence, serde_json::json!([]))] {
            let report = serde_json::json!({
                "server": "s1", "generation": 1, "instances": {}, "problems": [text], "coded_problems": coded,
            });
            let (mut state, mut observed) = (api::ClusterState::default(), Observations::default());
            state.record_report(std::sync::Arc::new(api::json::from_value(report).unwrap()));
            observed.disks.insert(ObjectRef::new(ObjectKind::Server, "s1"), DiskTrend::default());
            let (mut found, at, settings) = (Detection::default(), Timestamp(0), &|_| AlertSettings::default());
            detect(&Inputs { state: &state, observed: &observed, settings, firing: &[].into(), now: at, wall: at }, &mut found);
            let texts = Vec::from_iter(found.symptoms.values().map(|one| [one.summary.as_str(), one.cause.as_str()]));
            assert_eq!(texts, [["the disk of s1 is full", "less than 1 GiB or 9 files are left"]]);
        }
    }

    #[test]
    fn only_steady_growth_is_forecast() {
        assert_eq!(problem(60, false, |minute| 400 + minute * 2), Some("will soon be full"));
        assert_eq!(problem(60, false, |minute| 400 + minute), None, "nine hours are left");
        assert_eq!(problem(90, false, |minute| 400 + minute / 5 + if minute > 40 { 400 } else { 0 }), None, "one download");
        assert_eq!(problem(90, false, |minute| 400 + minute % 15 * 20), None, "a log that is rotated");
    }

    #[test]
    fn a_firing_alert_survives_a_small_drop_and_a_short_history() {
        assert_eq!([false, true].map(|firing| problem(2, firing, |_| 890)), [None, Some("is nearly full")]);
        assert_eq!([false, true].map(|firing| problem(2, firing, |minute| 400 + minute * 2)), [None, Some("will soon be full")]);
        assert_eq!(problem(2, true, |_| 870), None);
    }

    #[test]
    fn a_clean_up_ends_the_forecast_of_a_firing_alert() {
        let (mut trend, mut found) = (DiskTrend::default(), Vec::new());
        for (minute, used) in (0..).zip([100, 1_000, 400, 400, 450]) {
            trend.record(Some(DiskSample { at: Timestamp(minute * 60_000), used: Bytes(used), free: Bytes(1_000 - used) }));
            found.push(trend.problem(&AlertSettings::default(), true).map(|(what, _)| what));
        }
        assert_eq!(found, [None, Some("is full"), None, None, Some("will soon be full")]);
    }
}
