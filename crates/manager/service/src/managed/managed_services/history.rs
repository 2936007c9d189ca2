//! The recent probes and traffic of managed services. They are sampled only while a client asks for them.

use api::{
    InstanceId, Name, Span, Timestamp,
    network::{
        request_chain::{Chain, ChainHistory, TrafficSample},
        request_counters::CounterReadings,
    },
    project::ProjectScope,
};
use std::sync::Arc;
use tokio::sync::Mutex;

/// The shortest time between two probes of one service.
const INTERVAL: Span = Span::seconds(2);
/// How long a sample is kept.
const KEPT: Span = Span::seconds(300);
/// The maximum number of histories. The one that was requested longest ago is dropped first.
const HISTORIES_MAX: usize = 64;

/// What a history is about. A shared web server looks different to each project.
#[derive(PartialEq, Eq)]
pub struct Subject {
    pub scope: ProjectScope,
    pub name: Name,
    pub created: Timestamp,
    pub host: Option<String>,
}

/// The histories, in the order in which they were last requested.
#[derive(Default)]
pub struct Histories(Vec<(Subject, Arc<Mutex<Recorder>>)>);

impl Histories {
    pub fn of(&mut self, subject: Subject) -> Arc<Mutex<Recorder>> {
        let known = self.0.iter().position(|(other, _)| *other == subject);
        let recorder = known.map(|index| self.0.remove(index).1).unwrap_or_default();
        if self.0.len() == HISTORIES_MAX {
            self.0.remove(0);
        }
        self.0.push((subject, Arc::clone(&recorder)));
        recorder
    }
}

#[derive(Default)]
pub struct Recorder {
    pub history: ChainHistory,
    counters: CounterReadings,
}

impl Recorder {
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.history.samples.last().is_none_or(|last| now < last.at || now.since(last.at) >= INTERVAL)
    }

    pub fn record(&mut self, chain: Chain, counters: CounterReadings, at: Timestamp) {
        self.history.samples.retain(|sample| sample.at < at && at.since(sample.at) < KEPT);
        let gained = counters.keys().filter_map(|proxy| self.gained(proxy, &counters)).reduce(u64::saturating_add);
        let elapsed = self.history.samples.last().map(|last| at.since(last.at).0);
        let requests_per_minute = gained.zip(elapsed).map(|(count, millis)| count.saturating_mul(60_000) / millis);
        self.history.samples.push(TrafficSample { at, connections: chain.connections, requests_per_minute });
        (self.history.chain, self.counters) = (chain, counters);
    }

    /// Returns a proxy's requests since the previous reading. A reload starts its counters again from 0.
    fn gained(&self, proxy: &InstanceId, readings: &CounterReadings) -> Option<u64> {
        let (before, now) = (self.counters.get(proxy)?, readings.get(proxy)?);
        let gains = now.iter().map(|(name, count)| before.get(name).and_then(|old| count.checked_sub(*old)).unwrap_or(*count));
        Some(gains.fold(0, u64::saturating_add))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_survive_a_reload_and_old_samples_are_dropped() {
        let mut recorder = Recorder::default();
        for (at, count, rate) in [(0, 50, None), (2_000, 60, Some(300)), (4_000, 1, Some(30)), (900_000, 7, None)] {
            assert!(recorder.is_due(Timestamp(at)));
            let counters = CounterReadings::from([(InstanceId(1), [("web".to_owned(), count)].into())]);
            recorder.record(Chain::default(), counters, Timestamp(at));
            assert_eq!(recorder.history.samples.last().unwrap().requests_per_minute, rate);
            assert!(!recorder.is_due(Timestamp(at + 1_999)));
        }
        assert_eq!(recorder.history.samples.len(), 1);
    }
}
