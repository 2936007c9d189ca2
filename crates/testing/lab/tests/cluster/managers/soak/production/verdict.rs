//! Judges a run from what its visitor, its webhook and its data show. All times are in milliseconds.

use std::{collections::BTreeSet, fmt::Write as _, ops::Range};

/// The longest outage that needs no alert.
const SILENT_OUTAGE_MAX: u64 = 90_000;
/// How long after the end of an outage its alert may arrive, because a delivery is repeated with a back-off.
const DELIVERY_TIME: u64 = 30_000;
/// The longest period of writes that the fail-over of a volume may lose with `--ha`.
const RPO: u64 = 60_000;
/// The condition that stays for five minutes after the errors. It therefore counts only for an outage during which it has fired.
const SITE_ERRORS: &str = "site_errors";
/// The other conditions that report an outage or its cause. A failed backup, for example, does not.
pub const OUTAGE_CONDITIONS: [&str; 9] = [
    "site_down",
    "database_down",
    "database_unwritable",
    "crash_loop",
    "disk_failing",
    "disk_full",
    "server_lost",
    "path_broken",
    "quorum_lost",
];

/// One request, which stores the order or the upload with this number.
#[derive(Clone, Debug)]
pub struct Visit {
    pub number: u64,
    pub began: u64,
    pub ended: u64,
    /// Why the request was not acknowledged.
    pub error: Option<String>,
}

/// An event, from its start until the cluster had recovered.
#[derive(Clone, Debug)]
pub struct Period {
    pub event: &'static str,
    pub began: u64,
    pub ended: u64,
    /// Whether the volume of the uploads failed over. A move is no fail-over.
    pub has_failed_over: bool,
}

/// An alert, with the times at which the webhook received its messages.
#[derive(Clone, Debug)]
pub struct Alert {
    pub condition: String,
    pub fired: u64,
    pub resolved: Option<u64>,
}

/// What was observed during a run.
#[derive(Clone, Debug, Default)]
pub struct Record {
    pub orders: Vec<Visit>,
    pub uploads: Vec<Visit>,
    pub periods: Vec<Period>,
    pub alerts: Vec<Alert>,
}

/// The numbers that the application has after a run.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    pub orders: BTreeSet<u64>,
    /// The orders whose job the worker has finished.
    pub invoices: BTreeSet<u64>,
    /// The uploads whose content is intact.
    pub uploads: BTreeSet<u64>,
}

/// The time from the start of a failed request to the next answer to a request of its kind, or else to the last request's end.
struct Outage<'a> {
    kind: &'static str,
    began: u64,
    ended: u64,
    /// When the first request failed. That request may have begun just before the event that broke it.
    noticed: u64,
    error: &'a str,
}

impl Outage<'_> {
    fn length(&self) -> u64 {
        self.ended - self.began
    }

    /// Whether the operator had this alert when the outage became too long, or got it later during the outage.
    fn is_reported_by(&self, alert: &Alert) -> bool {
        let is_relevant = OUTAGE_CONDITIONS.contains(&alert.condition.as_str())
            || (alert.condition == SITE_ERRORS && alert.fired >= self.began);
        is_relevant
            && alert.fired <= self.ended + DELIVERY_TIME
            && alert.resolved.is_none_or(|resolved| resolved >= self.began + SILENT_OUTAGE_MAX)
    }
}

fn outages<'a>(kind: &'static str, visits: &'a [Visit]) -> Vec<Outage<'a>> {
    let outage = |run: &'a [Visit]| {
        let (first, last) = (run.first()?, run.last()?);
        Some(Outage { kind, began: first.began, ended: last.ended, noticed: first.ended, error: first.error.as_deref()? })
    };
    visits.split_inclusive(|visit| visit.error.is_none()).filter_map(outage).collect()
}

pub fn acknowledged(visits: &[Visit]) -> impl Iterator<Item = &Visit> {
    visits.iter().filter(|visit| visit.error.is_none())
}

fn lost<'a>(visits: &'a [Visit], present: &BTreeSet<u64>) -> Vec<&'a Visit> {
    acknowledged(visits).filter(|visit| !present.contains(&visit.number)).collect()
}

/// Removes the lost uploads that a fail-over explains. Each explains one RPO of writes, up to the last loss in its period.
fn remove_explained(lost: &mut Vec<&Visit>, periods: &[Period]) {
    // A fail-over can lose writes from the end of the previous period, so the later one goes first.
    for period in periods.iter().rev().filter(|period| period.has_failed_over) {
        let last = lost.iter().map(|visit| visit.began).filter(|began| *began <= period.ended).fold(period.began, u64::max);
        lost.retain(|visit| visit.began > period.ended || visit.ended + RPO < last);
    }
}

impl Record {
    fn outages(&self) -> Vec<Outage<'_>> {
        outages("orders", &self.orders).into_iter().chain(outages("uploads", &self.uploads)).collect()
    }

    /// Returns the last event that had begun at this time.
    fn event_at(&self, time: u64) -> &'static str {
        self.periods.iter().rfind(|period| period.began <= time).map_or("the start", |period| period.event)
    }

    fn describe_outage(&self, outage: &Outage<'_>) -> String {
        let event = self.event_at(outage.noticed);
        let (seconds, tenths) = (outage.length() / 1000, outage.length() % 1000 / 100);
        format!("{seconds}.{tenths} s without {}, caused by {event} ({:.80})", outage.kind, outage.error)
    }

    fn describe_loss(&self, what: &str, lost: &[&Visit]) -> Option<String> {
        let (first, last) = (lost.first()?, lost.last()?);
        let [from, to] = [first, last].map(|visit| format!("{} (at or after {})", visit.number, self.event_at(visit.ended)));
        Some(format!("{} acknowledged {what} are lost, from {from} to {to}", lost.len()))
    }

    /// Returns the share of answered requests and the longest outage, among the requests that ended at `since` or later.
    pub fn figures(&self, since: u64) -> String {
        let visits = Vec::from_iter(self.orders.iter().chain(&self.uploads).filter(|visit| visit.ended >= since));
        let answered = visits.iter().filter(|visit| visit.error.is_none()).count();
        let share = answered * 10_000 / visits.len().max(1);
        let mut text = format!("{answered} of {} requests answered ({}.{:02} %)", visits.len(), share / 100, share % 100);
        let outages = self.outages();
        if let Some(longest) = outages.iter().filter(|outage| outage.ended >= since).max_by_key(|outage| outage.length()) {
            write!(text, "; longest outage: {}", self.describe_outage(longest)).unwrap();
        }
        text
    }

    /// Returns the outages that need an alert and have none.
    fn silent(&self) -> impl Iterator<Item = Outage<'_>> {
        let long = self.outages().into_iter().filter(|outage| outage.length() > SILENT_OUTAGE_MAX);
        long.filter(|outage| !self.alerts.iter().any(|alert| outage.is_reported_by(alert)))
    }

    pub fn silent_outages(&self) -> Vec<String> {
        self.silent().map(|outage| format!("no alert reported {}", self.describe_outage(&outage))).collect()
    }

    pub fn silent_spans(&self) -> Vec<Range<u64>> {
        self.silent().map(|outage| outage.began..outage.ended).collect()
    }

    /// Describes the data that is missing, apart from the uploads that a fail-over may lose.
    pub fn losses(&self, stored: &Stored) -> Vec<String> {
        let mut unexplained = lost(&self.uploads, &stored.uploads);
        remove_explained(&mut unexplained, &self.periods);
        let waiting = Vec::from_iter(stored.orders.difference(&stored.invoices));
        let found = [
            self.describe_loss("orders", &lost(&self.orders, &stored.orders)),
            self.describe_loss("uploads that no fail-over explains", &unexplained),
            waiting.first().map(|first| format!("the worker has not finished {} jobs, from {first} on", waiting.len())),
        ];
        found.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one request in each of 600 seconds, with the second as its number. Those in `failing` are not answered.
    fn visits(failing: &Range<u64>) -> Vec<Visit> {
        let error = |second: u64| failing.contains(&second).then(|| "refused".to_owned());
        (0..600).map(|number| Visit { number, began: number * 1000, ended: number * 1000, error: error(number) }).collect()
    }

    /// Returns a run with a power cut from second 200 to 300, and a deployment from 400 to 450. Only orders fail.
    fn record(failing: Range<u64>) -> Record {
        let periods = vec![
            Period { event: "cut", began: 200_000, ended: 300_000, has_failed_over: true },
            Period { event: "deploy", began: 400_000, ended: 450_000, has_failed_over: false },
        ];
        Record { orders: visits(&failing), uploads: visits(&(0..0)), periods, alerts: Vec::new() }
    }

    fn without(missing: Range<u64>) -> BTreeSet<u64> {
        (0..600).filter(|number| !missing.contains(number)).collect()
    }

    fn stored(orders: Range<u64>, uploads: Range<u64>) -> Stored {
        Stored { orders: without(orders.clone()), invoices: without(orders), uploads: without(uploads) }
    }

    #[test]
    fn only_an_order_that_was_not_acknowledged_may_be_missing() {
        let record = record(200..210);
        assert!(record.losses(&stored(0..0, 0..0)).is_empty() && record.losses(&stored(200..210, 0..0)).is_empty());
        assert_eq!(
            record.losses(&stored(199..211, 0..0)),
            ["2 acknowledged orders are lost, from 199 (at or after the start) to 210 (at or after cut)"]
        );
    }

    #[test]
    fn every_stored_order_needs_its_invoice() {
        let stored = Stored { invoices: without(205..207), ..stored(0..0, 0..0) };
        assert_eq!(record(200..210).losses(&stored), ["the worker has not finished 2 jobs, from 205 on"]);
    }

    #[test]
    fn only_a_fail_over_may_lose_uploads_and_only_one_minute_of_them() {
        let is_allowed = |missing: Range<u64>| record(0..0).losses(&stored(0..0, missing)).is_empty();
        assert!(is_allowed(140..201) && is_allowed(155..216));
        assert!(!is_allowed(139..150) && !is_allowed(154..216) && !is_allowed(301..302) && !is_allowed(399..401));
    }

    #[test]
    fn two_fail_overs_in_a_row_each_explain_their_own_losses() {
        let mut record = record(0..0);
        record.periods[1] = Period { event: "cut", began: 300_000, ended: 400_000, has_failed_over: true };
        let uploads = &without(190..200) & &without(290..300);
        assert!(record.losses(&Stored { uploads, ..stored(0..0, 0..0) }).is_empty());
    }

    #[test]
    fn an_outage_of_over_90_seconds_needs_an_alert() {
        assert!(record(200..290).silent_outages().is_empty());
        assert_eq!(record(200..291).silent_outages(), ["no alert reported 91.0 s without orders, caused by cut (refused)"]);
        assert_eq!(record(200..291).silent_spans().pop(), Some(200_000..291_000));
        assert_eq!(record(500..600).silent_outages().len(), 1, "an outage that never ends counts too");
    }

    #[test]
    fn an_alert_counts_only_if_it_can_be_about_the_outage() {
        let counts = |condition: &str, fired: u64, resolved: Option<u64>| {
            let alert = Alert { condition: condition.to_owned(), fired: fired * 1000, resolved: resolved.map(|at| at * 1000) };
            Record { alerts: vec![alert], ..record(200..320) }.silent_outages().is_empty()
        };
        assert!(counts("site_down", 260, Some(335)) && counts("server_lost", 150, None) && counts("site_errors", 350, None));
        assert!(!counts("site_down", 351, None) && !counts("site_down", 100, Some(215)));
        assert!(!counts("site_errors", 150, None) && !counts("backup_failed", 260, None));
    }

    #[test]
    fn the_figures_name_the_event_of_the_longest_outage() {
        let mut record = Record { uploads: visits(&(400..412)), ..record(200..210) };
        record.uploads[400].began = 399_500;
        assert_eq!(
            record.figures(0),
            "1178 of 1200 requests answered (98.16 %); longest outage: 12.5 s without uploads, caused by deploy (refused)"
        );
        assert_eq!(record.figures(500_000), "200 of 200 requests answered (100.00 %)");
        assert_eq!(Record::default().figures(0), "0 of 0 requests answered (0.00 %)");
    }
}
