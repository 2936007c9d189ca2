//! Translates the schedule of a CronJob to an expression that has the same times in Roost.
//!
//! Kubernetes differs in three ways. `5/10` means every tenth value from 5 on, a step may exceed its range, and a day or weekday
//! with a step counts as restricted, so that either of the two may match.

use api::primitives::duration::{Dialect, MILLISECOND};
use plan::workload::cron::INTERVAL_MIN;

/// One of the five fields of an expression.
struct Field {
    first: u32,
    last: u32,
    /// The names of the values from `first` on.
    names: &'static [&'static str],
    is_day: bool,
}

const MONTHS: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const FIELDS: [Field; 5] = [
    Field { first: 0, last: 59, names: &[], is_day: false },
    Field { first: 0, last: 23, names: &[], is_day: false },
    Field { first: 1, last: 31, names: &[], is_day: true },
    Field { first: 1, last: 12, names: MONTHS, is_day: false },
    Field { first: 0, last: 6, names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"], is_day: true },
];

/// Returns Roost's form of a schedule. One that Kubernetes would refuse is left for Roost's own parser to judge.
pub(super) fn translate(schedule: &str) -> String {
    let schedule = schedule.trim();
    let translated = match schedule.strip_prefix("@every ") {
        Some(interval) => every(interval),
        None => five_fields(schedule),
    };
    translated.unwrap_or_else(|| schedule.replace('?', "*").replace("@midnight", "@daily"))
}

/// Kubernetes cuts an interval to whole seconds, and starts at most one Job a minute.
fn every(interval: &str) -> Option<String> {
    let length = Dialect::Dockerfile.nanoseconds(interval.strip_prefix(['+', '-']).unwrap_or(interval))?;
    let seconds = if interval.starts_with('-') { 0 } else { length / MILLISECOND / 1000 };
    Some(format!("@every {}s", seconds.max(u128::from(INTERVAL_MIN.0 / 1000))))
}

fn five_fields(schedule: &str) -> Option<String> {
    let texts: [&str; 5] = schedule.split_whitespace().collect::<Vec<_>>().try_into().ok()?;
    let translated: Option<Vec<String>> = FIELDS.iter().zip(texts).map(|(field, text)| field.list(text)).collect();
    Some(translated?.join(" "))
}

impl Field {
    fn list(&self, text: &str) -> Option<String> {
        let items: Vec<String> =
            text.split(',').filter(|item| !item.is_empty()).map(|item| self.range(item)).collect::<Option<_>>()?;
        Some(if items.iter().any(|item| item == "*") { "*".to_owned() } else { items.join(",") })
    }

    fn range(&self, text: &str) -> Option<String> {
        let (range, step) = text.split_once('/').map_or((text, None), |(range, step)| (range, Some(step)));
        let (low, high) = range.split_once('-').map_or((range, None), |(low, high)| (low, Some(high)));
        let is_all = matches!(low, "*" | "?");
        let start = if is_all { self.first } else { self.value(low)? };
        let end = match high.filter(|_| !is_all) {
            Some(high) => self.value(high)?,
            None if is_all || step.is_some() => self.last,
            None => start,
        };
        let step: u32 = step.map_or(Some(1), |step| step.parse().ok()).filter(|step| *step > 0 && start <= end)?;
        Some(match step {
            1 if is_all => "*".to_owned(),
            _ if step > end - start => start.to_string(),
            1 => format!("{start}-{end}"),
            _ if is_all && !self.is_day => format!("*/{step}"),
            _ => format!("{start}-{end}/{step}"),
        })
    }

    fn value(&self, text: &str) -> Option<u32> {
        let named = self.names.iter().zip(self.first..).find(|(name, _)| name.eq_ignore_ascii_case(text));
        named.map(|(_, value)| value).or_else(|| text.parse().ok()).filter(|value| (self.first..=self.last).contains(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Timestamp, spec::Schedule};
    use plan::workload::cron::Times;

    #[test]
    fn a_schedule_runs_at_the_times_of_kubernetes() {
        let friday = Timestamp::parse("2027-01-01T00:00:00Z").unwrap();
        for (schedule, expected) in [
            ("0/25 * * * *", ["01 00:25", "01 00:50", "01 01:00"]),
            ("15 2/12 ? * *", ["01 02:15", "01 14:15", "02 02:15"]),
            ("*/90 * * * *", ["01 01:00", "01 02:00", "01 03:00"]),
            ("0 0 */10 * mon", ["04 00:00", "11 00:00", "18 00:00"]),
            ("0  0 *,5 JAN/6 2/4,", ["02 00:00", "05 00:00", "09 00:00"]),
            ("0 0 * * 7", ["03 00:00", "10 00:00", "17 00:00"]),
            ("@midnight", ["02 00:00", "03 00:00", "04 00:00"]),
            ("@every 1.5h", ["01 01:30", "01 03:00", "01 04:30"]),
        ] {
            let translated: Schedule = api::json::from_value(serde_json::json!({"cron": translate(schedule)})).unwrap();
            let times = Times::parse(&translated).unwrap();
            let seen: Vec<_> = times.following(friday).take(3).map(|at| times.format(at)[12..20].to_owned()).collect();
            assert_eq!(seen, expected, "{schedule}");
        }
        assert_eq!(["@every -5m", "@every 90500ms", "5-1 * * * *"].map(translate), ["@every 60s", "@every 90s", "5-1 * * * *"]);
    }
}
