//! Decides whether Roost serves an Ingress, or leaves it to another controller.

use api::{ClusterState, project::ProjectId, resource::Manifest};
use kubeobject::Kind;
use serde_json::Value;

/// The controller of the classes that Roost serves.
pub const CONTROLLER: &str = "roost/webserver";
const OWN: &str = "roost";
/// The classes that many manifests assume. Roost serves them while no IngressClass has their name.
const ASSUMED: [&str; 2] = ["nginx", "traefik"];
const KIND: &str = Kind::IngressClass.as_str();

/// Returns the class of an Ingress. The annotation wins over the field, as it does for most controllers.
pub fn name(ingress: &Value) -> Option<&str> {
    let places = [&ingress["metadata"]["annotations"]["kubernetes.io/ingress.class"], &ingress["spec"]["ingressClassName"]];
    places.into_iter().filter_map(Value::as_str).find(|name| !name.is_empty())
}

/// Returns the newest IngressClass besides Roost's own that is marked as the default.
pub fn default(state: &ClusterState) -> Option<&str> {
    let marked = Manifest::all(state, ProjectId::DEFAULT, KIND).filter(|(_, class)| {
        class.name() != OWN && class.document["metadata"]["annotations"]["ingressclass.kubernetes.io/is-default-class"] == "true"
    });
    marked.max_by_key(|(record, _)| record.created).map(|(_, class)| class.name())
}

/// Whether the IngressClass of an Ingress names another controller. Returns `None` if that class does not exist.
fn has_other_controller(state: &ClusterState, ingress: &Value) -> Option<bool> {
    let Some(class) = name(ingress).filter(|class| *class != OWN) else { return Some(false) };
    Some(Manifest::find(state, ProjectId::DEFAULT, KIND, class)?.document["spec"]["controller"] != CONTROLLER)
}

/// Returns [`Manifest::foreign_class`] for a document that replaces `before`. While the class stays the same, an Ingress of an earlier
/// release stays with Roost, and one whose IngressClass has been deleted does not become public.
pub fn decide(state: &ClusterState, ingress: &Value, before: Option<&Manifest>) -> Option<bool> {
    let without_class = match before.filter(|before| name(&before.document) == name(ingress)) {
        Some(before) => before.foreign_class?,
        None => name(ingress).is_some_and(|class| !ASSUMED.contains(&class)),
    };
    Some(has_other_controller(state, ingress).unwrap_or(without_class))
}

/// Whether a stored Ingress is left to another controller.
pub fn is_foreign(state: &ClusterState, ingress: &Manifest) -> bool {
    decide(state, &ingress.document, Some(ingress)) == Some(true)
}

/// Returns a warning if the class does not tell which controller serves a stored Ingress.
pub fn warning(state: &ClusterState, ingress: &Manifest) -> Option<String> {
    let class = name(&ingress.document)?;
    match (ingress.foreign_class, has_other_controller(state, &ingress.document)) {
        (None, Some(true)) => Some(format!(
            "Roost still serves this Ingress; to leave it to the controller of {class}, delete it and create it again"
        )),
        (Some(true), None) => {
            Some(format!("no IngressClass {class} exists, and Roost does not serve it; Roost's class is {OWN}"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_decision_lasts_until_the_class_changes() {
        let of = |class: &str| json!({"spec": {"ingressClassName": class}});
        for (before, foreign_class, class, expected) in [
            ("alb", None, "alb", None),
            ("alb", None, "kong", Some(true)),
            ("alb", Some(true), "nginx", Some(false)),
            ("nginx", Some(true), "nginx", Some(true)),
            ("nginx", Some(true), "roost", Some(false)),
        ] {
            let before = Manifest { document: of(before).into(), foreign_class, ..Manifest::default() };
            assert_eq!(decide(&ClusterState::default(), &of(class), Some(&before)), expected, "{class}");
        }
    }
}
