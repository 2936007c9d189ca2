//! Tests of names, lists, credentials and changes.

use super::*;
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};

fn record(name: &str, digits: &str, created: u64) -> ImageRecord {
    let record = json!({"name": name, "digest": format!("sha256:{digits:0<64}"), "size": 1, "config": {}, "created": created});
    serde_json::from_slice(record.to_string().as_bytes()).unwrap()
}

fn images() -> Images {
    Images::new(vec![
        record("docker.io/library/web:1", "a1", 1000),
        record("team/web:2", "a1", 5000),
        record("db:latest", "a2", 2000),
        record("roost-untagged:1", "db", 3000),
    ])
}

#[test]
fn names_become_familiar_without_changing_their_registry() {
    for (name, version, expected) in [
        ("docker.io/library/web", None, Some("web:latest")),
        ("docker.io/library/a/b:1", Some("2"), Some("library/a/b:2")),
        ("docker.io/a.b/c", None, Some("docker.io/a.b/c:latest")),
        ("localhost:5000/web:1", Some("sha256:ab"), Some("localhost:5000/web@sha256:ab")),
        ("web:1@sha256:ab", None, Some("web@sha256:ab")),
        ("host", Some("5000/web"), None),
        ("Web", None, None),
    ] {
        assert_eq!(reference::join(name, version).ok().as_deref(), expected, "{name}");
    }
    assert!(["sha256:ab", "web@sha256:ab", "roost-untagged"].iter().all(|name| reference::new_tag(name, None).is_err()));
}

#[test]
fn a_name_wins_over_an_id_and_an_ambiguous_id_finds_nothing() {
    let images = images();
    let found = |text: &str| images.find(text).ok().map(|(image, _)| image.record.created.0);
    assert_eq!(["web:1", "docker.io/library/db", "db", "sha256:db"].map(found), [1000, 2000, 2000, 3000].map(Some));
    assert_eq!(["a", "web", ""].map(found), [None; 3]);
    assert_eq!(["web", "db"].map(|name| found(&format!("{name}@sha256:{:0<64}", "a1"))), [Some(1000), None]);
}

#[test]
fn filters_select_images_and_their_names() {
    for (filters, expected) in [
        (json!({}), json!([[], ["db:latest"], ["team/web:2", "web:1"]])),
        (json!({"dangling": ["true"]}), json!([[]])),
        (json!({"reference": ["*e?"]}), json!([["web:1"]])),
        (json!({"since": ["web:1"], "until": ["3"]}), json!([["db:latest"]])),
    ] {
        let filters = Filters::parse(&filters.to_string(), "dangling reference since until").unwrap();
        assert_eq!(json!(Vec::from_iter(images().select(&filters, Timestamp(0)).unwrap().iter().map(Image::tags))), expected);
    }
    assert!(!matches_pattern(&format!("{}b", "*a".repeat(50)), &"a".repeat(200)));
}

#[test]
fn credentials_are_read_in_every_encoding() {
    for config in [json!({"Username": "me", "password": "???>>>:"}), json!({"auth": STANDARD.encode("me:???>>>:")})] {
        for header in [STANDARD.encode(config.to_string()), URL_SAFE_NO_PAD.encode(config.to_string())] {
            assert_eq!(auth::login(Some(&header)).unwrap().unwrap().password, "???>>>:");
        }
        let all = STANDARD.encode(json!({"https://index.docker.io/v1/": config}).to_string());
        assert_eq!(auth::logins(Some(&all))["docker.io"].user, "me");
    }
    assert!(["null", "e30=", ""].iter().all(|header| auth::login(Some(header)).unwrap().is_none()));
}

#[test]
fn a_value_cannot_add_an_instruction() {
    let mut changes = changes::Changes::default();
    assert!(changes.add_instructions("RUN true").is_err());
    changes.add_label("a", "b\nRUN true");
    let request = changes.into_request(&record("web:1", "a", 0));
    assert_eq!(request.text, "FROM web:1\nARG roost_value_0\nLABEL a=$roost_value_0\n");
    assert_eq!(request.build_args["roost_value_0"], "b\nRUN true");
}

#[test]
fn a_build_argument_without_a_value_keeps_its_default() {
    let request = |key: &str, value: &str| build::request(&[(key.to_owned(), value.to_owned())]);
    assert_eq!(json!(request("buildargs", r#"{"A": null, "B": ""}"#).unwrap().build_args), json!({"B": ""}));
    assert!(request("version", "2").unwrap_err().message.contains("DOCKER_BUILDKIT=0"));
}
