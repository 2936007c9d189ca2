//! Tests the reading and writing of Kubernetes manifests.

use crate::{File, MemoryHost, Naming, Stack, export, load};
use serde_json::{Value, json};

const POD: &str = "apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  hostPID: no
  containers:
  - name: web
    image: tiny
    args: ['no', '${HOME}']
  volumes: [{name: a, secret: {secretName: a, defaultMode: 0644}}]
";

fn read(text: &str) -> api::Result<Stack> {
    let file = File { name: "a.yaml".into(), directory: ".".into(), text: text.into() };
    load(&[file], Naming { given: None, directory: "shop" }, &MemoryHost::default())
}

fn documents(text: &str) -> Vec<Value> {
    read(text).unwrap().objects.iter().map(|object| object.spec["document"].clone()).collect()
}

#[test]
fn every_spelling_gives_the_same_object() {
    let pod = documents(POD).remove(0);
    assert_eq!(pod["spec"]["hostPID"], false);
    assert_eq!(pod["spec"]["volumes"][0]["secret"]["defaultMode"], 420);
    assert_eq!(pod["spec"]["containers"][0]["args"], json!(["no", "${HOME}"]));
    let stack = read(POD).unwrap();
    for text in [
        format!("---\n# nothing\n---\n{POD}status: {{unknown: 1}}\n---\n").replace('\n', "\r\n"),
        format!("stack: shop\n{}", format!("---\n{POD}").repeat(150)),
        POD.replace("image:", "image: other\n    image:"),
        format!("{pod:#}\n{pod}").replace("  ", "\t"),
        json!({"apiVersion": "v1", "kind": "List", "items": [pod]}).to_string(),
        json!({"apiVersion": "v1", "kind": "PodList", "items": [{"metadata": pod["metadata"], "spec": pod["spec"]}]}).to_string(),
        export(&stack.objects, Some(&stack.name)).unwrap(),
    ] {
        assert_eq!(documents(&text), std::slice::from_ref(&pod), "{text}");
    }
}

#[test]
fn an_error_names_the_line_and_the_kind_or_field() {
    for (text, expected) in [
        (POD.replace("Pod", "Widget"), "a.yaml:2:1: Roost does not support the kind \"Widget\""),
        (POD.replace("v1", "example.com/v1"), "a.yaml:2:1: a stack cannot hold the kind \"Pod\""),
        (POD.replace("v1", "v2"), "a.yaml:1:1: Roost does not support the kind Pod in \"v2\""),
        (POD.replace("image", "imgae"), "a.yaml:8:5: Pod \"web\" has the unknown field \"spec.containers[0].imgae\""),
        (POD.replace("'no'", "no"), "a.yaml:9:12: Pod \"web\": spec.containers[0].args[0] must be a string"),
        (POD.repeat(2), "a.yaml:11:1: the key \"apiVersion\" is already defined on line 1"),
        (format!("{POD}---\n{}", POD.replace("tiny", "other")), "a.yaml:12:1: Pod \"web\" is already defined at a.yaml:1:1"),
    ] {
        assert_eq!(read(&text).err().unwrap().message, expected);
    }
}
