//! Tests Leases, Events, and the Ingresses and Services that belong to other controllers.

use super::requests::{CORE, create, delete, edit, expect, forget_field, get};
use crate::commands::harness::{advance, ok, with_tiny};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;

#[test]
fn a_lease_changes_only_from_its_latest_version_and_records_no_event() {
    with_tiny(1, |lab| {
        let leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
        let lock = format!("{leases}/lock");
        create(lab, leases, &json!({"metadata": {"name": "lock"}, "spec": {"holderIdentity": "a"}}));
        let mut rival = get(lab, &lock);
        edit(lab, 200, &lock, |lease| lease["spec"]["holderIdentity"] = json!("b"));
        let stale = rival["metadata"]["resourceVersion"].clone();
        for (version, status) in [(stale, 409), (json!("0"), 409), (json!(u64::MAX.to_string()), 409), (Value::Null, 422)] {
            rival["metadata"]["resourceVersion"] = version;
            expect(lab, status, (Method::PUT, &lock), &rival);
        }
        assert_eq!(get(lab, &lock)["spec"]["holderIdentity"], "b");
        assert!(!ok(lab, "events").stdout.contains("lease-lock"));
    });
}

fn about(namespace: &str) -> Value {
    json!({"kind": "Pod", "name": "web", "namespace": namespace})
}

#[test]
fn an_event_is_served_in_both_versions_and_keeps_no_project() {
    with_tiny(1, |lab| {
        ok(lab, "project add shop");
        let event = json!({
            "metadata": {"name": "a"}, "regarding": about("shop"), "note": "hello", "eventTime": "2027-01-01T00:00:00.000000Z",
            "type": "Normal", "reason": "Seen", "action": "Look", "reportingController": "example.org/a", "reportingInstance": "a",
        });
        create(lab, "/apis/events.k8s.io/v1/namespaces/shop/events", &event);
        assert_eq!(get(lab, "/api/v1/namespaces/shop/events/a")["message"], "hello");
        ok(lab, "project delete shop");
    });
}

#[test]
#[ignore = "long: writes 500 Events, and simulates an hour"]
fn events_are_limited_in_number_and_age() {
    with_tiny(1, |lab| {
        let events = format!("{CORE}/events");
        for number in 0..=500 {
            create(lab, &events, &json!({"metadata": {"name": format!("e{number}")}, "involvedObject": about("default")}));
        }
        let count = || get(lab, &events)["items"].as_array().unwrap().len();
        assert_eq!((count(), get(lab, &format!("{events}/e0"))), (500, Value::Null));
        advance(Duration::from_secs(100));
        edit(lab, 200, &format!("{events}/e1"), |event| event["count"] = json!(2));
        advance(Duration::from_secs(3550));
        assert_eq!(count(), 1);
    });
}

#[test]
fn another_controller_gets_its_ingresses_and_writes_their_status() {
    with_tiny(1, |lab| {
        ok(lab, "webserver add s1 -n edge --image tiny");
        let (classes, all) =
            ("/apis/networking.k8s.io/v1/ingressclasses", "/apis/networking.k8s.io/v1/namespaces/default/ingresses");
        let ingress = |name: &str, class: Option<&str>| {
            let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
            let spec =
                json!({"ingressClassName": class, "defaultBackend": backend, "rules": [{"host": format!("{name}.example")}]});
            json!({"metadata": {"name": name}, "spec": spec})
        };
        let served = || {
            advance(Duration::from_secs(2));
            let sites = ok(lab, "site list").stdout;
            Vec::from_iter(["old", "early", "plain", "new"].into_iter().filter(|name| sites.contains(&format!("{name}.example"))))
        };
        for (name, class) in [("old", Some("nginx")), ("early", Some("nginx")), ("plain", None)] {
            create(lab, all, &ingress(name, class));
        }
        forget_field(lab, "ingress-old", "foreign_class");
        assert_eq!(served(), ["old", "early", "plain"]);
        let metadata = json!({"name": "nginx", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}});
        create(lab, classes, &json!({"metadata": metadata, "spec": {"controller": "k8s.io/ingress-nginx"}}));
        let mut new = ingress("new", None);
        new["metadata"]["annotations"] = json!({"nginx.ingress.kubernetes.io/auth-type": "basic"});
        create(lab, all, &new);
        assert_eq!(served(), ["old", "plain"]);

        let spec = json!({"type": "LoadBalancer", "loadBalancerClass": "example.org/lb", "ports": [{"port": 81}]});
        create(lab, &format!("{CORE}/services"), &json!({"metadata": {"name": "web"}, "spec": spec}));
        let (service, node) = (format!("{CORE}/services/web"), "/api/v1/nodes/s1".to_owned());
        for (path, code) in [(format!("{all}/new"), 200), (format!("{all}/old"), 405), (service, 200), (node, 405)] {
            let status = json!({"loadBalancer": {"ingress": [{"hostname": "lb.example"}]}});
            edit(lab, code, &format!("{path}/status"), |object| object["status"] = status.clone());
            edit(lab, 200, &path, |object| object["metadata"]["labels"]["a"] = json!("b"));
            assert_eq!(get(lab, &path)["status"] == status, code == 200, "{path}");
        }
        delete(lab, &format!("{classes}/nginx"));
        assert_eq!(served(), ["old", "plain"]);
    });
}
