//! Calls the URL of a heartbeat channel. Only an evaluation of the alerts causes a call, so the calls stop when evaluations do.

use super::{alerts::Published, receiver::Receiver, retry::Action};
use admit::secret_values::open_channel;
use api::resource::{Channel, ChannelType, Record, Spec, channel::DEFAULT_EVERY};
use cluster::clock;
use std::time::Duration;
use wire::{delivery::Failure, encryption::Keys};

/// How early a call may be, so that a slightly early evaluation does not postpone it to the next one.
const TOLERANCE: Duration = Duration::from_secs(2);

/// Returns the record's channel, if it is a heartbeat.
pub fn channel(record: &Record) -> Option<&Channel> {
    match &record.spec {
        Spec::Channel(channel) if channel.kind == ChannelType::Heartbeat => Some(channel),
        _ => None,
    }
}

/// Runs until the channel is deleted. It does nothing while the channel has another type.
pub async fn run(receiver: &Receiver, mut published: Published) {
    let (mut next, mut attempts) = (base::env::timer(), 0);
    while let Some(waiting) = receiver.record() {
        published.mark_unchanged();
        tokio::select! {
            Ok(()) = published.changed() => {}
            () = receiver.changed(&waiting) => {
                next = base::env::timer();
                continue;
            }
        }
        let (Some(record), now) = (receiver.record(), base::env::timer()) else { return };
        let Some(channel) = channel(&record).filter(|_| now >= next && !receiver.is_disabled(&record)) else { continue };
        let outcome = call(channel, receiver.source.keys()).await;
        let interval = channel.every.unwrap_or(DEFAULT_EVERY).duration().saturating_sub(TOLERANCE);
        // Unless the service asks for it, a longer delay than the interval would report a working cluster as down.
        let longest = outcome.as_ref().err().and_then(|failure| failure.retry_after).unwrap_or_default().max(interval);
        (next, attempts) = match receiver.conclude(&record, outcome, attempts + 1, clock::now()) {
            Action::Retry(pause) => (now + pause.min(longest), attempts + 1),
            _ => (now + interval, 0),
        };
    }
}

/// Calls the URL once.
pub async fn call(channel: &Channel, keys: &Keys) -> Result<(), Failure> {
    open_channel(channel, keys)?.http()?.get().await
}
