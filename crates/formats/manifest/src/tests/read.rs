//! Tests what valid files mean.

use super::*;
use crate::{Format, detect_format, parse_pod};
use api::spec::Restart;
use serde_json::json;

#[test]
fn short_forms_become_the_types_of_the_api() {
    let stack = load(EVERY_KIND);
    let (template, main) = (&spec(&stack, "job/web")["template"], first_container(&stack, "job/web"));
    let range = json!({"host": 5300, "container": 53, "count": 2, "protocol": "udp", "address": "127.0.0.1"});
    assert_eq!(template["publish"], json!([{"host": 8080, "container": 80, "protocol": "tcp"}, range]));
    assert_eq!(template["after"], json!([{"name": "migrate", "is": "completed"}, {"name": "cache", "is": "healthy"}]));
    assert_eq!(template["labels"], json!({"tier": "front"}));
    assert_eq!((&main["name"], &main["image"]["name"]), (&json!("main"), &json!("nginx:1.29")));
    assert_eq!((&main["limits"]["cpu"], &main["limits"]["memory"]), (&json!(500), &json!(1536 << 20)));
    assert_eq!(main["mounts"][0], json!({"source": "data", "target": "/var/lib/data", "read_only": true}));
    assert_eq!(main["health"]["probe"], json!({"http": {"port": 80, "path": "/health", "host": null}}));
    assert_eq!(main["health"]["interval"], 90_000);
    let files = json!([
        {"path": "/etc/nginx/nginx.conf", "from": {"config": "site"}},
        {"path": "/run/secrets/token", "from": {"secret": "token"}},
        {"path": "/etc/key", "from": {"secret": "token"}, "mode": 0o440},
    ]);
    assert_eq!(main["files"], files);
    assert_eq!(spec(&stack, "backup/nightly")["subject"], json!({"kind": "volume", "name": "data"}));
    assert_eq!(spec(&stack, "secret/token"), &json!({}));
}

#[test]
fn defaults_follow_the_command_line() {
    let stack = load(EVERY_KIND);
    let restarts =
        ["job/pod", "job/migrate", "job/report", "container/cache"].map(|path| &first_container(&stack, path)["restart"]);
    assert_eq!(restarts, ["always", "no", "no", "no"]);
    assert_eq!(spec(&stack, "job/pod")["template"]["containers"][1]["restart"], "no");
    let scopes = ["job/web", "job/pod", "container/cache"].map(|path| spec(&stack, path)["template"]["stack"].clone());
    assert_eq!(scopes, [json!({"name": "shop"}), Value::Null, Value::Null]);
    let db = spec(&stack, "db/main");
    assert_eq!([&db["tls"]["mode"], &db["databases"][0]], ["on", "shop"]);
    assert_eq!(db["image"]["name"].as_str().unwrap_or_default(), "");
    assert_eq!((&spec(&stack, "lb/front")["port"], &spec(&stack, "lb/kernel")["image"]), (&json!(80), &Value::Null));
    assert_eq!(spec(&stack, "webserver/edge")["publish"][1]["host"], 443);
}

#[test]
fn unquoted_values_keep_their_spelling() {
    let stack =
        load("jobs: {web: {image: a, count: 010, env: {A: 1.10, B: 0755, C: True, D: 1e3, E: no}, command: [sleep, 0x10]}}");
    let main = first_container(&stack, "job/web");
    assert_eq!(main["env"], json!({"A": "1.10", "B": "0755", "C": "True", "D": "1e3", "E": "no"}));
    assert_eq!((&main["command"], &spec(&stack, "job/web")["count"]), (&json!(["sleep", "0x10"]), &json!(10)));
}

#[test]
fn short_and_long_forms_mean_the_same() {
    let short =
        "jobs: {web: {image: a, env: [A=1], publish: [80], after: [db], stop_grace: 60, restart: on-failure, secrets: [s]}}";
    let long = "
        jobs:
          web:
            stop_grace: 1m  # A comment.
            after: [{is: healthy, name: db}]
            publish: [{container: 80, host: 80}]
            containers:
              - {name: main, image: {name: a}, env: {A: '1'}, restart: on_failure, files: [{path: /run/secrets/s, from: {secret: s}}]}
    ";
    assert_eq!(spec(&load(short), "job/web"), spec(&load(long.trim_end()), "job/web"));
}

#[test]
fn values_come_from_files_and_variables() {
    let stack = load(LOADED);
    assert_eq!(spec(&stack, "config/note"), &json!({"text": "text\n"}));
    assert_eq!(spec(&stack, "secret/from-file"), &json!({"value": "dGV4dAo="}));
    assert_eq!(spec(&stack, "secret/from-variable"), &json!({"value": "aHVudGVyMg=="}));
    assert_eq!(spec(&stack, "secret/existing"), &json!({}));
    assert_eq!(spec(&stack, "db/main")["users"]["shop"]["password"], json!({"value": "dGV4dA=="}), "it has no line end");
    assert_eq!([&spec(&stack, "webhook/ops")["url"], &spec(&stack, "webhook/ops")["secret"]["value"]], ["text", SECRET]);
}

#[test]
fn relative_mounts_become_configs_and_volumes() {
    let stack = load(LOADED);
    let main = first_container(&stack, "job/web");
    let files = main["files"].as_array().unwrap();
    assert_eq!(files.iter().map(|file| &file["path"]).collect::<Vec<_>>(), ["/etc/a.txt", "/www/bin/run", "/www/index.html"]);
    assert_eq!((&files[0]["mode"], &files[1]["mode"]), (&Value::Null, &json!(0o555)));
    let config = files[0]["from"]["config"].as_str().unwrap();
    assert!(config.starts_with("shop-a-txt-"), "{config}");
    assert_eq!(spec(&stack, &format!("config/{config}"))["text"], "text\n");
    assert_eq!(main["mounts"], json!([{"source": "shop-uploads", "target": "/uploads", "read_only": false}]));
    assert!(spec(&stack, "volume/shop-uploads").is_object());
    assert!(stack.notes[0].starts_with("a.yaml:10:9: the writable directory \"./uploads\" becomes the volume shop-uploads"));
}

#[test]
fn a_changed_byte_changes_only_the_users_of_its_file() {
    let text = "jobs: {a: {image: a, mounts: [./a.txt:/a]}, b: {image: a, mounts: [./html/index.html:/b]}}";
    let (before, mut changed) = (load(text), host());
    changed.files.insert("a.txt".into(), b"text\xff".to_vec());
    let after = load_on(&changed, &[text]).unwrap();
    assert_eq!(spec(&before, "job/b"), spec(&after, "job/b"));
    assert!(first_container(&before, "job/a")["files"][0]["from"]["config"].is_string());
    assert!(first_container(&after, "job/a")["files"][0]["from"]["secret"].is_string(), "a config cannot hold these bytes");
}

#[test]
fn similar_directories_get_different_volumes() {
    let stack = load("jobs: {a: {image: a, mounts: [./x/y:/1, ./x-y:/2, ../x/y:/3, ./x/y/:/4]}}");
    assert_eq!(stack.objects.iter().filter(|object| object.kind.as_str() == "volume").count(), 3);
}

#[test]
fn the_name_comes_from_the_flag_the_file_or_the_directory() {
    let name = |text: &str, given: Option<&str>, directory: &str| {
        let file = File { name: "a.yaml".into(), directory: ".".into(), text: format!("{text}networks: {{back: }}") };
        let given = given.map(|name| name.parse::<api::Name>().unwrap());
        crate::load(&[file], Naming { given: given.as_ref(), directory }, &host()).ok().map(|stack| stack.name.to_string())
    };
    assert_eq!(name("stack: a\n", Some("b"), "c").unwrap(), "b");
    assert_eq!(name("stack: a\n", None, "c").unwrap(), "a");
    assert_eq!(name("", None, "My_Shop.v2").unwrap(), "my-shop-v2");
    assert_eq!(name("", None, ""), None);
}

#[test]
fn a_pod_file_has_the_keys_of_a_pod() {
    let text = "labels: {a: b}\ncontainers:\n  - {name: app, image: a}\n  - {name: init, image: b, init_container: true}\n";
    let pod = parse_pod(text, "pod.yaml").unwrap();
    assert_eq!(pod.containers.iter().map(|container| container.restart).collect::<Vec<_>>(), [Restart::Always, Restart::No]);
    assert_eq!((pod.labels.len(), pod.stack), (1, None));
    let refusal = |text| parse_pod(text, "pod.yaml").unwrap_err().message;
    assert_eq!(refusal("image: a\ncount: 2"), "pod.yaml:2:1: the pod has the unknown key \"count\"");
    assert_eq!(refusal("image: a\nmounts: [./a:/a]"), "pod.yaml:2:10: only a stack can mount a relative path");
}

#[test]
fn the_format_is_told_by_the_top_level_keys() {
    let format = |text| detect_format(text, "a.yaml").map_err(|error| error.message);
    assert_eq!(format("services: {web: {ports: !reset []}}"), Ok(Format::Compose));
    assert_eq!(format("include: [b.yaml]"), Ok(Format::Compose));
    assert_eq!(format("volumes: {data: }"), Ok(Format::Roost));
    assert_eq!(format("apiVersion: v1\nkind: Pod"), Ok(Format::Roost));
}
