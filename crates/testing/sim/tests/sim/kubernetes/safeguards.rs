//! Tests disruption budgets, finalizers, Pod Security levels, and the refusal of protections that Roost lacks.

use super::requests::{APPS, CLAIMS, CLASSES, CORE, SETS, claim, create, expect, settle, stateful_set};
use crate::commands::harness::{advance, block_on, with_tiny};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;

#[test]
fn evictions_wait_for_their_budget_and_deletions_do_not() {
    with_tiny(1, |lab| {
        let budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
        let spec = json!({"maxUnavailable": "30%", "selector": {"matchLabels": {"app": "db"}}});
        let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "db"}, "spec": spec});
        expect(lab, 201, (Method::POST, budgets), &budget);
        expect(lab, 201, (Method::POST, &format!("{APPS}/statefulsets")), &stateful_set(3));
        advance(Duration::from_secs(30));
        let shown: Value = block_on(lab.cluster.get(&format!("{budgets}/db"))).unwrap();
        let counts =
            ["expectedPods", "currentHealthy", "desiredHealthy", "disruptionsAllowed"].map(|key| shown["status"][key].clone());
        assert_eq!(counts, [3, 3, 2, 1].map(Value::from));
        let evict = |pod: &str, status: u16| {
            let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
            expect(lab, status, (Method::POST, &format!("{CORE}/pods/{pod}/eviction")), &eviction)
        };
        evict("db-0", 201);
        assert!(evict("db-1", 429).contains("needs 2 healthy pods, and has 2"));
        advance(Duration::from_secs(30));
        evict("db-1", 201);
        evict("db-2", 429);
        expect(lab, 200, (Method::DELETE, &format!("{CORE}/pods/db-2")), &json!({}));
    });
}

#[test]
fn a_finalizer_keeps_an_object_and_its_namespace() {
    with_tiny(1, |lab| {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
        expect(lab, 201, (Method::POST, "/api/v1/namespaces"), &namespace);
        let (claims, mut kept) = ("/api/v1/namespaces/shop/persistentvolumeclaims", claim("data"));
        let own = format!("{claims}/data");
        kept["metadata"]["finalizers"] = json!(["kubernetes.io/pvc-protection", "example.org/keep"]);
        expect(lab, 201, (Method::POST, claims), &kept);
        for path in [own.as_str(), "/api/v1/namespaces/shop"] {
            assert!(expect(lab, 200, (Method::DELETE, path), &json!({})).contains("example.org/keep"));
        }
        settle();
        kept["metadata"]["finalizers"] = json!(["kubernetes.io/pvc-protection"]);
        expect(lab, 200, (Method::PUT, &own), &kept);
        settle();
        expect(lab, 404, (Method::DELETE, "/api/v1/namespaces/shop"), &json!({}));
    });
}

#[test]
fn a_namespace_enforces_its_level_for_new_pod_templates() {
    with_tiny(1, |lab| {
        let (sets, mut set) = (format!("{APPS}/statefulsets"), stateful_set(1));
        let own = format!("{sets}/db");
        expect(lab, 201, (Method::POST, &sets), &set);
        let enforce = |level: &str, status: u16| {
            let metadata = json!({"name": "default", "labels": {"pod-security.kubernetes.io/enforce": level}});
            let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
            expect(lab, status, (Method::PUT, "/api/v1/namespaces/default"), &namespace);
        };
        enforce("strict", 403);
        enforce("restricted", 200);
        expect(lab, 200, (Method::PUT, &own), &stateful_set(2));
        set["spec"]["template"]["spec"]["containers"][0]["command"] = json!(["sleep", "2"]);
        assert!(expect(lab, 403, (Method::PUT, &own), &set).contains("must have runAsNonRoot: true"));
        enforce("baseline", 200);
        expect(lab, 200, (Method::PUT, &own), &set);
        set["spec"]["template"]["spec"]["hostPID"] = json!(true);
        expect(lab, 403, (Method::PUT, &own), &set);
    });
}

#[test]
fn settings_that_would_protect_in_kubernetes_are_refused() {
    with_tiny(1, |lab| {
        let mut single = claim("data");
        single["spec"]["accessModes"] = json!(["ReadWriteOncePod"]);
        assert!(expect(lab, 403, (Method::POST, CLAIMS), &single).contains("ReadWriteOncePod"));
        let class = json!({"metadata": {"name": "safe"}, "provisioner": "ebs.example", "parameters": {"encrypted": "true"}});
        assert!(expect(lab, 422, (Method::POST, CLASSES), &class).contains("does not encrypt"));
        let private = json!({"type": "LoadBalancer", "loadBalancerClass": "vpn.example/private", "ports": [{"port": 80}]});
        expect(lab, 422, (Method::POST, &format!("{CORE}/services")), &json!({"metadata": {"name": "a"}, "spec": private}));
        let apart = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {}, "namespaces": ["bank"]});
        for (field, value) in [
            ("securityContext", json!({"supplementalGroupsPolicy": "Strict"})),
            ("affinity", json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}})),
        ] {
            let mut set = stateful_set(1);
            set["spec"]["template"]["spec"][field] = value;
            assert!(expect(lab, 422, (Method::POST, SETS), &set).contains(field));
        }
        create(lab, SETS, &stateful_set(1));
        settle();
        let pod = format!("{CORE}/pods/db-0");
        assert!(expect(lab, 403, (Method::DELETE, &pod), &json!({"gracePeriodSeconds": 31})).contains("own of 30 seconds"));
        expect(lab, 200, (Method::DELETE, &pod), &json!({"gracePeriodSeconds": 30}));
    });
}
