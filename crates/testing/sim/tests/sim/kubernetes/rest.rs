//! The verbs of the Kubernetes API, and the versions that connect them.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use sim::Cluster;
use wire::client::Lines;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn map(name: &str, tier: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {"tier": tier}}, "data": {"a": "1"}})
}

pub fn metadata<'a>(object: &'a Value, key: &str) -> &'a str {
    object["metadata"][key].as_str().unwrap_or_default()
}

pub fn names(list: &Value) -> String {
    list["items"].as_array().unwrap().iter().map(|item| metadata(item, "name")).collect()
}

pub async fn create(cluster: &Cluster, path: &str, object: Value) -> Value {
    cluster.send(Method::POST, path, object).await.unwrap()
}

pub async fn delete(cluster: &Cluster, path: &str) {
    cluster.send(Method::DELETE, path, json!({})).await.unwrap();
}

/// Returns the `Status` of a request that fails.
pub async fn refusal(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Value {
    let (code, text) = cluster.root.relay(method, path, body.to_string().into()).await.unwrap();
    let status: Value = serde_json::from_slice(&text).unwrap();
    assert_eq!(status["code"], code.as_u16(), "{path}: {status}");
    status
}

pub async fn watch(cluster: &Cluster, path: &str, query: &str) -> Lines<Value> {
    cluster.root.get_lines(&format!("{path}?watch=true&timeoutSeconds=50&{query}")).await.unwrap()
}

pub async fn expect(events: &mut Lines<Value>, verb: &str, name: &str) -> Value {
    let event = events.next().await.unwrap().unwrap();
    assert_eq!((event["type"].as_str(), metadata(&event["object"], "name")), (Some(verb), name), "{event}");
    event["object"].clone()
}

#[test]
fn only_a_real_change_gives_a_new_version() {
    sim::test(1, async |cluster| {
        let (first, path) = (create(cluster, MAPS, map("a", "web")).await, format!("{MAPS}/a"));
        create(cluster, MAPS, map("b", "web")).await;
        assert_eq!(cluster.send(Method::PUT, &path, first.clone()).await.unwrap(), first);
        assert_eq!(cluster.send(Method::PUT, &format!("{path}?dryRun=All"), first.clone()).await.unwrap(), first);
        cluster.send(Method::DELETE, &path, json!({"dryRun": ["All"]})).await.unwrap();
        assert_eq!(cluster.get(&path).await.unwrap(), first);
        let (patch, headers) = (r#"{"data": {"a": "2"}}"#, [("content-type", "application/merge-patch+json".to_owned())]);
        let mut patched = cluster.root.lines::<Value>(Method::PATCH, &path, Some(patch.into()), &headers).await.unwrap();
        assert_eq!(patched.next().await.unwrap().unwrap()["data"]["a"], "2");
        assert_eq!(refusal(cluster, Method::PUT, &path, &first).await["reason"], "Conflict");
    });
}

#[test]
fn a_json_patch_can_test_the_version() {
    sim::test(1, async |cluster| {
        let (first, path) = (create(cluster, MAPS, map("a", "web")).await, format!("{MAPS}/a"));
        let test = json!({"op": "test", "path": "/metadata/resourceVersion", "value": metadata(&first, "resourceVersion")});
        let headers = [("content-type", "application/json-patch+json".to_owned())];
        for (value, is_current) in [("2", true), ("3", false)] {
            let patch = json!([test, {"op": "add", "path": "/data/a", "value": value}]).to_string();
            let answer = cluster.root.lines::<Value>(Method::PATCH, &path, Some(patch.into()), &headers).await;
            assert_eq!(answer.is_ok(), is_current);
            assert_eq!(cluster.get(&path).await.unwrap()["data"]["a"], "2");
        }
    });
}

#[test]
fn pages_show_one_version_and_lists_have_other_forms() {
    sim::test(1, async |cluster| {
        for (name, tier) in [("a", "web"), ("b", "db"), ("c", "web"), ("d", "web")] {
            create(cluster, MAPS, map(name, tier)).await;
        }
        let selected = format!("{MAPS}?labelSelector=tier%3Dweb");
        let first = cluster.get(&format!("{selected}&limit=2")).await.unwrap();
        delete(cluster, &selected).await;
        create(cluster, MAPS, map("e", "web")).await;
        let second = cluster.get(&format!("{selected}&limit=2&continue={}", metadata(&first, "continue"))).await.unwrap();
        assert_eq!([names(&first), names(&second), names(&cluster.get(&selected).await.unwrap())], ["ac", "d", "e"]);
        assert_eq!(metadata(&second, "continue"), "");
        let headers = [("accept", "application/json;as=Table;v=v1;g=meta.k8s.io".to_owned())];
        let answer = cluster.root.get_lines_with::<Value>("/api/v1/configmaps?fieldSelector=metadata.name%3Db", &headers).await;
        let table = answer.unwrap().next().await.unwrap().unwrap();
        assert_eq!([&table["rows"][0]["cells"][0], &table["rows"][0]["object"]["kind"]], ["b", "PartialObjectMetadata"]);
    });
}

#[test]
fn a_watch_resumes_from_a_write_until_the_cache_is_dropped() {
    sim::test(1, async |cluster| {
        let first = create(cluster, MAPS, map("a", "db")).await;
        for tier in ["web", "edge", "db"] {
            cluster.send(Method::PUT, &format!("{MAPS}/a"), map("a", tier)).await.unwrap();
        }
        let since = metadata(&first, "resourceVersion");
        let query = format!("labelSelector=tier!%3Ddb&allowWatchBookmarks=true&resourceVersion={since}");
        let mut events = watch(cluster, MAPS, &query).await;
        create(cluster, MAPS, map("b", "web")).await;
        let mut versions = Vec::new();
        for (verb, name) in [("ADDED", "a"), ("MODIFIED", "a"), ("DELETED", "a"), ("ADDED", "b")] {
            versions.push(metadata(&expect(&mut events, verb, name).await, "resourceVersion").parse::<u64>().unwrap());
        }
        assert!(versions.is_sorted_by(|a, b| a < b), "{versions:?}");
        expect(&mut events, "BOOKMARK", "").await;
        assert!(events.next().await.is_none());
        cluster.advance(Duration::from_secs(400)).await;
        assert_eq!(expect(&mut watch(cluster, MAPS, &query).await, "ERROR", "").await["code"], 410);
    });
}

#[test]
fn a_streaming_list_follows_namespaces() {
    sim::test(1, async |cluster| {
        create(cluster, MAPS, map("a", "web")).await;
        let mut events = watch(cluster, "/api/v1/configmaps", "sendInitialEvents=true&labelSelector=tier").await;
        expect(&mut events, "ADDED", "a").await;
        assert_eq!(expect(&mut events, "BOOKMARK", "").await["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
        create(cluster, "/api/v1/namespaces", json!({"metadata": {"name": "shop"}})).await;
        create(cluster, "/api/v1/namespaces/shop/configmaps", map("b", "web")).await;
        expect(&mut events, "ADDED", "b").await;
        delete(cluster, "/api/v1/namespaces/shop").await;
        expect(&mut events, "DELETED", "b").await;
    });
}

#[test]
fn a_change_of_a_secrets_data_is_an_event() {
    sim::test(1, async |cluster| {
        let secrets = "/api/v1/namespaces/default/secrets";
        let mut secret = create(cluster, secrets, json!({"metadata": {"name": "key"}, "data": {"a": "MQ=="}})).await;
        let mut events = watch(cluster, secrets, "").await;
        assert_eq!(expect(&mut events, "ADDED", "key").await["data"]["a"], "MQ==");
        secret["data"]["a"] = json!("Mg==");
        cluster.send(Method::PUT, &format!("{secrets}/key"), secret).await.unwrap();
        assert_eq!(expect(&mut events, "MODIFIED", "key").await["data"]["a"], "Mg==");
    });
}

#[test]
fn a_deployment_of_an_old_group_is_scaled_and_its_pod_is_evicted() {
    sim::test(1, async |cluster| {
        cluster.pull("app:1").await.unwrap();
        let (old, pods) = ("/apis/extensions/v1beta1/namespaces/default/deployments", "/api/v1/namespaces/default/pods");
        let template =
            json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "app:1"}]}});
        create(cluster, old, json!({"metadata": {"name": "web"}, "spec": {"template": template}})).await;
        let mut running = watch(cluster, pods, "fieldSelector=status.phase%3DRunning").await;
        let added = running.next().await.unwrap().unwrap();
        let name = metadata(&added["object"], "name");
        create(cluster, &format!("{pods}/{name}/eviction"), json!({"metadata": {"name": name}})).await;
        while running.next().await.unwrap().unwrap()["type"] != "DELETED" {}
        let path = format!("{old}/web/scale");
        let mut scale = cluster.get(&path).await.unwrap();
        assert_eq!(scale["status"]["selector"], "app=web");
        scale["spec"] = json!({"replicas": -1});
        assert_eq!(refusal(cluster, Method::PUT, &path, &scale).await["reason"], "Invalid");
        scale["spec"] = json!({});
        assert_eq!(cluster.send(Method::PUT, &path, scale).await.unwrap()["spec"]["replicas"], 0);
        assert_eq!(cluster.get(&format!("{old}/web/status")).await.unwrap()["apiVersion"], "extensions/v1beta1");
    });
}

#[test]
fn every_refusal_is_a_status() {
    sim::test(1, async |cluster| {
        let body = json!({"metadata": {"name": "a"}, "unknown": 1});
        for (method, rest, code) in [
            (Method::POST, "?fieldValidation=Strict", 400),
            (Method::POST, "?dryRun=true", 422),
            (Method::PUT, "", 405),
            (Method::PATCH, "/a", 415),
            (Method::GET, "/a", 404),
            (Method::GET, "?fieldSelector=data.a%3D1", 400),
            (Method::GET, "?continue=x", 400),
            (Method::GET, "?continue=1~default~a", 410),
        ] {
            assert_eq!(refusal(cluster, method, &format!("{MAPS}{rest}"), &body).await["code"], code, "{rest}");
        }
        let api_service = "/apis/apiregistration.k8s.io/v1/apiservices/v1.example.com";
        assert_eq!(refusal(cluster, Method::DELETE, api_service, &json!({})).await["code"], 404);
        let custom = refusal(cluster, Method::GET, "/apis/example.com/v1/widgets", &body).await;
        assert!(custom["message"].as_str().unwrap().contains("kubectl api-resources"), "{custom}");
    });
}
