//! Checks that the Docker Engine API and the Kubernetes API still offer what `compat/docker-api.txt` and
//! `compat/kubernetes-api.txt` list. `ROOST_RELEASE=1` adds what they offer now.
//!
//! A line for Docker is `METHOD PATH`, or `METHOD PATH FIELD` for a field of the body that is not refused. A line for Kubernetes
//! is `API_VERSION RESOURCE VERB`, or `API_VERSION RESOURCE =SHORT_NAME`.

use dockermap::fields::{Table, Verdict};
use kubeobject::{Resource, discovery};
use std::{collections::BTreeSet, fs, path::Path};

fn assert_released_lines_remain(name: &str, offered: &BTreeSet<String>) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../compat").join(name);
    let mut released: BTreeSet<String> = fs::read_to_string(&file).unwrap().lines().map(str::to_owned).collect();
    if std::env::var_os("ROOST_RELEASE").is_some() {
        released.extend(offered.iter().cloned());
        fs::write(&file, released.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    assert!(released.len() > 300, "the list is incomplete");
    let gone: Vec<_> = released.difference(offered).collect();
    assert!(gone.is_empty(), "a release offered these, so they must keep working: {gone:#?}");
}

/// Adds a line that starts with `prefix` for each field of a table that is not refused.
fn list_fields(table: Table, prefix: &str, lines: &mut BTreeSet<String>) {
    for (names, verdict) in table {
        for path in names.split(' ').map(|name| format!("{prefix}{name}")) {
            match *verdict {
                Verdict::Works | Verdict::Differs(_) | Verdict::Ignored(_) => drop(lines.insert(path)),
                Verdict::Refused(_) => {}
                Verdict::Object(inner) => list_fields(inner, &format!("{path}."), lines),
                Verdict::Map(inner) => list_fields(inner, &format!("{path}.*."), lines),
                Verdict::Includes(other) => list_fields(other, prefix, lines),
            }
        }
    }
}

#[test]
fn every_released_route_and_field_of_docker_exists() {
    let mut offered = BTreeSet::new();
    for route in dockerapi::routes().filter(|route| route.is_served()) {
        offered.insert(route.pattern.to_owned());
        list_fields(route.fields, &format!("{} ", route.pattern), &mut offered);
    }
    assert_released_lines_remain("docker-api.txt", &offered);
}

#[test]
fn every_released_resource_and_verb_of_kubernetes_exists() {
    let mut offered = BTreeSet::new();
    for version in Resource::all().map(|resource| resource.api_version).collect::<BTreeSet<_>>() {
        let root = if version.contains('/') { "apis" } else { "api" };
        let document = discovery::document(&format!("/{root}/{version}"), &[]).unwrap();
        for entry in document["resources"].as_array().unwrap() {
            let name = entry["name"].as_str().unwrap();
            for (key, mark) in [("verbs", ""), ("shortNames", "=")] {
                let words = entry[key].as_array().into_iter().flatten();
                offered.extend(words.map(|word| format!("{version} {name} {mark}{}", word.as_str().unwrap())));
            }
        }
    }
    assert_released_lines_remain("kubernetes-api.txt", &offered);
}
