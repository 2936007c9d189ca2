//! Passes one request through its webhooks, as far as their answers are known.

use serde_json::Value;

use super::{
    Answer, Request, Webhook, items,
    review::{denial, printable},
};
use crate::{
    custom::Definition,
    failure::{Failure, Reason, Result},
    resource::Resource,
};

/// The most warnings that are kept of one answer.
const MAX_WARNINGS: usize = 20;

/// The webhooks of one request. Its results count only if `ask` has had every answer.
pub struct Chain<'a> {
    pub request: &'a Request<'a>,
    /// All webhooks, ordered by the names of their configurations.
    pub webhooks: &'a [Webhook<'a>],
    /// Returns a webhook's answer to a review, or `None` if it has yet to be called.
    pub ask: &'a mut dyn FnMut(Webhook<'_>, Value) -> Option<Answer>,
    pub warnings: Vec<String>,
}

impl Chain<'_> {
    /// Returns the object after all mutating webhooks, if they change it. It stops at the first answer that is missing.
    pub fn mutate(&mut self, original: &Value) -> Result<Option<Value>> {
        let (mut changed, mut changes) = (None::<Value>, 0);
        // The number of changes that each webhook has seen or made.
        let mut seen = vec![None::<usize>; self.webhooks.len()];
        for is_repeat in [false, true] {
            for (webhook, seen) in self.webhooks.iter().zip(&mut seen).filter(|(webhook, _)| webhook.is_mutating()) {
                if is_repeat && (webhook.spec["reinvocationPolicy"] != "IfNeeded" || seen.is_none_or(|seen| seen == changes)) {
                    continue;
                }
                let object = changed.as_ref().unwrap_or(original);
                let Some(wanted) = self.request.version_for(*webhook, object) else { continue };
                let Some(response) = self.consult(*webhook, wanted, object)? else { return Ok(None) };
                if items(&response["patch"]).next().is_some() {
                    let patched = self.request.patched(wanted, object, &response["patch"]).map_err(|why| {
                        internal(&format!(
                            "admission webhook {:?} returned a patch that cannot be applied: {why}",
                            webhook.name()
                        ))
                    })?;
                    changes += usize::from(patched != *object);
                    changed = Some(patched);
                }
                *seen = Some(changes);
            }
        }
        Ok(changed)
    }

    /// Asks all validating webhooks, and returns the first refusal.
    pub fn validate(&mut self, object: &Value) -> Result<()> {
        let mut verdict = Ok(());
        for webhook in self.webhooks.iter().filter(|webhook| !webhook.is_mutating()) {
            if let Some(wanted) = self.request.version_for(*webhook, object) {
                verdict = verdict.and(self.consult(*webhook, wanted, object).map(drop));
            }
        }
        verdict
    }

    /// Returns a response that allows the request. It is null for a failure that the webhook's policy ignores.
    fn consult(&mut self, webhook: Webhook<'_>, wanted: &Resource, object: &Value) -> Result<Option<Value>> {
        let needs_conversion = self.request.definition.as_ref().is_some_and(Definition::needs_conversion);
        let answer = if needs_conversion && !wanted.is_preferred() {
            Some(Err(format!("it expects {}, and Roost calls no conversion webhook", wanted.api_version)))
        } else {
            (self.ask)(webhook, self.request.review(webhook, wanted, object))
        };
        match answer {
            None => Ok(None),
            Some(Ok(response)) => {
                self.warnings.extend(items(&response["warnings"]).take(MAX_WARNINGS).map(printable));
                if response["allowed"] == true { Ok(Some(response)) } else { Err(denial(webhook, &response["status"])) }
            }
            Some(Err(why)) if webhook.spec["failurePolicy"] == "Ignore" => {
                self.warnings.push(format!("failed calling webhook {:?}, whose failurePolicy is Ignore: {why}", webhook.name()));
                Ok(Some(Value::Null))
            }
            Some(Err(why)) => {
                Err(internal(&format!("failed calling webhook {:?}: {why} (see {})", webhook.name(), webhook.source())))
            }
        }
    }
}

fn internal(message: &str) -> Failure {
    Failure::new(Reason::InternalError, format!("Internal error occurred: {message}"))
}
