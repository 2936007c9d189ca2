//! Repeats a transaction until every webhook has answered what it stages.

use super::call::Question;
use crate::kubernetes::manifests::Manifests;
use admit::access::Caller;
use api::{Error, Reason, Result, Timestamp};
use cluster::{Transaction, clock};
use futures_util::{StreamExt as _, future::BoxFuture, stream};
use kubeobject::{
    Failure,
    webhook::{Answer, Chain, Request, Webhook},
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{cell::RefCell, collections::BTreeMap, time::Duration};

/// The most rounds of calls for one transaction. Each mutating webhook needs its own, and so does each concurrent change.
const MAX_ROUNDS: usize = 100;
/// The time after which no further round starts.
const ROUNDS_TIMEOUT: Duration = Duration::from_secs(60);
/// The most calls that one transaction has under way.
const MAX_CALLS: usize = 16;
/// The most warnings that are kept for one request.
const MAX_WARNINGS: usize = 100;
/// The error of an attempt that lacks an answer. It is never a request's result.
const UNANSWERED: &str = "an admission webhook has not answered yet";

tokio::task_local! {
    static ROUNDS: RefCell<Rounds>;
    static WARNINGS: RefCell<Vec<String>>;
}

/// The hash of a webhook's settings and a review.
type Key = [u8; 32];

/// What lasts from one attempt at a transaction to the next.
#[derive(Default)]
struct Rounds {
    answers: BTreeMap<Key, Answer>,
    open: BTreeMap<Key, Question>,
    /// The time that documents record. It stands still, or no attempt would repeat the review of the one before.
    time: Option<Timestamp>,
    is_batch: bool,
    has_refused: bool,
    warnings: Vec<String>,
}

fn rounds<T>(edit: impl FnOnce(&mut Rounds) -> T) -> Option<T> {
    ROUNDS.try_with(|rounds| edit(&mut rounds.borrow_mut())).ok()
}

fn add_new(all: &mut Vec<String>, warnings: Vec<String>) {
    for warning in warnings {
        if all.len() < MAX_WARNINGS && !all.contains(&warning) {
            all.push(warning);
        }
    }
}

/// Returns the time to record in a document.
pub(super) fn time() -> Timestamp {
    rounds(|rounds| *rounds.time.get_or_insert_with(clock::now)).unwrap_or_else(clock::now)
}

/// Whether the latest review has ended with a refusal.
pub(in crate::kubernetes::manifests) fn has_refused() -> bool {
    rounds(|rounds| rounds.has_refused) == Some(true)
}

/// Runs a request, and also returns the warnings of its webhooks, even if it fails.
pub async fn with_webhook_warnings<T>(request: impl Future<Output = T>) -> (T, Vec<String>) {
    WARNINGS.scope(RefCell::default(), async { (request.await, WARNINGS.with(RefCell::take)) }).await
}

/// Stages many objects, and fails for missing answers only at the end, so that one round asks about all of them.
pub(crate) fn in_batch<T>(stage: impl FnOnce() -> Result<T>) -> Result<T> {
    rounds(|rounds| rounds.is_batch = true);
    let staged = stage();
    rounds(|rounds| rounds.is_batch = false);
    if rounds(|rounds| rounds.open.is_empty()) == Some(false) { Err(Error::conflict(UNANSWERED)) } else { staged }
}

impl Rounds {
    fn ask(&mut self, webhook: Webhook<'_>, review: Value) -> Option<Answer> {
        let key: Key = Sha256::digest(format!("{}{}{review}", webhook.source(), webhook.spec)).into();
        let (answer, is_mutating) = (self.answers.get(&key).cloned(), webhook.is_mutating());
        // A validating webhook must not see an object that may still be mutated.
        if answer.is_none() && (is_mutating || !self.open.values().any(|question| question.is_mutating)) {
            self.open.insert(key, Question { spec: webhook.spec.clone(), is_mutating, review });
        }
        answer
    }
}

/// One phase of a chain, which may return a changed object.
pub(super) type Phase<'a> = &'a dyn Fn(&mut Chain<'_>) -> Result<Option<Value>, Failure>;

/// Runs a phase with the answers so far, and fails if one is missing.
pub(super) fn run(
    txn: &mut Transaction,
    request: &Request<'_>,
    webhooks: &[Webhook<'_>],
    phase: Phase<'_>,
) -> Result<Option<Value>, Failure> {
    let mut unanswered = None;
    let mut ask = |webhook: Webhook<'_>, review| {
        let answer = if txn.abandon_if_tentative() { None } else { rounds(|rounds| rounds.ask(webhook, review)).flatten() };
        if answer.is_none() {
            unanswered = Some(webhook.name().to_owned());
        }
        answer
    };
    let mut chain = Chain { request, webhooks, ask: &mut ask, warnings: Vec::new() };
    let (result, warnings) = (phase(&mut chain), chain.warnings);
    warnings.iter().for_each(|warning| txn.warn(warning));
    rounds(|rounds| add_new(&mut rounds.warnings, warnings));
    rounds(|rounds| rounds.has_refused = result.is_err());
    // Outside `with_webhooks`, only a trial and the manager's own upkeep may do without an answer.
    let may_go_on =
        rounds(|rounds| rounds.is_batch).unwrap_or(txn.is_dry_run() || matches!(txn.actor().caller, Caller::System(_)));
    unanswered.filter(|_| !may_go_on).map_or(result, |name| {
        let message = format!("admission webhook {name:?} must review this change: make it with kubectl");
        Err(Failure::new(kubeobject::Reason::Refused, message))
    })
}

impl Manifests {
    /// Runs a transaction that may change manifests, and calls their webhooks between its attempts.
    pub(crate) async fn with_webhooks<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        let deadline = base::env::timer() + ROUNDS_TIMEOUT;
        let attempts = async {
            for _ in 0..MAX_ROUNDS {
                let result = attempt().await;
                let Some(calls) = self.next_round(result.is_err()) else { return result };
                if base::env::timer() >= deadline {
                    break;
                }
                calls.await;
            }
            let message = "the admission webhooks were too slow, or the object kept changing while they reviewed it";
            Err(Error::conflict(message).with_reason(Reason::Outdated).hint("repeat the command"))
        };
        ROUNDS.scope(RefCell::default(), attempts).await
    }

    /// Returns the calls that a failed attempt needs. If there are none, it passes the attempt's warnings on.
    fn next_round(&self, has_failed: bool) -> Option<BoxFuture<'_, ()>> {
        let (open, warnings) = rounds(|rounds| (std::mem::take(&mut rounds.open), std::mem::take(&mut rounds.warnings)))?;
        if !has_failed || open.is_empty() {
            let _ = WARNINGS.try_with(|all| add_new(&mut all.borrow_mut(), warnings));
            return None;
        }
        Some(Box::pin(stream::iter(open).for_each_concurrent(MAX_CALLS, move |(key, question)| async move {
            let answer = self.call_webhook(question).await;
            rounds(|rounds| rounds.answers.insert(key, answer));
        })))
    }
}
