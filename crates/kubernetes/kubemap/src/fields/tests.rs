//! Tests the table against the schemas, and generates the reference page.

use std::collections::BTreeSet;
use std::fs;

use kubeobject::resource::Origin;
use serde_json::json;

use super::*;

fn collect(node: Node, seen: &mut BTreeSet<(&'static str, &'static str)>) {
    let node = node.items().unwrap_or(node);
    let Some(name) = node.type_name() else { return };
    seen.insert((name, "*"));
    for (field, inner) in node.fields() {
        let rule = Rule::find(name, field).unwrap_or_else(|| panic!("{name}.{field} has no verdict in table.txt"));
        if seen.insert((name, field)) && rule.verdict.has_parts() && Rule::find(name, "*").is_none() {
            collect(inner, seen);
        }
    }
}

#[test]
fn the_table_has_exactly_the_fields_of_the_schemas() {
    assert_eq!(SOURCE.lines().find(|line| line.contains('|') && parse_row(line).is_none()), None);
    let mut seen = BTreeSet::new();
    for resource in Kind::ALL.iter().map(|kind| kind.preferred()).filter(|resource| resource.origin == Origin::Stored) {
        collect(schema::of(resource).unwrap(), &mut seen);
    }
    for (name, fields) in TABLE.iter().filter(|(name, _)| **name != COMMON) {
        for field in fields.keys() {
            assert!(seen.contains(&(*name, *field)), "{name}.{field} is in no stored kind");
        }
    }
}

#[test]
fn only_values_that_matter_cause_warnings_and_refusals() {
    let pod = |spec: Value| check(Kind::Pod, &json!({"spec": spec}));
    assert!(pod(json!({"schedulerName": "default-scheduler", "priority": 0, "os": {"name": "linux"}})).unwrap().is_empty());
    assert!(pod(json!({"priority": 5})).unwrap()[0].starts_with("spec.priority: has no effect."));
    let failure = pod(json!({"volumes": [{"name": "a"}, {"name": "b", "csi": {"driver": "x"}}]})).unwrap_err();
    assert_eq!(failure.causes[0].field, "spec.volumes[1].csi");
    assert!(check(Kind::Role, &json!({})).unwrap().is_empty());
    assert!(describe("Pod", "spec").is_some() && describe("PodCondition", "status").is_none());
}

#[test]
fn the_reference_page_is_current() {
    let (mut page, mut types) = (include_str!("preface.txt").to_owned(), String::new());
    for line in SOURCE.lines() {
        let Some((fields, verdict, note)) = parse_row(line) else {
            types = line.replace(' ', ", ");
            continue;
        };
        let fields = fields.split(' ').map(|field| match field.split_once('=') {
            Some((field, values)) => format!("`{field}` ({})", values.replace('*', "any").replace(',', ", ")),
            None => format!("`{field}`"),
        });
        page += &format!("| {types} | {} | {} | {note} |\n", fields.collect::<Vec<_>>().join(", "), verdict.as_str());
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/kubernetes-fields.md");
    if std::env::var("INSTA_UPDATE").is_ok_and(|mode| mode == "always") {
        fs::write(path, &page).unwrap();
    }
    let is_current = fs::read_to_string(path).is_ok_and(|published| published == page);
    assert!(is_current, "{path} is out of date: run INSTA_UPDATE=always cargo test -p roost-kubemap fields");
}
