//! The worker that delivers events to one webhook, from the webhook's creation to its deletion.

use super::{
    Webhooks,
    retry::{self, Action},
};
use api::{
    Name, Timestamp,
    cluster::{event::Event, store_key},
    resource::{Kind, Record, Spec, webhook::Deliveries},
};
use cluster::{CachedState, Write, codec::encode};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The cursor is stored at every multiple of this many events, even if the webhook's filter skips them, so that it stays within
/// the retained log.
const CHECKPOINT_EVENTS: u64 = 1_000;

/// A webhook's position in the event log.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Cursor {
    /// The webhook's creation time, which distinguishes it from an earlier webhook of the same name.
    created: Timestamp,
    /// The sequence number of the last event that was delivered, dropped or skipped.
    sequence: u64,
    /// The version of the webhook whose receiver responded with 410 Gone. That version gets no more events.
    disabled: Option<u64>,
}

struct Worker<'a> {
    webhooks: &'a Webhooks,
    name: Name,
    cursor: Cursor,
}

/// Delivers events until the webhook is deleted, then returns its name. A change to the webhook cuts short any retry delay.
pub async fn run(webhooks: &Webhooks, name: Name, created: Timestamp) -> Name {
    let cluster = &webhooks.cluster;
    let own = |cached: &CachedState| {
        cached.state.records.get(Kind::Webhook, &name).filter(|own| own.created == created).map(Arc::clone)
    };
    let mut worker =
        Worker { webhooks, name: name.clone(), cursor: Cursor { created, sequence: cluster.events().last(), disabled: None } };
    worker.resume().await;
    while let Some(record) = own(&cluster.cached()) {
        tokio::select! {
            () = worker.deliver_events(&record) => {}
            () = cluster.wait_for(|cached| own(cached).is_none_or(|now| now.generation != record.generation).then_some(())) => {}
        }
    }
    webhooks.deliveries().remove(&name);
    worker.commit(Ok(Write::Delete { key: worker.key() })).await;
    name
}

impl Worker<'_> {
    fn key(&self) -> String {
        store_key::for_name(store_key::WEBHOOKS, &self.name)
    }

    async fn resume(&mut self) {
        let stored = self.webhooks.cluster.get(&self.key()).await.ok().flatten();
        let stored = stored.and_then(|entry| serde_json::from_slice::<Cursor>(&entry.value).ok());
        if let Some(stored) = stored.filter(|stored| stored.created == self.cursor.created) {
            // A power cut may have lost the latest events, whose sequence numbers are then reused.
            self.cursor = Cursor { sequence: stored.sequence.min(self.cursor.sequence), ..stored };
        }
        self.save().await;
    }

    async fn save(&self) {
        self.commit(encode(&self.cursor).map(|value| Write::Put { key: self.key(), value })).await;
    }

    /// Commits a change to the cursor. A failure is only logged, because it merely causes events to be sent again after a
    /// restart.
    async fn commit(&self, write: api::Result<Write>) {
        let done = async { self.webhooks.cluster.write_bookkeeping(vec![write?], None).await };
        if let Err(error) = done.await {
            tracing::warn!(webhook = %self.name, %error, "the progress of a webhook is not stored");
        }
    }

    fn update_stats(&self, change: impl FnOnce(&mut Deliveries)) {
        change(self.webhooks.deliveries().entry(self.name.clone()).or_default());
    }

    /// Delivers events to one version of the webhook. Never returns; the caller cancels it when the webhook changes.
    async fn deliver_events(&mut self, record: &Record) {
        self.update_stats(|seen| seen.disabled = false);
        while self.cursor.disabled != Some(record.generation) {
            self.webhooks.cluster.events().wait(self.cursor.sequence).await;
            self.catch_up(record).await;
        }
        self.update_stats(|seen| seen.disabled = true);
        std::future::pending().await
    }

    async fn catch_up(&mut self, record: &Record) {
        for event in self.webhooks.cluster.events().after(self.cursor.sequence).await {
            let is_wanted = record.name.project().owns(&event.name)
                && matches!(&record.spec, Spec::Webhook(webhook) if webhook.matches_event(&event));
            if is_wanted && !self.deliver(&event).await {
                self.cursor.disabled = Some(record.generation);
                return self.save().await;
            }
            // The event log is bounded, and may have dropped events while the receiver was unavailable.
            self.update_stats(|seen| seen.dropped += event.sequence.saturating_sub(self.cursor.sequence + 1));
            self.cursor.sequence = event.sequence;
            if is_wanted || event.sequence.is_multiple_of(CHECKPOINT_EVENTS) {
                self.save().await;
            }
        }
    }

    /// Retries an event until it is accepted or dropped. Returns `false` if the receiver wants no more events.
    async fn deliver(&self, event: &Event) -> bool {
        for attempts in 1.. {
            let failure = self.webhooks.send(&self.name, event, "changed").await.err();
            let now = Timestamp(base::env::now_millis());
            self.update_stats(|seen| {
                (seen.attempted, seen.error) = (Some(now), failure.as_ref().map(|failure| failure.reason.clone()));
                if failure.is_some() { seen.failed += 1 } else { seen.delivered += 1 }
            });
            let Some(failure) = failure else { return true };
            tracing::warn!(webhook = %self.name, event = event.sequence, attempts, reason = failure.reason, "delivery failed");
            match retry::decide(&failure, attempts, now.since(event.at).duration()) {
                Action::Retry(pause) => tokio::time::sleep(pause).await,
                Action::Disable => return false,
                Action::Drop => break,
            }
        }
        self.update_stats(|seen| seen.dropped += 1);
        true
    }
}
