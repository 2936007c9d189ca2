//! Delivers events to webhooks, in order and at least once. Each webhook has its own worker, so a slow receiver does not delay
//! the others.
//!
//! The queue is the event log itself, plus a cursor in the store. Failed deliveries create no events, because those would be sent
//! and fail in turn.

mod retry;
mod worker;

#[cfg(test)]
pub(crate) use worker::Cursor;

use crate::{Control, state_cache::CachedState};
use api::{
    ClusterState, Name, Timestamp,
    cluster::event::{Event, ObjectKind},
    resource::{
        Kind, Spec,
        webhook::{Deliveries, WebhookStatus},
    },
};
use base::sync::IgnorePoison as _;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
};
use wire::webhook::{Failure, Receiver};

/// The delivery statistics of each webhook, held in memory.
#[derive(Default)]
pub struct DeliveryTracker(Mutex<BTreeMap<Name, Deliveries>>);

impl DeliveryTracker {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, Deliveries>> {
        self.0.lock().ignore_poison()
    }

    /// Returns the delivery status of every webhook.
    pub fn status(&self, state: &ClusterState) -> Vec<WebhookStatus> {
        let one =
            |name: &Name| WebhookStatus { name: name.clone(), deliveries: self.lock().get(name).cloned().unwrap_or_default() };
        state.records.of_kind(Kind::Webhook).map(|record| one(&record.name)).collect()
    }
}

/// Starts the supervisor that runs one worker for each webhook.
pub fn start(control: &Control) {
    control.scope.component("webhooks", supervise(control.clone()));
}

async fn supervise(control: Control) -> Result<(), String> {
    let (mut working, mut workers) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        let records = control.cache.current().state.records;
        for record in records.of_kind(Kind::Webhook) {
            if working.insert(record.name.clone()) {
                workers.push(worker::run(&control, record.name.clone(), record.created));
            }
        }
        tokio::select! {
            Some(ended) = workers.next() => { working.remove(&ended); }
            () = wait_until(&control, |cached| !cached.state.records.is_same(&records)) => {}
        }
    }
}

async fn wait_until(control: &Control, condition: impl FnMut(&CachedState) -> bool) {
    let _ = control.cache.subscribe().wait_for(condition).await;
}

/// Sends a test message to a webhook, without retries. The message is not added to the event log.
pub async fn send_test(control: &Control, name: &Name) -> Result<(), Failure> {
    let (at, noun) = (Timestamp(base::env::now_millis()), ObjectKind::Other(Kind::Webhook));
    send(control, name, &Event { sequence: 0, at, noun, name: name.to_string(), message: "test".to_owned() }, "test").await
}

/// Makes one delivery attempt. The webhook's record is read each time, because a key rotation re-encrypts its secrets without
/// creating a new version.
async fn send(control: &Control, name: &Name, event: &Event, verb: &str) -> Result<(), Failure> {
    let ClusterState { records, cluster, .. } = control.cache.current().state;
    let Some(Spec::Webhook(webhook)) = records.get(Kind::Webhook, name).map(|record| &record.spec) else {
        return Err("the webhook was deleted".to_owned().into());
    };
    let Event { sequence, at, noun, name, message } = event;
    let cluster = cluster.as_ref().map(|cluster| &cluster.name);
    let body = json!({
        "type": format!("{}.{verb}", noun.as_str()),
        "timestamp": at.to_string(),
        "data": {"cluster": cluster, "sequence": sequence, "noun": noun, "name": name, "message": message},
    });
    let receiver = Receiver::open(webhook, &control.secrets).map_err(|error| error.message)?;
    receiver.send(&format!("msg_{}_{sequence}", at.0), body.to_string()).await
}
