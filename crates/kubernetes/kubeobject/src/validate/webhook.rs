//! Rules for webhook configurations. They also refuse a webhook that Roost would not call, which would guard nothing.

use std::collections::BTreeSet;

use super::{field::Field, metadata::selector, syntax::SUBDOMAIN};
use crate::webhook::{Url, uncalled};

pub(super) fn check(object: &Field) {
    let mut names = BTreeSet::new();
    for webhook in object.list("webhooks") {
        let (name, versions) = (webhook.at("name"), webhook.at("admissionReviewVersions"));
        name.required().unique(&mut names).follows(SUBDOMAIN);
        name.invalid_if(name.is_set() && name.text().split('.').count() < 3, "should be a domain with at least three segments");
        webhook.list("rules").for_each(|one| rule(&one));
        webhook.at("failurePolicy").one_of("Fail Ignore");
        webhook.at("matchPolicy").one_of("Equivalent Exact");
        webhook.at("sideEffects").required().one_of("None NoneOnDryRun");
        webhook.at("timeoutSeconds").between(1, 30);
        webhook.at("reinvocationPolicy").one_of("IfNeeded Never");
        webhook.present("namespaceSelector objectSelector").iter().for_each(selector);
        client(&webhook.at("clientConfig"));
        let is_known = webhook.list("admissionReviewVersions").any(|version| version.is_among("v1 v1beta1"));
        versions.required().invalid_if(!versions.is_empty() && !is_known, "must include at least one of v1, v1beta1");
        let conditions = webhook.at("matchConditions");
        conditions.forbidden_if(!conditions.is_empty(), "Roost does not evaluate CEL: use rules and selectors instead");
    }
}

fn rule(rule: &Field) {
    for key in ["operations", "apiGroups", "apiVersions"] {
        let is_mixed = rule.list(key).count() > 1 && rule.list(key).any(|item| item.text() == "*");
        rule.at(key).required().invalid_if(is_mixed, "'*' must be the only entry");
    }
    rule.list("operations").for_each(|operation| operation.required().one_of("* CONNECT CREATE DELETE UPDATE"));
    for item in rule.list("apiVersions").chain(rule.list("resources")).chain([rule.at("resources")]) {
        item.required();
    }
    rule.at("scope").one_of("* Cluster Namespaced");
    if let Some(reason) = uncalled(rule.value) {
        rule.forbidden_if(true, &reason);
    }
}

fn client(client: &Field) {
    client.missing_if(client.present("url service").len() != 1, "exactly one of url or service is required");
    if let Some(url) = client.get("url") {
        url.invalid_if(Url::parse(url.text()).is_none(), "must be https://host[:port][/path], without a user, query or fragment");
    }
    if let Some(service) = client.get("service") {
        service.at("name").required();
        service.at("namespace").required();
        service.at("port").between(1, 65_535);
        let path = service.at("path");
        let is_path = path.text().starts_with('/') && !path.text().contains(['?', '#']);
        path.invalid_if(path.is_set() && !is_path, "must start with a '/', and have no query or fragment");
    }
}
