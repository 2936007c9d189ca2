//! Custom resources: how they are stored, served and watched.

use http::Method;
use serde_json::{Value, json};
use sim::Cluster;

use super::rest::{create, delete, expect, metadata, names, refusal, watch};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

fn definition(kind: &str) -> Value {
    let spec = json!({"type": "object", "properties": {"size": {"type": "integer", "default": 1, "maximum": 9}, "colour": {"type": "string"}}});
    let any = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let versions = ["v1", "v1beta1"].map(|name| {
        json!({
            "name": name, "served": true, "storage": name == "v1", "selectableFields": [{"jsonPath": ".spec.colour"}],
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": any, "data": any}}},
            "subresources": {"status": {}, "scale": {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}},
        })
    });
    let plural = format!("{}s", kind.to_lowercase());
    json!({
        "metadata": {"name": format!("{plural}.example.com")},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions},
    })
}

fn widget(name: &str, colour: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}, "spec": {"colour": colour}})
}

async fn edit(cluster: &Cluster, path: &str, change: impl FnOnce(&mut Value)) -> Value {
    let mut object = cluster.get(path).await.unwrap();
    change(&mut object);
    cluster.send(Method::PUT, path, object).await.unwrap()
}

#[test]
fn a_watch_in_another_version_sees_each_write_of_the_selected_objects() {
    sim::test(1, async |cluster| {
        create(cluster, DEFINITIONS, definition("Widget")).await;
        let mut events = watch(cluster, "/apis/example.com/v1beta1/widgets", "fieldSelector=spec.colour%3Dred").await;
        create(cluster, WIDGETS, widget("other", "blue")).await;
        let (first, path) = (create(cluster, WIDGETS, widget("a.b", "red")).await, format!("{WIDGETS}/a.b"));
        let added = expect(&mut events, "ADDED", "a.b").await;
        assert_eq!((&added["apiVersion"], &added["spec"]["size"]), (&json!("example.com/v1beta1"), &json!(1)));
        edit(cluster, &format!("{path}/status"), |one| one["status"] = json!({"size": 3})).await;
        assert_eq!(expect(&mut events, "MODIFIED", "a.b").await["metadata"]["generation"], 1);
        assert_eq!(refusal(cluster, Method::PUT, &path, &first).await["reason"], "Conflict");

        let mut scale = edit(cluster, &format!("{path}/scale"), |one| one["spec"]["replicas"] = json!(5)).await;
        assert_eq!([&scale["spec"]["replicas"], &scale["status"]["replicas"]], [5, 3]);
        assert_eq!(expect(&mut events, "MODIFIED", "a.b").await["spec"]["size"], 5);
        scale["spec"]["replicas"] = json!(10);
        assert_eq!(refusal(cluster, Method::PUT, &format!("{path}/scale"), &scale).await["reason"], "Invalid");

        delete(cluster, &path).await;
        expect(&mut events, "DELETED", "a.b").await;
        assert_eq!(names(&cluster.get(WIDGETS).await.unwrap()), "other");
    });
}

#[test]
fn a_changed_definition_applies_to_stored_objects_and_ends_watches() {
    sim::test(1, async |cluster| {
        create(cluster, DEFINITIONS, definition("Widget")).await;
        let (first, path) = (create(cluster, WIDGETS, widget("a", "red")).await, format!("{DEFINITIONS}/widgets.example.com"));
        let mut events = watch(cluster, WIDGETS, "").await;
        expect(&mut events, "ADDED", "a").await;
        edit(cluster, &path, |one| {
            let schema = &mut one["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            schema["properties"]["spec"]["properties"]["shape"] = json!({"type": "string", "default": "round"});
        })
        .await;
        assert_eq!(expect(&mut events, "MODIFIED", "a").await["spec"]["shape"], "round");
        create(cluster, WIDGETS, widget("b", "red")).await;
        assert!(events.next().await.is_none());

        let mut next = cluster.get(&path).await.unwrap();
        next["spec"]["versions"][0]["storage"] = json!(false);
        next["spec"]["versions"][1]["storage"] = json!(true);
        let mut converted = next.clone();
        let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://127.0.0.1"}});
        converted["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": webhook});
        assert!(refusal(cluster, Method::PUT, &path, &converted).await.to_string().contains("while objects exist"));
        cluster.send(Method::PUT, &path, next).await.unwrap();
        let edited = edit(cluster, &format!("{WIDGETS}/a"), |one| one["spec"]["size"] = json!(2)).await;
        assert_eq!((metadata(&edited, "uid"), &edited["spec"]["colour"]), (metadata(&first, "uid"), &json!("red")));
    });
}

#[test]
fn a_custom_kind_is_never_taken_for_the_built_in_one_of_its_name() {
    sim::test(1, async |cluster| {
        for (kind, plural) in [("Secret", "secrets"), ("Service", "services"), ("Pod", "pods")] {
            create(cluster, DEFINITIONS, definition(kind)).await;
            let object = json!({"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": "a"}, "data": {"b": 1}});
            assert_eq!(create(cluster, &WIDGETS.replace("widgets", plural), object).await["data"]["b"], 1);
            let built_in = format!("/api/v1/namespaces/default/{plural}/a");
            assert_eq!(refusal(cluster, Method::GET, &built_in, &json!({})).await["code"], 404);
        }
        let mut second = definition("Widget");
        second["spec"]["names"]["kind"] = json!("Pod");
        assert!(refusal(cluster, Method::POST, DEFINITIONS, &second).await.to_string().contains("pods.example.com"));
    });
}

#[test]
#[ignore = "long: stores 35 MB"]
fn a_full_project_refuses_custom_resources_until_one_is_deleted() {
    sim::test(1, async |cluster| {
        create(cluster, DEFINITIONS, definition("Widget")).await;
        let large = |number: u32| widget(&format!("w{number}"), &"a".repeat(2_900_000));
        for number in 0..11 {
            create(cluster, WIDGETS, large(number)).await;
        }
        assert!(refusal(cluster, Method::POST, WIDGETS, &large(11)).await.to_string().contains("exceeded quota"));
        create(cluster, "/api/v1/namespaces", json!({"metadata": {"name": "shop"}})).await;
        create(cluster, &WIDGETS.replace("default", "shop"), large(11)).await;
        delete(cluster, &format!("{WIDGETS}/w0")).await;
        create(cluster, WIDGETS, large(11)).await;
    });
}
