//! Rules for roles and their bindings.

use super::field::Field;
use super::syntax::PATH_SEGMENT;
use crate::defaults::RBAC_GROUP;
use crate::resource::Kind;

pub(super) fn role(kind: Kind, object: &Field) {
    for rule in object.list("rules") {
        rule.at("verbs").required();
        if let Some(urls) = rule.get("nonResourceURLs") {
            urls.invalid_if(kind == Kind::Role, "namespaced rules cannot apply to non-resource URLs");
            urls.invalid_if(!rule.present("apiGroups resources").is_empty(), "a rule cannot apply to both resources and URLs");
        } else {
            rule.at("apiGroups").required();
            rule.at("resources").required();
        }
    }
}

pub(super) fn binding(kind: Kind, object: &Field) {
    object.at("roleRef.apiGroup").one_of(RBAC_GROUP);
    object.at("roleRef.kind").required().one_of(if kind == Kind::RoleBinding { "ClusterRole Role" } else { "ClusterRole" });
    object.at("roleRef.name").required().follows(PATH_SEGMENT);
    for subject in object.list("subjects") {
        subject.at("name").required();
        subject.at("kind").required().one_of("Group ServiceAccount User");
        if subject.value["kind"] != "ServiceAccount" {
            subject.at("apiGroup").one_of(RBAC_GROUP);
        } else if kind == Kind::ClusterRoleBinding {
            subject.at("namespace").required();
        }
    }
}
