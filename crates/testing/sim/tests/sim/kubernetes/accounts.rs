//! Tests the tokens of service accounts: their files, their renewal and their end.

use super::requests::{APPS, CORE, create, delete, deployment, edit, expect, get, pods, settle};
use crate::commands::harness::{Lab, advance, block_on, host_path, ok, with_tiny};
use api::{cluster::access::Link, spec::service_account::DIRECTORY, view::Token};
use http::Method;
use serde_json::{Value, json};
use std::{fs, time::Duration};
use wire::client::Client;

fn add_account(lab: &Lab, automount: bool) {
    create(
        lab,
        &format!("{CORE}/serviceaccounts"),
        &json!({"metadata": {"name": "robot"}, "automountServiceAccountToken": automount}),
    );
}

fn deploy(lab: &Lab, name: &str, mut pod: Value) {
    pod["serviceAccountName"] = json!("robot");
    create(lab, &format!("{APPS}/deployments"), &deployment(name, 1, pod));
    advance(Duration::from_secs(10));
}

/// Returns a pod's spec with a token for the audience `vault` and the CA in `/data`.
fn with_projection() -> Value {
    let token = json!({"serviceAccountToken": {"path": "token", "audience": "vault", "expirationSeconds": 600}});
    json!({"volumes": [{"name": "own", "projected": {"sources": [token, {"configMap": {"name": "kube-root-ca.crt"}}]}}]})
}

fn token_of(lab: &Lab, instance: &str) -> Option<String> {
    lab.read(instance, &format!("{DIRECTORY}/token"))
}

fn review(lab: &Lab, token: &str, audiences: &[&str]) -> Value {
    let body = json!({"spec": {"token": token, "audiences": audiences}});
    let answer = expect(lab, 201, (Method::POST, "/apis/authentication.k8s.io/v1/tokenreviews"), &body);
    serde_json::from_str::<Value>(&answer).unwrap()["status"].take()
}

fn request(lab: &Lab, status: u16, account: &str, spec: &Value) -> String {
    let answer = expect(lab, status, (Method::POST, &format!("{CORE}/serviceaccounts/{account}/token")), &json!({"spec": spec}));
    serde_json::from_str::<Value>(&answer).unwrap()["status"]["token"].as_str().unwrap_or_default().to_owned()
}

fn status(lab: &Lab, token: &str, path: &str) -> u16 {
    let other: Token = block_on(lab.cluster.root.post(api::path::TOKENS, &json!({"api": {"role": "read"}}))).unwrap();
    let link = Link { token: token.to_owned(), ..other.api.unwrap().link.unwrap().parse().unwrap() };
    block_on(Client::from_link(link).unwrap().relay(Method::GET, path, Default::default())).unwrap().0.as_u16()
}

#[test]
fn a_token_serves_only_the_kubernetes_api_and_ends_with_its_pod_or_account() {
    with_tiny(1, |lab| {
        deploy(lab, "web", with_projection());
        assert!(pods(lab, "web")[0].to_string().contains("service account robot does not exist"));
        add_account(lab, true);
        settle();
        let (first, pod) = (token_of(lab, "web/1").unwrap(), pods(lab, "web")[0]["metadata"].clone());
        let user = &review(lab, &first, &[])["user"];
        assert_eq!(user["username"], "system:serviceaccount:default:robot");
        assert_eq!(user["extra"]["authentication.kubernetes.io/pod-uid"][0], pod["uid"]);
        let paths = ["/apis", "/api/v1/pods", "/v1/whoami", &format!("{}/containers/json", api::docker::PATH)];
        assert_eq!(paths.map(|path| status(lab, &first, path)), [200, 403, 401, 401]);
        assert_eq!(status(lab, &lab.read("web/1", "/data/token").unwrap(), "/apis"), 401);

        delete(lab, &format!("{CORE}/pods/{}", pod["name"].as_str().unwrap()));
        settle();
        let second = token_of(lab, "web/1").unwrap();
        assert_eq!([&first, &second].map(|token| status(lab, token, "/apis")), [401, 200]);
        delete(lab, &format!("{CORE}/serviceaccounts/robot"));
        add_account(lab, false);
        assert_eq!(status(lab, &second, "/apis"), 401);
        deploy(lab, "without", json!({}));
        deploy(lab, "with", json!({"automountServiceAccountToken": true}));
        assert!(host_path(&lab.pod("without/1").unwrap(), DIRECTORY).is_none() && token_of(lab, "with/1").is_some());
    });
}

#[test]
fn files_are_renewed_and_a_pod_restarts_without_a_manager() {
    with_tiny(1, |lab| {
        add_account(lab, true);
        deploy(lab, "web", with_projection());
        let read = |path: &str| fs::read_to_string(host_path(&lab.pods("s1")[0], path).unwrap()).unwrap();
        let (first, authority, server) = (read("/data/token"), read("/data/ca.crt"), lab.server("s1"));
        lab.cluster.manager.stop();
        server.agent.crash();
        settle();
        assert_eq!(read("/data/token"), first);
        assert!(block_on(server.shut_down()));
        server.power_on();
        lab.cluster.manager.stop();
        advance(Duration::from_secs(90));
        assert_eq!(read("/data/ca.crt"), authority);
        lab.cluster.manager.start();
        settle();
        let second = read("/data/token");
        advance(Duration::from_secs(450));
        assert!(second != first && second != read("/data/token"));
        assert_eq!(review(lab, &read("/data/token"), &["other", "vault"])["audiences"], json!(["vault"]));
        assert_eq!(review(lab, &first, &["vault"])["error"], "the token has expired");

        ok(lab, "cluster rotate-ca");
        settle();
        let shown = &get(lab, &format!("{CORE}/configmaps/kube-root-ca.crt"))["data"]["ca.crt"];
        assert!(*shown != authority && *shown == read("/data/ca.crt") && *shown == read(&format!("{DIRECTORY}/ca.crt")));
    });
}

#[test]
fn a_requested_token_is_checked_and_ends_with_its_secret() {
    with_tiny(1, |lab| {
        request(lab, 404, "robot", &json!({}));
        request(lab, 422, "default", &json!({"expirationSeconds": -1}));
        request(lab, 400, "default", &json!({"audiences": "vault"}));
        request(lab, 400, "default", &json!({"boundObjectRef": {"kind": "Node", "name": "s1"}}));
        let secrets = format!("{CORE}/secrets");
        let metadata = json!({"name": "key", "annotations": {"kubernetes.io/service-account.name": "default"}});
        let for_token = json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"});
        assert!(expect(lab, 403, (Method::POST, &secrets), &for_token).contains("kubectl create token"));
        create(lab, &secrets, &json!({"metadata": metadata}));
        request(lab, 409, "default", &json!({"boundObjectRef": {"kind": "Secret", "name": "key", "uid": "other"}}));
        let token = request(lab, 201, "default", &json!({"boundObjectRef": {"kind": "Secret", "name": "key"}}));
        edit(lab, 200, &format!("{CORE}/serviceaccounts/default"), |own| own["imagePullSecrets"] = json!([{"name": "key"}]));
        assert_eq!(status(lab, &token, "/apis"), 200);
        delete(lab, &format!("{secrets}/key"));
        assert_eq!(status(lab, &token, "/apis"), 401);
    });
}
