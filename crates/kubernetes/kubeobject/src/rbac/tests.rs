//! Tests of rules and aggregation.

use super::*;
use crate::path::Target;
use serde_json::{Value, json};

fn rule(verb: &str, resource: &str, names: &[&str]) -> Value {
    json!({"verbs": [verb], "apiGroups": [""], "resources": [resource], "resourceNames": names})
}

#[test]
fn a_rule_allows_only_its_subresources_and_names() {
    for (rule, path, selector, expected) in [
        (rule("get", "pods", &[]), "pods/a/log", "", false),
        (rule("get", "pods/*", &[]), "pods/a/log", "", false),
        (rule("get", "*/log", &[]), "pods/a/log", "", true),
        (rule("get", "pods/log", &[]), "pods/a", "", false),
        (rule("get", "*", &[]), "pods/a/exec", "", false),
        (rule("get", "pods", &["*"]), "pods/a", "", false),
        (rule("get", "pods", &["a"]), "pods/b", "metadata.name=a", false),
        (rule("list", "pods", &["a"]), "pods", "x=y,metadata.name==a", true),
        (rule("list", "pods", &["a"]), "pods", "metadata.name!=a", false),
        (rule("list", "pods", &["a"]), "pods", "x!=y\\,metadata.name=a", false),
    ] {
        let mut asked = Attributes::of("GET", &Target::parse(&format!("/api/v1/namespaces/shop/{path}")).unwrap());
        asked.apply_query(false, selector);
        assert_eq!(asked.matches(&rule), expected, "{rule} {path} {selector}");
    }
}

#[test]
fn several_rules_together_cover_another() {
    let urls = |url: &str| json!({"verbs": ["get"], "nonResourceURLs": [url]});
    let held = [rule("get", "pods", &["a"]), rule("*", "pods", &["b"]), urls("/logs/*")];
    let covers = |wanted: Value| first_uncovered(&[&wanted], &held.each_ref()).is_none();
    assert_eq!([rule("get", "pods", &["a", "b"]), urls("/logs/a/*")].map(covers), [true; 2]);
    assert_eq!(
        [rule("get", "pods", &[]), rule("*", "pods", &["a"]), rule("get", "*", &["a"]), urls("*")].map(covers),
        [false; 4]
    );
    assert!(!covers(rule("get", "pods", &vec!["a"; 20_001])));
}

#[test]
fn roles_that_select_each_other_keep_no_rules_of_their_own() {
    let everything = json!({"aggregationRule": {"clusterRoleSelectors": [{}]}, "rules": [rule("*", "*", &[])]});
    let plain = json!({"rules": [rule("get", "pods", &[])]});
    assert_eq!(aggregated_rules(&everything, vec![&everything, &everything, &plain]), [&plain["rules"][0]]);
}
