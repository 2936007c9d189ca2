//! The conformance suite, with one function for each property of [`Store`]. Every implementation must pass all of them.

mod commits;
mod watches;

use crate::{BoxFuture, Event, Store, StoreError, Watch};
use std::{fmt, time::Duration};

/// How long a test waits for an expected event. It is generous because test machines are busy.
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);

/// The error for a property that does not hold, with a description of the failure.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Violation(String);

impl From<StoreError> for Violation {
    fn from(error: StoreError) -> Self {
        Self(format!("unexpected error: {error}"))
    }
}

type Outcome<T = ()> = Result<T, Violation>;
type Property = fn(Box<dyn Store>) -> BoxFuture<'static, Outcome>;

/// All properties of a store, each with its description.
const PROPERTIES: &[(&str, Property)] = &[
    ("a commit is seen by every later read", |s| Box::pin(commits::read_your_writes(s))),
    ("every successful commit raises the revision by one", |s| Box::pin(commits::revisions_rise_by_one(s))),
    ("a commit is refused unless all guards hold", |s| Box::pin(commits::guards(s))),
    ("of commits under one guard exactly one is done", |s| Box::pin(commits::one_concurrent_commit_wins(s))),
    ("a commit is done whole or not at all", |s| Box::pin(commits::all_or_nothing(s))),
    ("of several writes to a key the last counts", |s| Box::pin(commits::last_write_counts(s))),
    ("a prefix covers what begins with it and nothing else", |s| Box::pin(commits::prefixes(s))),
    ("a deposed leader cannot commit", |s| Box::pin(commits::fencing(s))),
    ("what is over a limit is refused, what is at it is taken", |s| Box::pin(commits::limits(s))),
    ("a watch from 0 starts with everything", |s| Box::pin(watches::from_zero(s))),
    ("a watch from an old revision gets what came since", |s| Box::pin(watches::from_an_old_revision(s))),
    ("a watch from another history starts over", |s| Box::pin(watches::from_another_history(s))),
    ("a watcher sees its prefix only", |s| Box::pin(watches::its_prefix_only(s))),
    ("watchers see every commit once and in order", |s| Box::pin(watches::in_order(s))),
    ("a watcher that is behind ends where the store is", |s| Box::pin(watches::lagging_watcher(s))),
    ("a watch that was cancelled while waiting loses nothing", |s| Box::pin(watches::cancel_safety(s))),
    ("watches end with the store", |s| Box::pin(watches::end_with_the_store(s))),
];

/// Checks every property, each on a new, empty store from `make`. Panics with the property's description if one does not hold.
pub async fn run(make: impl AsyncFn() -> Box<dyn Store>) {
    for (name, law) in PROPERTIES {
        if let Err(broken) = law(make().await).await {
            panic!("the property \"{name}\" does not hold: {broken}");
        }
    }
}

/// Fails with a message that includes `what`, unless `found` equals `expected`.
fn expect_eq<T: PartialEq + fmt::Debug>(what: &str, found: &T, expected: &T) -> Outcome {
    if found == expected { Ok(()) } else { Err(Violation(format!("{what}: found {found:?}, expected {expected:?}"))) }
}

/// Returns a watch's next event. Fails if none arrives within [`EVENT_TIMEOUT`].
async fn next_event(watch: &mut Watch) -> Outcome<Event> {
    let event = tokio::time::timeout(EVENT_TIMEOUT, watch.next()).await;
    Ok(event.map_err(|_| Violation(format!("no event within {EVENT_TIMEOUT:?}")))??)
}
