//! Injects partial faults into a shop on three servers, and compares what a visitor gets with what Roost tells its operator. The
//! test reads only `roost why`, the list of alerts and a webhook.
//!
//! `ROOST_FAULTS=text` runs only the faults whose names contain the text.

mod busy;
mod failover;
mod failover_clients;
mod faults;
mod shop;

use crate::ok;
use base::{env::now_millis, sync::IgnorePoison as _};
use faults::{FAULTS, Fault};
use lab::{Client, Inbox, Lab, OUTSIDE, RequestLoop, Requests, eventually};
use serde_json::Value;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    thread::sleep,
    time::Duration,
};

/// The time in which Roost must have repaired or reported a fault, in milliseconds.
const DEADLINE: u64 = 90_000;
/// The visitor fails for 30 s if each of three periods of this length has a failed request. It is served if the last one has none.
const PERIOD: u64 = 10_000;
/// How long the shop may take to recover. A site's errors are counted for five minutes.
const RECOVERY: Duration = Duration::from_secs(600);

/// A client outside the cluster that requests the shop's page up to four times a second.
struct Visitor {
    /// When each request ended, and whether it succeeded.
    results: Arc<Mutex<Vec<(u64, bool)>>>,
    _requests: RequestLoop,
}

impl Visitor {
    fn start(lab: &Lab) -> Self {
        let (results, entry) = (Arc::new(Mutex::new(Vec::new())), SocketAddr::from((lab.address("s1"), 80)));
        let shared = Arc::clone(&results);
        let requests = Requests::start_with(&lab.netns(OUTSIDE), move |_| {
            let is_served = Client::get_with_host(entry, shop::HOST).is_ok_and(|page| page.contains(shop::END_OF_PAGE));
            shared.lock().ignore_poison().push((now_millis(), is_served));
            sleep(Duration::from_millis(250));
            Ok(None)
        });
        Self { results, _requests: requests }
    }

    /// Whether requests ended in the period that lies `back` periods before now, and all succeeded.
    fn was_served(&self, back: u64) -> bool {
        let (end, results) = (now_millis() - back * PERIOD, self.results.lock().ignore_poison());
        let own =
            Vec::from_iter(results.iter().filter(|(at, _)| (end - PERIOD..end).contains(at)).map(|(_, is_served)| *is_served));
        !own.is_empty() && own.into_iter().all(|is_served| is_served)
    }
}

/// Returns the text of each alert that has fired since the last call. A message that was sent twice counts once.
fn take_fired(inbox: &Inbox) -> Vec<String> {
    let mut fired =
        Vec::from_iter(inbox.take().into_iter().filter(|message| message.kind == "alert.firing").map(|one| one.alert));
    fired.dedup_by_key(|alert| alert["id"].clone());
    fired.iter().map(|alert| format!("{} {} {}", alert["summary"], alert["cause"], alert["consequences"])).collect()
}

/// Returns the answer of `roost why` if its first line says that the shop is healthy.
fn claim_of_health(lab: &Lab) -> Option<String> {
    let answer = lab.roost(&["why", "shop"]).stdout;
    answer.lines().next().is_some_and(|first| first.contains("3 of 3 instances healthy")).then_some(answer)
}

fn wait_until_quiet(lab: &Lab, visitor: &Visitor) {
    eventually(RECOVERY, "the shop serves, and no alert fires", || {
        sleep(Duration::from_secs(3));
        (0..3).all(|back| visitor.was_served(back))
            && claim_of_health(lab).is_some()
            && lab.get::<Vec<Value>>(&["alert", "list"]).is_empty()
    });
}

/// Keeps a fault in place until the deadline, and returns what Roost has done wrong.
fn judge(lab: &Lab, visitor: &Visitor, inbox: &Inbox, fault: &Fault) -> Vec<String> {
    inbox.take();
    let (injected, mut false_claim) = (fault.injection.apply(lab), None);
    let began = now_millis();
    while now_millis() - began < DEADLINE {
        sleep(Duration::from_secs(2));
        let seconds = (now_millis() - began) / 1_000;
        if false_claim.is_none() && seconds >= 30 && (0..3).all(|back| !visitor.was_served(back)) {
            false_claim = claim_of_health(lab).map(|answer| format!("the visitor fails after {seconds} s, but: {answer}"));
        }
    }
    let (is_served, alerts) = (visitor.was_served(0), take_fired(inbox));
    drop(injected);
    eprintln!("{}: the visitor is served: {is_served}; alerts: {alerts:?}", fault.name);
    let names_cause = |alert: &String| fault.causes.iter().any(|cause| alert.to_lowercase().contains(cause));
    let verdict = match &alerts[..] {
        [_, _, ..] => Some(format!("{} alerts were sent: {alerts:#?}", alerts.len())),
        [alert] if names_cause(alert) => None,
        _ if is_served && !fault.needs_alert() => None,
        _ => Some(format!("it is not repaired, and no alert names one of {:?}: {alerts:?}", fault.causes)),
    };
    false_claim.into_iter().chain(verdict).map(|mistake| format!("{}: {mistake}", fault.name)).collect()
}

#[test]
#[ignore = "long: keeps each of 18 faults in place for 90 s"]
fn each_partial_fault_is_repaired_or_reported_with_its_cause() {
    let lab = &shop::deploy();
    // The delay of alerts keeps its default. The machine's own disk may be nearly full.
    ok(lab, "alert settings --resolve-after 15s --disk-percent 100");
    let (visitor, inbox, mut mistakes) = (Visitor::start(lab), Inbox::start(lab), Vec::new());
    let wanted = std::env::var("ROOST_FAULTS").unwrap_or_default();
    let chosen = Vec::from_iter(FAULTS.iter().filter(|fault| fault.name.contains(&wanted)));
    assert!(!chosen.is_empty(), "no fault has {wanted:?} in its name");
    for fault in chosen {
        wait_until_quiet(lab, &visitor);
        let found = judge(lab, &visitor, &inbox, fault);
        found.iter().for_each(|mistake| eprintln!("{mistake}"));
        mistakes.extend(found);
    }
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
    wait_until_quiet(lab, &visitor);
}
