//! The built-in ClusterRoles, and the rules of a role that aggregates others.

use super::rules::items;
use crate::selector::Labels;
use serde_json::{Value, json};
use std::sync::LazyLock;

const READ: &str = "get list watch";
const WRITE: &str = "create delete deletecollection patch update";
const ALL: &str = "create delete deletecollection get list patch update watch";

/// The verbs, the API group and the resources of a rule.
type Row = (&'static str, &'static str, &'static str);

const VIEW: &[Row] = &[
    (READ, "", "configmaps endpoints events limitranges namespaces namespaces/status serviceaccounts services services/status"),
    (READ, "", "persistentvolumeclaims persistentvolumeclaims/status pods pods/log pods/status"),
    (READ, "", "replicationcontrollers replicationcontrollers/scale replicationcontrollers/status"),
    (READ, "", "resourcequotas resourcequotas/status"),
    (READ, "apps", "controllerrevisions daemonsets daemonsets/status deployments deployments/scale deployments/status"),
    (READ, "apps", "replicasets replicasets/scale replicasets/status statefulsets statefulsets/scale statefulsets/status"),
    (READ, "autoscaling", "horizontalpodautoscalers horizontalpodautoscalers/status"),
    (READ, "batch", "cronjobs cronjobs/status jobs jobs/status"),
    (READ, "discovery.k8s.io", "endpointslices"),
    (READ, "events.k8s.io", "events"),
    (READ, "extensions", EXTENSIONS),
    (READ, "extensions", "daemonsets/status deployments/status ingresses/status replicasets/status"),
    (READ, "metrics.k8s.io", "nodes pods"),
    (READ, "networking.k8s.io", "ingresses ingresses/status networkpolicies"),
    (READ, "policy", "poddisruptionbudgets poddisruptionbudgets/status"),
];
const EXTENSIONS: &str = "daemonsets deployments deployments/scale ingresses networkpolicies replicasets replicasets/scale";
const EDIT: &[Row] = &[
    (ALL, "", "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy"),
    (WRITE, "", "configmaps events persistentvolumeclaims pods serviceaccounts services"),
    (WRITE, "", "replicationcontrollers replicationcontrollers/scale"),
    ("create", "", "pods/eviction serviceaccounts/token"),
    (WRITE, "apps", "daemonsets deployments deployments/scale replicasets replicasets/scale statefulsets statefulsets/scale"),
    (WRITE, "autoscaling", "horizontalpodautoscalers"),
    (WRITE, "batch", "cronjobs jobs"),
    (ALL, "coordination.k8s.io", "leases"),
    (WRITE, "events.k8s.io", "events"),
    (WRITE, "extensions", EXTENSIONS),
    (WRITE, "networking.k8s.io", "ingresses networkpolicies"),
    (WRITE, "policy", "poddisruptionbudgets"),
];
const ADMIN: &[Row] =
    &[("create", "authorization.k8s.io", "localsubjectaccessreviews"), (ALL, "rbac.authorization.k8s.io", "rolebindings roles")];
const DELEGATOR: &[Row] =
    &[("create", "authentication.k8s.io", "tokenreviews"), ("create", "authorization.k8s.io", "subjectaccessreviews")];
const BASIC: &[Row] = &[
    ("create", "authentication.k8s.io", "selfsubjectreviews"),
    ("create", "authorization.k8s.io", "selfsubjectaccessreviews selfsubjectrulesreviews"),
];
const DISCOVERY: &str = "/api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version /version/";

fn list(words: &str) -> Value {
    words.split(' ').collect()
}

fn role(name: &str, rows: &[Row], paths: Option<(&str, &str)>) -> Value {
    let rules = rows.iter().map(|row| json!({"verbs": list(row.0), "apiGroups": [row.1], "resources": list(row.2)}));
    let paths = paths.map(|(verb, paths)| json!({"verbs": [verb], "nonResourceURLs": list(paths)}));
    let labels = json!({"kubernetes.io/bootstrapping": "rbac-defaults"});
    json!({"metadata": {"name": name, "labels": labels}, "rules": rules.chain(paths).collect::<Value>()})
}

/// Returns the ClusterRoles that exist without being created.
pub fn built_in_roles() -> &'static [Value] {
    static ROLES: LazyLock<Vec<Value>> = LazyLock::new(|| {
        let label = |name: &str| format!("rbac.authorization.k8s.io/aggregate-to-{name}");
        let mut all = vec![
            role("cluster-admin", &[("*", "*", "*")], Some(("*", "*"))),
            role("system:auth-delegator", DELEGATOR, None),
            role("system:basic-user", BASIC, None),
            role("system:discovery", &[], Some(("get", DISCOVERY))),
        ];
        for (name, rows, parent) in [("view", VIEW, Some("edit")), ("edit", EDIT, Some("admin")), ("admin", ADMIN, None)] {
            let (mut whole, mut part) = (role(name, &[], None), role(&format!("system:aggregate-to-{name}"), rows, None));
            whole["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": {label(name): "true"}}]});
            part["metadata"]["labels"][label(name)] = "true".into();
            if let Some(parent) = parent {
                whole["metadata"]["labels"][label(parent)] = "true".into();
            }
            all.extend([whole, part]);
        }
        all
    });
    &ROLES
}

/// Returns the rules of the `others` that a role selects, directly or through further aggregating roles. Each role counts once,
/// so roles may select each other.
pub fn aggregated_rules<'a>(role: &'a Value, mut others: Vec<&'a Value>) -> Vec<&'a Value> {
    let (mut rules, mut open) = (Vec::new(), std::collections::VecDeque::from([role]));
    while let Some(role) = open.pop_front() {
        if role["aggregationRule"].is_null() {
            rules.extend(items(&role["rules"]));
        }
        for selector in items(&role["aggregationRule"]["clusterRoleSelectors"]).iter().map(Labels::of_value) {
            open.extend(others.extract_if(.., |other| selector.matches(|key| other["metadata"]["labels"][key].as_str())));
        }
    }
    rules
}
