//! Delivers events to webhooks, and alerts to webhooks and channels. Each receiver has its own workers, so a slow one does not
//! delay the others. Failed deliveries create no events, because those would be sent and fail in turn. A receiver that keeps
//! failing is one alert, whose delivery to that receiver shows when it works again.

mod alerts;
mod events;
mod heartbeat;
mod receiver;
mod retry;

pub use alerts::Ledger;
pub use events::Cursor;

use crate::state::records;
use admit::Actor;
use api::{
    ClusterState, Name,
    alert::Alert,
    problem::Problem,
    project::ProjectScope,
    resource::{
        Kind, Record, Records,
        webhook::{Deliveries, WebhookStatus, WebhookTest},
    },
};
use base::{supervise::Scope, sync::IgnorePoison as _};
use cluster::Cluster;
use futures_util::{FutureExt as _, StreamExt as _, future::join, stream::FuturesUnordered};
use receiver::{Receiver, Source};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::watch;
use wire::encryption::Keys;

/// How often a manager without a store looks for reminders and resends that are due.
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(15);

type Receivers = BTreeMap<(Kind, Name), Arc<Receiver>>;

/// The handle on the cluster's webhooks and channels. Cheap to clone.
#[derive(Clone)]
pub struct Webhooks {
    cluster: Cluster,
    /// The receivers whose workers run.
    receivers: Arc<Mutex<Receivers>>,
    alerts: watch::Sender<Option<Arc<Vec<Alert>>>>,
}

fn receiver_records(records: &Records) -> impl Iterator<Item = &Arc<Record>> {
    records.of_kind(Kind::Webhook).chain(records.of_kind(Kind::Channel))
}

impl Webhooks {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone(), receivers: Arc::default(), alerts: watch::Sender::new(None) }
    }

    fn receivers(&self) -> MutexGuard<'_, Receivers> {
        self.receivers.lock().ignore_poison()
    }

    /// Returns the delivery status of the webhooks or the channels in a scope.
    pub fn status(&self, kind: Kind, scope: ProjectScope) -> Vec<WebhookStatus> {
        let one = |record: &Arc<Record>| {
            let receiver = self.receivers().get(&(kind, record.name.clone())).cloned();
            let deliveries = receiver.map(|own| Deliveries { disabled: own.is_disabled(record), ..own.statistics().clone() });
            WebhookStatus { name: record.name.clone(), deliveries: deliveries.unwrap_or_default() }
        };
        self.cluster.state().records.in_scope(kind, scope).map(one).collect()
    }

    /// Returns the problems of the webhooks and channels that do not deliver.
    pub fn problems(&self) -> Vec<Problem> {
        let running: Vec<Arc<Receiver>> = self.receivers().values().cloned().collect();
        let problems = running.iter().filter_map(|receiver| {
            let record = receiver.record()?;
            let deliveries = Deliveries { disabled: receiver.is_disabled(&record), ..receiver.statistics().clone() };
            plan::diagnosis::due_work::of_receiver(&record, &deliveries)
        });
        problems.collect()
    }

    /// Hands the workers the committed result of an evaluation: the alerts that fire and those that resolved recently, with
    /// stored names. Call it after every evaluation, even if nothing changed, because it also drives reminders and heartbeats.
    pub fn publish_alerts(&self, alerts: Vec<Alert>) {
        self.alerts.send_replace(Some(Arc::new(alerts)));
    }

    /// Starts the supervisor that runs the workers of each webhook and channel.
    pub fn start(&self, scope: &Scope) {
        scope.component("webhooks", self.clone().supervise());
    }

    async fn supervise(self) -> Result<(), String> {
        let mut workers = FuturesUnordered::new();
        loop {
            let records = self.cluster.state().records;
            for record in receiver_records(&records) {
                if let Entry::Vacant(entry) = self.receivers().entry((record.spec.kind(), record.name.clone())) {
                    let receiver = entry.insert(Arc::new(Receiver::new(Source::Store(self.cluster.clone()), record)));
                    workers.push(self.serve(Arc::clone(receiver)).boxed());
                }
            }
            tokio::select! {
                Some(()) = workers.next() => {}
                () = self.cluster.wait_for(|cached| (!cached.state.records.is_same(&records)).then_some(())) => {}
            }
        }
    }

    /// Runs a receiver's workers until it is deleted.
    async fn serve(&self, receiver: Arc<Receiver>) {
        let kind = receiver.first.spec.kind();
        let other = match kind {
            Kind::Webhook => events::run(&self.cluster, &receiver).boxed(),
            _ => heartbeat::run(&receiver, self.alerts.subscribe()).boxed(),
        };
        join(other, alerts::run(&receiver, self.alerts.subscribe())).await;
        self.receivers().remove(&(kind, receiver.first.name.clone()));
    }

    /// Sends a test message to a webhook or channel, without retries.
    pub async fn send_test(&self, actor: &Actor, kind: Kind, name: &Name) -> api::Result<WebhookTest> {
        let (state, actor) = (self.cluster.state(), actor.to_string());
        let record = records::find(&state, kind, name)?;
        let attempt = match heartbeat::channel(&record) {
            Some(channel) => heartbeat::call(channel, self.cluster.keys()).boxed(),
            None if kind == Kind::Channel => alerts::send_test(&self.cluster, &record, &actor).boxed(),
            None => events::send_test(&self.cluster, name, &actor).boxed(),
        };
        let error = attempt.await.err().map(|failure| failure.reason);
        // A channel may get no other message for months, so its status shows the outcome of the test.
        if let Some(receiver) = self.receivers().get(&(kind, name.clone())).filter(|_| kind == Kind::Channel) {
            let mut seen = receiver.statistics();
            (seen.attempted, seen.error) = (Some(cluster::clock::now()), error.clone());
        }
        Ok(WebhookTest { error })
    }
}

/// Delivers one alert from a manager that cannot use the store, and keeps what each receiver was told in memory. Returns when the
/// alert's resolution was delivered or given up, or when the alert's sender is dropped before it resolves.
pub async fn send_without_store(state: &ClusterState, keys: &Keys, mut alert: watch::Receiver<Alert>) {
    let (source, published) = (Source::Snapshot(Arc::new(state.clone()), keys.clone()), watch::Sender::new(None));
    let mut workers = FuturesUnordered::new();
    for record in receiver_records(&state.records) {
        let (receiver, published) = (Receiver::new(source.clone(), record), published.subscribe());
        workers.push(async move { alerts::run(&receiver, published).await }.boxed());
    }
    loop {
        let current = alert.borrow_and_update().clone();
        let is_resolved = current.resolved.is_some();
        published.send_replace(Some(Arc::new(vec![current])));
        if is_resolved {
            break;
        }
        tokio::select! {
            changed = alert.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(REPUBLISH_INTERVAL) => {}
            Some(()) = workers.next() => {}
        }
    }
    drop(published);
    while workers.next().await.is_some() {}
}
