//! A webhook that cannot be reached guards every way in. The sandbox tests have one that answers.

use http::Method;
use serde_json::{Value, json};

use super::rest::{create, delete, refusal};

const CONFIGURATIONS: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const FAILED: &str = "failed calling webhook \"policy.example.com\"";

fn configuration(policy: &str) -> Value {
    let resources = ["configmaps", "validatingwebhookconfigurations"];
    json!({"metadata": {"name": "policy"}, "webhooks": [{
        "name": "policy.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"], "failurePolicy": policy,
        "clientConfig": {"service": {"namespace": "gone", "name": "hook"}},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": resources}],
    }]})
}

fn map(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})
}

#[test]
fn a_webhook_without_its_service_blocks_changes_until_it_is_deleted() {
    sim::test(1, async |cluster| {
        create(cluster, MAPS, map("old")).await;
        create(cluster, CONFIGURATIONS, configuration("Fail")).await;
        let (old, spec) = (format!("{MAPS}/old"), json!({"document": map("new")}));
        let objects = json!({"objects": [{"kind": "manifest", "name": "configmap-new", "spec": spec}]});
        for (method, path, body) in [
            (Method::POST, MAPS, map("new")),
            (Method::PUT, old.as_str(), map("old")),
            (Method::DELETE, old.as_str(), json!({})),
            (Method::DELETE, MAPS, json!({})),
            (Method::PUT, "/v1/manifests/configmap-new", spec.clone()),
            (Method::DELETE, "/v1/manifests/configmap-old", json!({})),
            (Method::POST, "/v1/apply", objects.clone()),
            (Method::PUT, "/v1/stacks/shop", objects),
        ] {
            let (_, text) = cluster.root.relay(method, path, body.to_string().into()).await.unwrap();
            let text = String::from_utf8_lossy(&text).replace('\\', "");
            assert!(text.contains(FAILED) && text.contains("ValidatingWebhookConfiguration policy"), "{path}: {text}");
        }
        delete(cluster, &format!("{CONFIGURATIONS}/policy")).await;
        create(cluster, CONFIGURATIONS, configuration("Ignore")).await;
        create(cluster, MAPS, map("new")).await;
        delete(cluster, &old).await;
    });
}

#[test]
fn the_proxy_dials_no_address_that_a_user_wrote() {
    sim::test(1, async |cluster| {
        let (services, ports) = ("/api/v1/namespaces/default/services", json!([{"port": 80}]));
        let subsets = json!([{"addresses": [{"ip": "192.0.2.1"}], "ports": ports}]);
        create(cluster, "/api/v1/namespaces/default/endpoints", json!({"metadata": {"name": "listed"}, "subsets": subsets}))
            .await;
        let alias = json!({"type": "ExternalName", "externalName": "web.example", "ports": ports});
        for (name, spec) in [("listed", json!({"ports": ports})), ("alias", alias)] {
            create(cluster, services, json!({"metadata": {"name": name}, "spec": spec})).await;
            let status = refusal(cluster, Method::POST, &format!("{services}/{name}:80/proxy/"), &json!({})).await;
            assert!(status["message"].as_str().unwrap().contains("selects no pods"), "{status}");
        }
    });
}
