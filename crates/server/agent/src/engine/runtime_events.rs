//! Carries change notifications from the runtimes to the agent. Changed pods are collected in a set, so memory use stays small
//! however many notifications arrive.

use base::{supervise::Signal, sync::IgnorePoison as _};
use driver::runtime::PodChanged;
use model::primitives::name::InstanceId;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

/// The agent's end of the change notifications.
pub struct ChangedReceiver {
    pods: Arc<Mutex<BTreeSet<InstanceId>>>,
    signal: Signal,
}

/// Creates a callback for a runtime and the matching receiver for [`crate::run`]. Call this before creating the runtimes. Use
/// [`ChangedReceiver::callback`] to connect more runtimes to the same receiver.
pub fn change_channel() -> (PodChanged, ChangedReceiver) {
    let receiver = ChangedReceiver { pods: Arc::default(), signal: Signal::new() };
    (receiver.callback(), receiver)
}

impl ChangedReceiver {
    /// Creates another callback that notifies this receiver.
    pub fn callback(&self) -> PodChanged {
        let (pods, signal) = (Arc::clone(&self.pods), self.signal.clone());
        Box::new(move |id| {
            pods.lock().ignore_poison().insert(id);
            signal.wake();
        })
    }

    /// Returns the pods that changed since the last call, and clears the set.
    pub fn take_changed(&self) -> BTreeSet<InstanceId> {
        std::mem::take(&mut *self.pods.lock().ignore_poison())
    }

    /// Returns a receiver that wakes whenever a pod has changed.
    pub fn listen(&self) -> tokio::sync::watch::Receiver<u64> {
        self.signal.listen()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn any_number_of_calls_from_any_callback_is_one_wake_and_a_set() {
        let (first, receiver) = change_channel();
        let second = receiver.callback();
        let mut wakes = receiver.listen();
        for _ in 0..100 {
            first(InstanceId(1));
            second(InstanceId(2));
        }
        wakes.changed().await.unwrap();
        assert_eq!(receiver.take_changed(), BTreeSet::from([InstanceId(1), InstanceId(2)]));
        assert!(!wakes.has_changed().unwrap());
        assert!(receiver.take_changed().is_empty());
    }
}
