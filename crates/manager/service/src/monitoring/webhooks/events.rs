//! The worker that delivers events to one webhook, in order and at least once. Its queue is the event log itself, plus a cursor
//! in the store.

use super::{receiver::Receiver, retry::Action};
use api::{
    Name, Timestamp,
    cluster::{
        event::{Event, EventReason},
        store_key,
    },
    object::{ObjectMeta, ObjectRef},
    reader::Reader,
    resource::{Kind, Record, Spec},
};
use cluster::{Cluster, Write, clock, codec::encode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use wire::delivery::Failure;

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
    cluster: &'a Cluster,
    receiver: &'a Receiver,
    cursor: Cursor,
}

/// Delivers events until the webhook is deleted. A change to the webhook cuts short any retry delay.
pub async fn run(cluster: &Cluster, receiver: &Receiver) {
    let cursor = Cursor { created: receiver.first.created, sequence: cluster.events().last(), disabled: None };
    let mut worker = Worker { cluster, receiver, cursor };
    worker.resume().await;
    while let Some(record) = receiver.record() {
        tokio::select! {
            () = worker.deliver_events(&record) => {}
            () = receiver.changed(&record) => {}
        }
    }
    receiver.commit(Ok(Write::Delete { key: worker.key() })).await;
}

impl Worker<'_> {
    fn key(&self) -> String {
        store_key::for_name(store_key::WEBHOOKS, &self.receiver.first.name)
    }

    async fn resume(&mut self) {
        let stored = self.cluster.get(&self.key()).await.ok().flatten();
        let stored = stored.and_then(|entry| serde_json::from_slice::<Cursor>(&entry.value).ok());
        if let Some(stored) = stored.filter(|stored| stored.created == self.cursor.created) {
            // A power cut may have lost the latest events, whose sequence numbers are then reused.
            self.cursor = Cursor { sequence: stored.sequence.min(self.cursor.sequence), ..stored };
        }
        self.save().await;
    }

    async fn save(&self) {
        self.receiver.commit(encode(&self.cursor).map(|value| Write::Put { key: self.key(), value })).await;
    }

    /// Delivers events to one version of the webhook. Never returns; the caller cancels it when the webhook changes.
    async fn deliver_events(&mut self, record: &Record) {
        self.receiver.disable(self.cursor.disabled.unwrap_or_default());
        while !self.receiver.is_disabled(record) {
            self.cluster.events().wait(self.cursor.sequence).await;
            self.catch_up(record).await;
        }
        std::future::pending().await
    }

    async fn catch_up(&mut self, record: &Record) {
        for event in self.cluster.events().after(self.cursor.sequence).await {
            let is_wanted = record.name.project().owns(&event.name)
                && matches!(&record.spec, Spec::Webhook(webhook) if webhook.matches_event(&event));
            if is_wanted && !self.deliver(record, &event).await {
                self.cursor.disabled = Some(record.generation);
                return self.save().await;
            }
            // The event log is bounded, and may have dropped events while the receiver was unavailable.
            self.receiver.statistics().dropped += event.sequence.saturating_sub(self.cursor.sequence + 1);
            self.cursor.sequence = event.sequence;
            if is_wanted || event.sequence.is_multiple_of(CHECKPOINT_EVENTS) {
                self.save().await;
            }
        }
    }

    /// Retries an event until it is accepted or dropped. Returns `false` if the receiver wants no more events.
    async fn deliver(&self, record: &Record, event: &Event) -> bool {
        for attempts in (1..).take_while(|_| !self.receiver.is_disabled(record)) {
            let outcome = send(self.cluster, &record.name, event, "changed").await;
            match self.receiver.conclude(record, outcome, attempts, event.at) {
                Action::Retry(pause) => tokio::time::sleep(pause).await,
                Action::Continue | Action::Drop => return true,
                Action::Disable => break,
            }
        }
        false
    }
}

/// Sends a webhook a test message in the form of an event. It is not added to the event log.
pub async fn send_test(cluster: &Cluster, name: &Name, actor: &str) -> Result<(), Failure> {
    let object = ObjectRef::new(Kind::Webhook, name);
    let event = Event {
        sequence: 0,
        at: clock::now(),
        noun: object.kind,
        name: name.to_string(),
        message: "test".to_owned(),
        reason: EventReason::Test,
        object: cluster.state().metadata_of(&object).as_ref().map(ObjectMeta::reference),
        actor: Some(actor.to_owned()),
        instance: None,
    };
    send(cluster, name, &event, "test").await
}

/// Makes one delivery attempt. The webhook's record is read each time, because a key rotation re-encrypts its secrets without
/// creating a new version.
async fn send(cluster: &Cluster, name: &Name, event: &Event, verb: &str) -> Result<(), Failure> {
    let state = cluster.state();
    let Some(Spec::Webhook(webhook)) = state.records.get(Kind::Webhook, name).map(|record| &record.spec) else {
        return Err("the webhook was deleted".to_owned().into());
    };
    let body = body(reader(name), state.cluster.as_ref().map(|cluster| &cluster.name), event, verb)
        .map_err(|error| error.to_string())?;
    let receiver = wire::webhook::Receiver::open(&webhook.target, &webhook.secret, cluster.keys())?;
    receiver.send(&format!("msg_{}_{}", event.at.0, event.sequence), body.to_string()).await
}

/// Returns the reader of a webhook's events. Only an administrator can store a webhook (`admit::resource_rights`), so its
/// receiver sees the events as an administrator does in the webhook's project.
fn reader(webhook: &Name) -> Reader {
    Reader { other_projects: true, ..Reader::of_project(webhook.project()) }
}

/// Returns the message that a receiver gets for an event.
fn body(reader: Reader, cluster: Option<&Name>, event: &Event, verb: &str) -> serde_json::Result<Value> {
    let shown = reader.to_value(event)?;
    let mut data = json!({"cluster": cluster});
    for field in ["sequence", "noun", "name", "message", "reason", "object", "actor"] {
        data[field] = shown[field].clone();
    }
    Ok(json!({"type": format!("{}.{verb}", event.noun.as_str()), "timestamp": event.at.to_string(), "data": data}))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::object::ObjectKind;

    #[tokio::test]
    async fn a_message_has_the_reason_object_and_actor_of_its_event() {
        let cluster = cluster::sample::cluster().await;
        let event = cluster.events().after(0).await.remove(0);
        let uid = cluster.state().metadata_of(&ObjectRef::new(ObjectKind::Server, "s1")).unwrap().uid;
        let body = body(reader(&"ops".parse().unwrap()), Some(&"home".parse().unwrap()), &event, "changed").unwrap();
        assert_eq!(body["type"], "server.changed");
        let expected = json!({
            "cluster": "home", "sequence": 1, "noun": "server", "name": "s1", "message": "joined",
            "reason": "joined", "object": {"kind": "server", "name": "s1", "uid": uid}, "actor": "root",
        });
        assert_eq!(body["data"], expected);
    }

    #[test]
    fn a_message_is_encoded_for_its_reader() {
        let message = "0p000001--db failed\nits last line";
        let stored = json!({"sequence": 5, "at": 0, "noun": "container", "name": "0p000001--web/1", "message": message});
        let event: Event = api::json::from_value(stored).unwrap();
        let own = Reader::of_project(api::project::ProjectId::of(&event.name));
        let data = |reader: Reader| body(reader, None, &event, "changed").unwrap()["data"].clone();
        assert_eq!(data(own)["name"], "web/1");
        assert_eq!(data(own)["message"], "db failed\nits last line");
        assert_eq!(data(Reader { logs: false, ..own })["message"], "db failed");
    }
}
