//! Runs a shop with PostgreSQL, a worker and uploads through changes and faults, and judges it as its visitor and its operator would.
//!
//! The events come in the order of `ROOST_TEST_SEED`, and each comes at least once however short the run is.
//! `ROOST_SOAK_EVENTS=reboot,power` selects the events whose names start with one of the words.

mod events;
mod overload;
mod shop;
mod verdict;
mod visitor;

use super::seconds;
use crate::managers::fixture::Cluster;
use base::env::now_millis;
use events::{EVENTS, Event};
use lab::{Inbox, Rng, command_line::ok};
use shop::{Shop, run};
use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
};
use verdict::{Alert, Period, Record};

fn selected_events() -> Vec<Event> {
    let wanted = std::env::var("ROOST_SOAK_EVENTS").unwrap_or_default();
    for word in wanted.split(',') {
        let names = EVENTS.map(|event| event.name);
        assert!(names.iter().any(|name| name.starts_with(word)), "{word:?} starts none of {names:?}");
    }
    EVENTS.into_iter().filter(|event| wanted.split(',').any(|word| event.name.starts_with(word))).collect()
}

struct Soak<'a> {
    shop: Shop<'a>,
    inbox: Inbox,
    began: u64,
    periods: Vec<Period>,
    /// The alerts that the webhook has received, by their ids.
    alerts: BTreeMap<String, Alert>,
    mistakes: Vec<String>,
}

impl Soak<'_> {
    /// Runs a step. If it panics, this notes a mistake and returns nothing, so that one failure does not cost the rest of the hour.
    fn attempt<T>(&mut self, what: &str, step: impl FnOnce(&Shop<'_>) -> T) -> Option<T> {
        let result = catch_unwind(AssertUnwindSafe(|| step(&self.shop)));
        if let Err(panic) = &result {
            let message = panic.downcast_ref::<String>().and_then(|text| text.lines().next()).unwrap_or_default();
            self.mistakes.push(format!("{what} failed at {} s: {message}", self.elapsed()));
        }
        result.ok()
    }

    fn elapsed(&self) -> u64 {
        (now_millis() - self.began) / 1000
    }

    /// Returns what was observed so far, and prints the new alerts.
    fn record(&mut self) -> Record {
        for message in self.inbox.take() {
            let text = |key: &str| message.alert[key].as_str().unwrap_or_default().to_owned();
            if message.kind == "alert.firing" {
                eprintln!("soak:   alert at {} s: {}", message.received.saturating_sub(self.began) / 1000, text("summary"));
                let fired = Alert { condition: text("condition"), fired: message.received, resolved: None };
                self.alerts.entry(text("id")).or_insert(fired);
            } else if let ("alert.resolved", Some(alert)) = (message.kind.as_str(), self.alerts.get_mut(&text("id"))) {
                alert.resolved = Some(message.received);
            }
        }
        let (orders, uploads) = (self.shop.orders.visits(), self.shop.uploads.visits());
        Record { orders, uploads, periods: self.periods.clone(), alerts: self.alerts.values().cloned().collect() }
    }

    /// Lets an event happen, and prints its line. Returns whether the cluster has recovered.
    fn meet(&mut self, event: Event) -> bool {
        let (began, second) = (now_millis(), self.elapsed());
        let before = self.attempt("reading the volume", |shop| shop.volume());
        let outcome = if self.attempt(event.name, event.happen).is_some() { "ok" } else { "FAILED" };
        let has_recovered =
            self.attempt(&format!("the recovery from {}", event.name), |shop| shop.wait_until_recovered()).is_some();
        let after = self.attempt("reading the volume", |shop| shop.volume());
        let has_failed_over = before.zip(after).is_some_and(|(before, after)| after.epoch > before.epoch && after.failed_over);
        self.periods.push(Period { event: event.name, began, ended: now_millis(), has_failed_over });
        let (figures, note) = (self.record().figures(began), if has_failed_over { "; the uploads failed over" } else { "" });
        eprintln!("soak: {second} to {} s: {} {outcome}; {figures}{note}", self.elapsed(), event.name);
        self.explain_silent_outages(began);
        has_recovered
    }

    /// Prints the alerts and the cluster's events, if an outage since `began` has no alert yet. The logs that a failed test prints
    /// cover only its last seconds.
    fn explain_silent_outages(&mut self, began: u64) {
        let record = self.record();
        for span in record.silent_spans().into_iter().filter(|span| span.end >= began) {
            eprintln!("soak:   no alert yet for the outage {span:?}; the alerts: {:?}", record.alerts);
            let line = format!("events --since {}s", (now_millis() - span.start.min(began)) / 1000 + 1);
            self.attempt(&line, |shop| eprintln!("{}", run(shop.lab, &line)));
        }
    }

    /// Meets all events, and then further ones until the time is over. Returns whether the cluster has recovered from each.
    fn meet_all(&mut self, mut events: Vec<Event>, mut rng: Rng) -> bool {
        let seconds = seconds();
        while self.periods.len() < events.len() || self.elapsed() < seconds {
            let index = self.periods.len() % events.len();
            if index == 0 {
                rng.shuffle(&mut events);
            }
            if !self.meet(events[index]) {
                return false;
            }
        }
        true
    }
}

#[test]
#[ignore = "long: runs for an hour"]
fn a_shop_keeps_its_data_and_reports_each_long_outage() {
    let (events, rng) = (selected_events(), Rng(lab::seed()));
    let cluster = &Cluster::up(3);
    // The delay of alerts keeps its default. The machine's own disk may be nearly full.
    ok(&cluster.lab, "alert settings --resolve-after 15s --disk-percent 100");
    let (inbox, shop) = (Inbox::start(&cluster.lab), Shop::open(cluster));
    let mut soak = Soak { shop, inbox, began: now_millis(), periods: Vec::new(), alerts: BTreeMap::new(), mistakes: Vec::new() };
    if !(soak.attempt("the start", |shop| shop.wait_until_recovered()).is_some() && soak.meet_all(events, rng)) {
        for line in ["why shop", "drill", "alert list", "server reboot --all --dry-run", "ls"] {
            soak.attempt(line, |shop| eprintln!("{}", run(shop.lab, line)));
        }
    }
    soak.shop.orders.stop();
    soak.shop.uploads.stop();

    let record = soak.record();
    eprintln!("soak: {} events in {} s; {}", record.periods.len(), soak.elapsed(), record.figures(0));
    let stored = soak.attempt("reading the data", |shop| shop.stored());
    if let Some(stored) = &stored {
        let lost = verdict::acknowledged(&record.uploads).count() - stored.uploads.len();
        eprintln!(
            "soak: the shop has {} orders and {} uploads, and has lost {lost} uploads",
            stored.orders.len(),
            stored.uploads.len()
        );
        soak.mistakes.extend(record.losses(stored));
    }
    soak.mistakes.extend(record.silent_outages());
    assert!(soak.mistakes.is_empty(), "{}\n{}", soak.mistakes.join("\n"), record.figures(0));
}
