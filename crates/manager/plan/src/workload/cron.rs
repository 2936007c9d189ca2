//! Computes the times of a schedule from its cron expression and its time zone.
//!
//! The rules at clock changes are Vixie cron's. An expression whose minute and hour have no `*` and no step names fixed times.
//! Such a time runs once in a repeated hour, and right after the gap in a skipped one. Other expressions follow real time.

use api::{Error, Result, Span, Timestamp, spec::Schedule};
use croner::{
    Cron,
    parser::{CronParser, FixedTimeRule, Seconds, Year},
};
use jiff::{
    ZonedDateTime,
    tz::{TimeZone, TimeZoneDatabase},
};

/// The maximum length of an expression in bytes. One that lists every value of every field is shorter.
const EXPRESSION_MAX: usize = 512;

/// The shortest interval of `@every`. The name of a run has its minute.
pub const INTERVAL_MIN: Span = Span::seconds(60);

/// A parsed schedule.
pub struct Times {
    rule: Rule,
    zone: TimeZone,
}

enum Rule {
    Cron(Box<Cron>),
    /// The multiples of this number of milliseconds since 1970.
    Every(u64),
}

impl Rule {
    fn parse(text: &str) -> Result<Self> {
        if let Some(interval) = text.strip_prefix("@every ") {
            let interval = interval.parse::<Span>().ok().filter(|interval| *interval >= INTERVAL_MIN);
            let invalid = || Error::usage(format!("{text:?} needs an interval of at least a minute, as in '@every 90m'"));
            return interval.map(|interval| Self::Every(interval.0)).ok_or_else(invalid);
        }
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed);
        let cron = parser.fixed_time_rule(FixedTimeRule::NoWildcard).build().parse(text).map_err(|error| {
            let message =
                format!("{text:?} is not a cron expression: write minute, hour, day, month and weekday, as in '0 3 * * *'");
            Error::usage(message).detail(error.to_string())
        })?;
        Ok(Self::Cron(Box::new(cron)))
    }
}

impl Times {
    /// Parses a schedule. The zone comes from the database in the binary, so that every manager computes the same times.
    pub fn parse(schedule: &Schedule) -> Result<Self> {
        let text = schedule.cron.as_str();
        if text.len() > EXPRESSION_MAX || !text.is_ascii() {
            return Err(Error::usage(format!("a cron expression has at most {EXPRESSION_MAX} ASCII characters")));
        }
        let rule = Rule::parse(text)?;
        let zone = TimeZoneDatabase::bundled().get(schedule.zone()).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
            Error::usage(format!("{:?} is not a time zone: use a name such as UTC or Europe/Berlin", schedule.zone()))
        })?;
        Ok(Self { rule, zone })
    }

    /// Checks that a schedule is valid, and that its time will come.
    pub fn check(schedule: &Schedule, now: Timestamp) -> Result<()> {
        let never = || Error::usage(format!("the schedule {:?} never runs: no date has that day and month", schedule.cron));
        Self::parse(schedule)?.next(now).map(drop).ok_or_else(never)
    }

    /// Returns the first scheduled time that is later than `after`. The search ends at the year 5000.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        match &self.rule {
            Rule::Cron(cron) => {
                to_timestamp(&cron.find_next_occurrence(&self.local(after)?, false).ok()?).filter(|next| *next > after)
            }
            Rule::Every(interval) => (after.0 / interval + 1).checked_mul(*interval).map(Timestamp),
        }
    }

    /// Returns the scheduled times after `after`, in order.
    pub fn following(&self, after: Timestamp) -> impl Iterator<Item = Timestamp> {
        std::iter::successors(self.next(after), |at| self.next(*at))
    }

    /// Returns the scheduled times up to and including `until`, latest first.
    pub fn preceding(&self, until: Timestamp) -> impl Iterator<Item = Timestamp> {
        let latest = |until: Timestamp| match &self.rule {
            Rule::Cron(cron) => {
                to_timestamp(&cron.find_previous_occurrence(&self.local(until)?, true).ok()?).filter(|found| *found <= until)
            }
            Rule::Every(interval) => Some(Timestamp(until.0 - until.0 % interval)),
        };
        std::iter::successors(latest(until), move |at| latest(Timestamp(at.0.checked_sub(1)?)))
    }

    /// Formats a time in the schedule's zone, such as `Mon 2026-11-30 03:00 CET`.
    pub fn format(&self, at: Timestamp) -> String {
        self.local(at).map_or_else(|| at.to_string(), |local| local.strftime("%a %Y-%m-%d %H:%M %Z").to_string())
    }

    fn local(&self, at: Timestamp) -> Option<ZonedDateTime> {
        let instant = jiff::Timestamp::from_second(i64::try_from(at.0 / 1000).ok()?).ok()?;
        Some(ZonedDateTime::new(instant, self.zone.clone()))
    }
}

fn to_timestamp(time: &ZonedDateTime) -> Option<Timestamp> {
    u64::try_from(time.timestamp().as_millisecond()).ok().map(Timestamp)
}

/// Describes a schedule with its zone and its next five times, one per line.
pub fn describe(schedule: &Schedule, now: Timestamp) -> Vec<String> {
    let Ok(times) = Times::parse(schedule) else { return Vec::new() };
    let head = format!("runs at {:?} in the time zone {}, next:", schedule.cron, schedule.zone());
    std::iter::once(head).chain(times.following(now).take(5).map(|at| format!("  {}", times.format(at)))).collect()
}
