//! Answers a client's questions about its identity and its rights, by the rules that authorise its requests.

use crate::Call;
use admit::access::{Actor, Verb, kubernetes::Request};
use api::{ClusterState, Error, Timestamp};
use kubeobject::{Failure, Kind, Resource, Result, path::Target, resource::Origin};
use serde_json::{Value, json};

/// The verbs of Kubernetes, each with its HTTP method.
const VERBS: [(&str, &str); 8] = [
    ("get", "GET"),
    ("list", "GET"),
    ("watch", "GET"),
    ("patch", "PATCH"),
    ("update", "PUT"),
    ("create", "POST"),
    ("delete", "DELETE"),
    ("deletecollection", "DELETE"),
];

/// Returns a review with its status.
pub fn answer(call: &Call, mut review: Value) -> Result<Value> {
    let (resource, spec) = (call.target.resource, review.get_mut("spec").map(Value::take).unwrap_or_default());
    let subject = Subject { state: call.services.cluster.state(), actor: &call.actor, now: Timestamp(base::env::now_millis()) };
    let status = match resource.kind {
        Kind::SelfSubjectAccessReview => subject.access(&spec)?,
        Kind::SelfSubjectRulesReview => subject.rules(text(&spec["namespace"]))?,
        _ => subject.identity(),
    };
    let mut answer =
        json!({"apiVersion": resource.api_version, "kind": resource.kind.as_str(), "metadata": {}, "status": status});
    if spec.is_object() {
        answer["spec"] = spec;
    }
    Ok(answer)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn target(resource: &'static Resource, namespace: &str, name: &str, subresource: &str) -> Target {
    Target {
        resource,
        namespace: (resource.is_namespaced && !namespace.is_empty()).then(|| namespace.to_owned()),
        name: Some(name.to_owned()),
        subresource: (!subresource.is_empty()).then(|| subresource.to_owned()),
        watch: false,
    }
}

/// Returns the subresources of a kind with their verbs. The kind itself has the empty name.
fn served(kind: Kind) -> Vec<(&'static str, Vec<&'static str>)> {
    let own = match (kind.preferred().origin, kind) {
        (Origin::Review, _) => vec!["create"],
        (Origin::Stored, _) => VERBS.map(|(verb, _)| verb).to_vec(),
        (Origin::Derived, Kind::Node) => vec!["get", "list", "watch", "patch", "update"],
        (Origin::Derived, _) => vec!["get", "list", "watch"],
    };
    let mut all = vec![("", own)];
    all.extend(kind.is_scalable().then(|| ("scale", vec!["get", "patch", "update"])));
    if kind == Kind::Pod {
        all.extend([("log", vec!["get"]), ("eviction", vec!["create"])]);
        all.extend(["exec", "attach", "portforward"].map(|name| (name, vec!["get", "create"])));
    }
    all
}

/// The caller that a review is about.
struct Subject<'a> {
    state: ClusterState,
    actor: &'a Actor,
    now: Timestamp,
}

impl Subject<'_> {
    fn identity(&self) -> Value {
        let name = self.actor.user.as_deref().map_or_else(|| self.actor.to_string(), api::user::shown_name);
        json!({"userInfo": {"username": name, "groups": [format!("roost:{}", self.actor.role), "system:authenticated"]}})
    }

    fn may(&self, verb: &str, mut target: Target) -> api::Result<()> {
        if verb == "*" {
            return VERBS.iter().try_for_each(|(verb, _)| self.may(verb, target.clone()));
        }
        if verb == "deletecollection" {
            target.name = None;
        }
        let method = VERBS.iter().find(|(known, _)| *known == verb).map_or("", |(_, method)| *method);
        // An administrator also has every right in a namespace that does not exist yet.
        let request = Request { method, target: Some(&target) };
        self.actor.may(Verb::Administer).or_else(|_| request.authorise(&self.state, self.actor, self.now).map(drop))
    }

    fn may_use_resource(&self, asked: &Value) -> api::Result<()> {
        let (group, plural) = (text(&asked["group"]), text(&asked["resource"]));
        // k9s asks for the subresource `logs`.
        let subresource = if asked["subresource"] == "logs" { "log" } else { text(&asked["subresource"]) };
        match Resource::all().find(|one| one.plural == plural && (one.group() == group || group == "*")) {
            Some(one) => {
                self.may(text(&asked["verb"]), target(one, text(&asked["namespace"]), text(&asked["name"]), subresource))
            }
            None if plural == "*" => self.actor.may(Verb::Administer),
            // A client that is denied does not start to watch the resource.
            None => Err(Error::not_found("this resource is not served")),
        }
    }

    fn access(&self, spec: &Value) -> Result<Value> {
        let (resource, other) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
        let decision = match (resource.is_object(), other.is_object()) {
            (true, false) => self.may_use_resource(resource),
            (false, true) => {
                self.actor.may(admit::access::route(&text(&other["verb"]).to_uppercase(), text(&other["path"])).verb)
            }
            _ => return Err(Failure::bad_request("give exactly one of resourceAttributes and nonResourceAttributes")),
        };
        Ok(decision.map_or_else(|error| json!({"allowed": false, "reason": error.message}), |()| json!({"allowed": true})))
    }

    fn rules(&self, namespace: &str) -> Result<Value> {
        if namespace.is_empty() {
            return Err(Failure::bad_request("the review names no namespace"));
        }
        let mut rules = Vec::new();
        for resource in Kind::ALL.iter().map(|kind| kind.preferred()) {
            for (subresource, mut verbs) in served(resource.kind) {
                verbs.retain(|verb| self.may(verb, target(resource, namespace, "", subresource)).is_ok());
                if !verbs.is_empty() {
                    let name = format!("{}/{subresource}", resource.plural);
                    rules.push(
                        json!({"apiGroups": [resource.group()], "resources": [name.trim_end_matches('/')], "verbs": verbs}),
                    );
                }
            }
        }
        let paths = ["/api", "/api/*", "/apis", "/apis/*", "/healthz", "/livez", "/openapi/*", "/readyz", "/version"];
        Ok(
            json!({"resourceRules": rules, "nonResourceRules": [{"nonResourceURLs": paths, "verbs": ["get"]}], "incomplete": false}),
        )
    }
}
