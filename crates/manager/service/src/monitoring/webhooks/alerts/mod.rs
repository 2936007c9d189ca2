//! The worker that delivers alerts to one webhook or channel.
//!
//! There is no queue. Before each attempt, the worker compares the published alerts with the receiver's [`Ledger`], which it
//! stores after each message. A message is repeated only if the leader stops between sending it and storing the ledger.

mod ledger;
mod services;
mod text;

pub use ledger::Ledger;

use super::{
    receiver::{Receiver, Source},
    retry::Action,
};
use api::{
    Timestamp,
    alert::{Alert, Condition},
    cluster::store_key,
    object::ObjectRef,
    resource::{ChannelType, Kind, Record, Spec},
};
use cluster::{Cluster, Write, clock, codec::encode};
use ledger::{Notice, Phase};
use services::Attempt;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use wire::delivery::Failure;

/// The time after which Alertmanager gets its alerts again. It forgets them when it restarts.
const RESEND_INTERVAL: Duration = Duration::from_secs(55);
/// The time between two attempts to read a ledger.
const READ_RETRY: Duration = Duration::from_secs(5);

/// The alerts of the latest evaluation, or `None` before the first.
pub type Published = watch::Receiver<Option<Arc<Vec<Alert>>>>;

struct Worker<'a> {
    receiver: &'a Receiver,
    ledger: Ledger,
    is_stored: bool,
    /// The number of attempts that have failed in a row, and the time of the first.
    failing: Option<(u32, Timestamp)>,
    next_resend: Instant,
}

/// Delivers alerts until the receiver is deleted, or until nothing is due and nothing more can be published. A change of the
/// receiver cuts short a delay, but never an attempt, whose outcome would then be unknown.
pub async fn run(receiver: &Receiver, mut published: Published) {
    let key = format!("{}alerts/{}/{}", store_key::WEBHOOKS, receiver.first.spec.kind().as_str(), receiver.first.name);
    let ledger = read_ledger(receiver, &key).await.unwrap_or_else(|| Ledger::new(&receiver.first));
    receiver.disable(ledger.disabled.unwrap_or_default());
    let mut worker = Worker { receiver, ledger, is_stored: true, failing: None, next_resend: base::env::timer() };
    while let Some(record) = receiver.record() {
        let alerts = published.borrow_and_update().clone();
        let pause = match alerts.filter(|_| !receiver.is_disabled(&record)) {
            Some(alerts) => worker.send_next(&record, &alerts).await,
            None => None,
        };
        if !worker.is_stored {
            worker.is_stored = receiver.commit(encode(&worker.ledger).map(|value| Write::Put { key: key.clone(), value })).await;
        }
        tokio::select! {
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            changed = published.changed(), if pause.is_none() => if changed.is_err() { return },
            () = receiver.changed(&record) => worker.failing = None,
        }
    }
    receiver.commit(Ok(Write::Delete { key })).await;
}

/// Reads a receiver's ledger. It waits for a store that fails, because an empty ledger would announce every alert again.
async fn read_ledger(receiver: &Receiver, key: &str) -> Option<Ledger> {
    let Source::Store(cluster) = &receiver.source else { return None };
    loop {
        let created = receiver.record()?.created;
        match cluster.get(key).await {
            Ok(entry) => return serde_json::from_slice::<Ledger>(&entry?.value).ok().filter(|ledger| ledger.created == created),
            Err(error) => tracing::warn!(key, %error, "the progress of deliveries cannot be read"),
        }
        sleep(READ_RETRY).await;
    }
}

impl Worker<'_> {
    /// Sends the next message, if one is due. Returns the time to wait before another.
    async fn send_next(&mut self, record: &Record, alerts: &[Alert]) -> Option<Duration> {
        self.is_stored &= !self.ledger.follow(record);
        let now = clock::now();
        let due = self.ledger.due(record, alerts, now);
        if due.is_empty() {
            return self.resend(record, alerts).await;
        }
        let (count, action) = self.attempt(record, &due).await;
        if let Action::Continue | Action::Drop = action {
            // The record may have been changed under a leader whose clock is ahead.
            let at = if action == Action::Drop { now.max(record.changed) } else { now };
            due[..count].iter().for_each(|notice| self.ledger.note(notice, action == Action::Continue, at));
            self.ledger.compact(record, alerts, now);
            self.is_stored = false;
        }
        Some(if let Action::Retry(pause) = action { pause } else { Duration::ZERO }.max(services::spacing(record)))
    }

    /// Sends Alertmanager its alerts again, if it is time. Returns the delay after a failure.
    async fn resend(&mut self, record: &Record, alerts: &[Alert]) -> Option<Duration> {
        let is_alertmanager = matches!(&record.spec, Spec::Channel(channel) if channel.kind == ChannelType::Alertmanager);
        if is_alertmanager && base::env::timer() >= self.next_resend {
            let mut rest = self.ledger.repeated(record, alerts, clock::now());
            while !rest.is_empty() && !self.receiver.is_disabled(record) {
                match self.attempt(record, &rest).await {
                    (_, Action::Retry(pause)) => return Some(pause),
                    (count, _) => drop(rest.drain(..count)),
                }
            }
            self.next_resend = base::env::timer() + RESEND_INTERVAL;
        }
        self.failing = None;
        None
    }

    /// Tries to send one message. Returns how many of the first notices it covers, and what follows.
    async fn attempt(&mut self, record: &Record, notices: &[Notice<'_>]) -> (usize, Action) {
        let (source, now) = (&self.receiver.source, clock::now());
        let (count, outcome) = Box::pin(Attempt { state: &source.state(), keys: source.keys(), record, now }.send(notices)).await;
        let (failed, since) = self.failing.take().unwrap_or((0, now));
        let action = self.receiver.conclude(record, outcome, failed + 1, since);
        match action {
            Action::Retry(_) => self.failing = Some((failed + 1, since)),
            Action::Disable => (self.ledger.disabled, self.is_stored) = (Some(record.generation), false),
            Action::Continue | Action::Drop => {}
        }
        (count, action)
    }
}

/// Sends a channel a test message in the form of an alert.
pub async fn send_test(cluster: &Cluster, record: &Record, actor: &str) -> Result<(), Failure> {
    let (state, now, project_id) = (cluster.state(), clock::now(), record.name.project());
    let alert = Alert {
        id: format!("test-{}", now.0),
        condition: Condition::Unknown,
        project: state.projects.name_of(project_id).unwrap_or_default().to_owned(),
        project_id,
        object: ObjectRef::new(Kind::Channel, &record.name),
        summary: format!("channel {} receives messages", record.name),
        cause: format!("{actor} asked for a test message"),
        consequences: Vec::new(),
        last_lines: Vec::new(),
        next_command: "roost channel status".to_owned(),
        fired: now,
        resolved: None,
        silenced_until: None,
    };
    Attempt { state: &state, keys: cluster.keys(), record, now }.send(&[Notice { phase: Phase::Test, alert: &alert }]).await.1
}
