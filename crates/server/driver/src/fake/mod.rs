//! Fault-injecting fakes of every driver, used by the agent's tests and by whole-cluster simulations.
//!
//! Each fake keeps in memory the state that the kernel would keep, so a new agent that uses the same fakes finds what the
//! previous agent left. [`Faults`] records every call and can make it fail or take time.

mod builder;
mod images;
mod inspect;
mod network;
mod runtime;

pub use builder::FakeBuilder;
pub use images::FakeImages;
pub use inspect::FakeInspect;
pub use network::{FakeNetwork, FakePorts};
pub use runtime::FakeRuntime;

use crate::{DriverError, Result};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Condvar, Mutex, MutexGuard},
    time::Duration,
};

/// The maximum number of calls that are recorded.
const MAX_RECORDED_CALLS: usize = 100_000;

/// Records the calls made to a fake, and injects failures and delays.
#[derive(Default)]
pub struct Faults {
    state: Mutex<FaultState>,
    healed: Condvar,
}

#[derive(Default)]
struct FaultState {
    calls: Vec<String>,
    unrecorded: bool,
    fail: BTreeMap<String, (u32, DriverError)>,
    delay: BTreeMap<String, Duration>,
    simulated_delay: BTreeMap<String, Duration>,
    /// How many times [`Faults::heal`] has been called.
    healings: u32,
}

impl Faults {
    /// Makes the next `times` calls of the operation named `verb` fail with `error`.
    pub fn fail(&self, verb: &str, times: u32, error: DriverError) {
        lock(&self.state).fail.insert(verb.to_owned(), (times, error));
    }

    /// Makes every call of `verb` block the calling thread for `pause`, or until [`Faults::heal`] is called.
    pub fn delay(&self, verb: &str, pause: Duration) {
        lock(&self.state).delay.insert(verb.to_owned(), pause);
    }

    /// Like [`Faults::delay`], for a simulation, whose only thread must not block. Healing does not wake a delayed call.
    pub fn delay_simulated(&self, verb: &str, pause: Duration) {
        lock(&self.state).simulated_delay.insert(verb.to_owned(), pause);
    }

    /// Clears all injected failures and delays, and wakes delayed calls.
    pub fn heal(&self) {
        let mut state = lock(&self.state);
        state.fail.clear();
        state.delay.clear();
        state.simulated_delay.clear();
        state.healings += 1;
        self.healed.notify_all();
    }

    /// Stops recording calls, so that the fake's memory does not grow.
    pub fn stop_recording(&self) {
        lock(&self.state).unrecorded = true;
    }

    /// Returns all recorded calls as `verb` or `verb argument`, oldest first.
    pub fn calls(&self) -> Vec<String> {
        lock(&self.state).calls.clone()
    }

    /// Counts the recorded calls that start with `prefix`.
    pub fn count(&self, prefix: &str) -> usize {
        lock(&self.state).calls.iter().filter(|call| call.starts_with(prefix)).count()
    }

    /// Records a call of the operation named `verb`, then applies any delay and failure that were injected for that operation.
    pub fn enter(&self, verb: &str, argument: impl std::fmt::Display) -> Result<()> {
        let mut state = lock(&self.state);
        if !state.unrecorded && state.calls.len() < MAX_RECORDED_CALLS {
            let argument = argument.to_string();
            state.calls.push(if argument.is_empty() { verb.to_owned() } else { format!("{verb} {argument}") });
        }
        let pause = state.delay.get(verb).copied();
        let failure = match state.fail.get_mut(verb) {
            Some((times, error)) if *times > 0 => {
                *times -= 1;
                Err(error.clone())
            }
            _ => Ok(()),
        };
        if let Some(pause) = pause {
            let now = state.healings;
            drop(self.healed.wait_timeout_while(state, pause, |state| state.healings == now));
        } else if let Some(pause) = state.simulated_delay.get(verb).copied() {
            drop(state);
            base::supervise::block_for(pause);
        }
        failure
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().ignore_poison()
}

#[cfg(test)]
mod tests;
