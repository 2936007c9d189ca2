//! Answers a client's questions about its identity, and about its own or another caller's rights, by the rules that authorise
//! requests.

use crate::Call;
use admit::access::{
    Actor, Verb, bindings,
    kubernetes::{Request, user_info},
};
use api::{ClusterState, Error, Timestamp, project::ProjectScope};
use kubeobject::rbac::{self, Attributes, items};
use kubeobject::{Failure, Kind, Resource, Result, failure::Cause, path::Target, resource::Origin};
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
        Kind::SelfSubjectAccessReview => subject.access(&question(resource.kind, &spec)?),
        Kind::SubjectAccessReview | Kind::LocalSubjectAccessReview => about_another(subject, &call.target, &spec)?,
        Kind::SelfSubjectRulesReview => subject.rules(text(&spec["namespace"]))?,
        _ => json!({"userInfo": user_info(&call.actor)}),
    };
    let mut answer =
        json!({"apiVersion": resource.api_version, "kind": resource.kind.as_str(), "metadata": {}, "status": status});
    if spec.is_object() {
        answer["spec"] = spec;
    }
    Ok(answer)
}

fn invalid(kind: Kind, field: &str, why: &str) -> Failure {
    let cause = Cause { reason: "FieldValueInvalid", field: format!("spec.{field}"), message: format!("Invalid value: {why}") };
    Failure::invalid(kind, "", vec![cause])
}

/// Returns the request that a review asks about.
fn question(kind: Kind, spec: &Value) -> Result<Attributes> {
    let (resource, other) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
    if resource.is_object() == other.is_object() {
        return Err(invalid(kind, "resourceAttributes", "give exactly one of resourceAttributes and nonResourceAttributes"));
    }
    let verb = text(resource.get("verb").unwrap_or(&other["verb"])).to_owned();
    let [group, resource, subresource, namespace, name] =
        ["group", "resource", "subresource", "namespace", "name"].map(|key| text(&resource[key]).to_owned());
    Ok(Attributes { verb, group, resource, subresource, namespace, name, path: text(&other["path"]).to_owned() })
}

/// Answers for the user and the groups that a review names. As in Kubernetes, an account is only in the groups that are listed.
fn about_another(caller: Subject<'_>, target: &Target, spec: &Value) -> Result<Value> {
    let (kind, user, groups) = (target.resource.kind, text(&spec["user"]), items(&spec["groups"]));
    let asked = question(kind, spec)?;
    if user.is_empty() && groups.is_empty() {
        return Err(invalid(kind, "user", "give a user or a group"));
    }
    if target.namespace.as_ref().is_some_and(|own| *own != asked.namespace) {
        return Err(invalid(kind, "resourceAttributes.namespace", "must be the namespace of the review"));
    }
    if groups.iter().any(|group| group == "roost:admin" || group == "system:masters") {
        return Ok(json!({"allowed": true}));
    }
    if user.is_empty() || rbac::parse_account(user).is_some() {
        let subjects = groups.iter().map(|group| rbac::Subject::group(text(group))).chain([rbac::Subject::user(user)]);
        let rules = bindings::rules(&caller.state, &Vec::from_iter(subjects), &asked.namespace);
        return Ok(json!({"allowed": rules.iter().any(|rule| asked.matches(rule))}));
    }
    // Roost filters a person's list of all namespaces, and the program that asks would not.
    let is_filtered = |actor: &Actor| asked.namespace.is_empty() && !actor.is_admin();
    let person = Actor::for_user(&caller.state, user, ProjectScope::All, caller.now).ok().filter(|actor| !is_filtered(actor));
    // A reason would tell which users exist.
    Ok(json!({"allowed": person.is_some_and(|actor| Subject { actor: &actor, ..caller }.access(&asked)["allowed"] == true)}))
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
        definition: None,
        rest: String::new(),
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
    all.extend((kind == Kind::ServiceAccount).then(|| ("token", vec!["create"])));
    all.extend(matches!(kind, Kind::Pod | Kind::Service).then(|| ("proxy", vec!["get", "patch", "update", "create", "delete"])));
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

    fn may_use_resource(&self, asked: &Attributes) -> api::Result<()> {
        let (group, plural) = (asked.group.as_str(), asked.resource.as_str());
        // k9s asks for the subresource `logs`.
        let subresource = if asked.subresource == "logs" { "log" } else { &asked.subresource };
        let custom = || Some(admit::custom::definition(&self.state, &format!("{plural}.{group}"))?.kind().preferred());
        match Resource::all().find(|one| one.plural == plural && (one.group() == group || group == "*")).or_else(custom) {
            Some(one) => self.may(&asked.verb, target(one, &asked.namespace, &asked.name, subresource)),
            None if plural == "*" => self.actor.may(Verb::Administer),
            // A client that is denied does not start to watch the resource.
            None => Err(Error::not_found("this resource is not served")),
        }
    }

    fn access(&self, asked: &Attributes) -> Value {
        let decision = match self.actor.account() {
            Some(account) => return json!({"allowed": account.allows(&self.state, asked)}),
            None if asked.path.is_empty() => self.may_use_resource(asked),
            None => self.actor.may(admit::access::route(&asked.verb.to_uppercase(), &asked.path).verb),
        };
        decision.map_or_else(|error| json!({"allowed": false, "reason": error.message}), |()| json!({"allowed": true}))
    }

    fn rules(&self, namespace: &str) -> Result<Value> {
        if namespace.is_empty() {
            return Err(Failure::bad_request("the review names no namespace"));
        }
        if let Some(account) = self.actor.account() {
            let all = account.rules(&self.state, namespace).into_iter();
            let (rules, paths): (Vec<_>, Vec<_>) = all.partition(|rule| items(&rule["nonResourceURLs"]).is_empty());
            return Ok(json!({"resourceRules": rules, "nonResourceRules": paths, "incomplete": false}));
        }
        let (mut rules, custom) = (Vec::new(), admit::custom::definitions(&self.state));
        for resource in Kind::ALL.iter().copied().chain(custom.iter().map(|one| one.kind())).map(Kind::preferred) {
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
