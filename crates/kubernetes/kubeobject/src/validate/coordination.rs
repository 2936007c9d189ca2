//! Rules for the Leases and Events that controllers write.

use super::field::Field;
use super::syntax::QUALIFIED_NAME;

pub(super) fn lease(spec: &Field) {
    spec.at("leaseDurationSeconds").at_least(1);
    spec.not_negative("leaseTransitions");
    spec.at("preferredHolder").only_if(spec.at("strategy").is_set(), "needs a strategy");
}

/// Checks an Event in the core version. One that is created through `events.k8s.io` has stricter rules.
pub(super) fn event(object: &Field, is_strict: bool) {
    if is_strict {
        object.at("eventTime").required();
        let level = object.at("type");
        level.invalid_if(!level.is_among("Normal Warning"), "must be Normal or Warning");
        object.at("series.count").at_least(2);
    }
    let (own, subject) = (object.at("metadata.namespace"), object.at("involvedObject.namespace"));
    let has_time = object.at("eventTime").is_set();
    let is_in_place = match subject.is_set() {
        true => has_time || subject.value == own.value,
        false => own.is_among(if has_time { "default kube-system" } else { "default" }),
    };
    subject.invalid_if(!is_in_place, "does not match the namespace of the Event");
    if has_time {
        object.at("reportingComponent").required().follows(QUALIFIED_NAME);
        for field in ["reportingInstance", "action", "reason"].map(|key| object.at(key)) {
            field.required().invalid_if(field.text().len() > 128, "must be at most 128 bytes");
        }
        object.at("message").invalid_if(object.at("message").text().len() > 1024, "must be at most 1024 bytes");
    }
}
