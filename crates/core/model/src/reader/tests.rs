//! Tests of what each reader receives.

use super::*;
use crate::{
    image::ImageConfig,
    spec::{PodTemplate, system::SystemRules},
};
use serde_json::json;

fn shop() -> Reader {
    Reader::of_project(ProjectId::of("0p000001--"))
}

/// Returns a template with `text` in every sensitive field.
fn template(text: &str) -> PodTemplate {
    let http = json!({"port": 80, "path": format!("/?{text}"), "options": {"headers": {"key": text}, "data": text}});
    let container = json!({
        "name": "main",
        "image": {"name": "0p000001--web"},
        "entrypoint": [text],
        "command": [text],
        "env": {"A": text},
        "variables": [{"text": {"name": "B", "value": text}}],
        "files": [{"path": "/c", "from": {"text": text}}],
        "bundle_mounts": [{"target": "/d", "sources": [{"text": {"path": "e", "text": text}}]}],
        "on_change": {"exec": [text]},
        "hooks": {"post_start": {"command": [text]}, "pre_stop": {"http": http}},
    });
    crate::json::from_value(json!({"containers": [container]})).unwrap()
}

#[test]
fn names_lose_their_prefix_or_are_masked() {
    let stored = json!({"job/0p000001--web": ["by 0p000002--a/0p000001--b, é", "\0p000001--", "0p00"]});
    assert_eq!(shop().to_value(&stored).unwrap(), json!({"job/web": ["by another-project, é", "\0p000001--", "0p00"]}));
    assert_eq!(Reader { other_projects: true, ..shop() }.translate("0p000001--a 0p000002--a"), "a 0p000002--a");
    assert_eq!(Reader::TRUSTED.to_value(&stored).unwrap(), stored);
}

#[test]
fn users_text_is_unchanged() {
    let mut template = template("0p000001--x 0p000002--x");
    let shown = shop().to_value(&template).unwrap();
    template.containers[0].image.name = "web".to_owned();
    assert_eq!(shown, json!(template));
}

#[test]
fn only_roosts_own_labels_are_translated() {
    let labels = json!({"roost.commit": "0p000001--c", "note": "0p000001--c"});
    let config = ImageConfig { labels: crate::json::from_value(labels).unwrap(), ..ImageConfig::default() };
    assert_eq!(shop().to_value(&config).unwrap()["labels"], json!({"roost.commit": "c", "note": "0p000001--c"}));
}

#[test]
fn only_variables_and_hooks_are_hidden_among_lxc_keys() {
    let stored = json!([["lxc.environment", "KEY=password"], ["lxc.hook.start", "login password"], ["lxc.cap.drop", "mknod"]]);
    let rules = SystemRules { lxc: crate::json::from_value(&stored).unwrap(), ..SystemRules::default() };
    let hidden = json!([["lxc.environment", "KEY=(hidden)"], ["lxc.hook.start", HIDDEN], ["lxc.cap.drop", "mknod"]]);
    assert_eq!(Reader::RESTRICTED.to_value(&rules).unwrap()["lxc"], hidden);
    assert_eq!(shop().to_value(&rules).unwrap()["lxc"], stored);
    assert_eq!(json!(rules)["lxc"], stored);
}

#[test]
fn sensitive_values_are_hidden_only_from_the_reader() {
    let template = template("password");
    let shown = Reader { values: false, ..shop() }.to_value(&[&template]).unwrap();
    assert!(!shown.to_string().contains("password"), "{shown}");
    assert_eq!(crate::json::from_value::<PodTemplate>(&shown[0]).unwrap().containers[0].env["A"], HIDDEN);
    assert_eq!(json!(template).to_string().matches("password").count(), 11);
}
