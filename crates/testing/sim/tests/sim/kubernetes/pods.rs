//! Tests the labels of pods, taints, ephemeral containers, and the backends of Services.

use super::requests::{APPS, CORE, SETS, create, delete, deployment, edit, expect, get, nodes, pods, settle, stateful_set};
use crate::commands::harness::{Lab, block_on, ok, with_tiny};
use http::Method;
use serde_json::{Value, json};

fn service(name: &str, spec: Value) -> Value {
    json!({"metadata": {"name": name}, "spec": spec})
}

fn backends(lab: &Lab, service: &str) -> Vec<Value> {
    let addresses = get(lab, &format!("{CORE}/endpoints/{service}"))["subsets"][0]["addresses"].clone();
    addresses.as_array().into_iter().flatten().map(|one| one["targetRef"]["name"].clone()).collect()
}

/// Whether `s1` forwards connections to this address and port, once the cluster has settled.
fn is_routed(lab: &Lab, address: &Value, port: u16) -> bool {
    settle();
    format!("{:?}", lab.server("s1").fakes.network.dataplane()).contains(&format!("{}:{port}", address.as_str().unwrap()))
}

fn taint(lab: &Lab, node: &str, effect: &str) {
    let taints = json!([{"key": "dedicated", "value": "db", "effect": effect}]);
    edit(lab, 200, &format!("/api/v1/nodes/{node}"), |node| node["spec"]["taints"] = taints);
    settle();
}

#[test]
fn a_service_follows_the_labels_of_running_pods() {
    with_tiny(1, |lab| {
        create(lab, SETS, &stateful_set(2));
        create(
            lab,
            &format!("{CORE}/pods"),
            &json!({"metadata": {"name": "solo"}, "spec": stateful_set(1)["spec"]["template"]["spec"]}),
        );
        create(
            lab,
            &format!("{CORE}/services"),
            &service("primary", json!({"selector": {"role": "primary"}, "ports": [{"port": 80}]})),
        );
        settle();
        let ids = || Vec::from_iter(lab.containers().into_iter().map(|one| one.id));
        let (before, path) = (ids(), |pod: &str| format!("{CORE}/pods/{pod}"));
        for pod in ["db-1", "solo", "db-0"] {
            edit(lab, 200, &path(pod), |own| own["metadata"]["labels"]["role"] = json!("primary"));
            assert_eq!(backends(lab, "primary"), [pod]);
            edit(lab, 200, &path(pod), |own| drop(own["metadata"]["labels"].as_object_mut().unwrap().remove("role")));
            assert!(backends(lab, "primary").is_empty());
        }
        edit(lab, 200, &path("db-0"), |own| own["metadata"]["annotations"] = json!({"note": "kept"}));
        assert_eq!(get(lab, &path("db-0"))["metadata"]["annotations"]["note"], "kept");
        assert!(
            edit(lab, 403, &path("db-0"), |own| own["metadata"]["labels"]["app"] = json!("other")).contains("no longer select")
        );
        edit(lab, 422, &path("db-0"), |own| own["metadata"]["labels"]["role"] = json!("not a value"));
        edit(lab, 403, &path("db-0"), |own| own["spec"]["containers"][0]["image"] = json!("other"));
        settle();
        assert_eq!(ids(), before);
        delete(lab, &path("db-0"));
        settle();
        assert!(get(lab, &path("db-0"))["metadata"]["annotations"].is_null());
    });
}

#[test]
fn a_service_leads_to_the_declared_ports_of_a_pod_in_its_servers_network() {
    with_tiny(1, |lab| {
        let mut node = deployment("node", 1, json!({"hostNetwork": true}));
        node["spec"]["template"]["spec"]["containers"][0]["ports"] = json!([{"containerPort": 9100}]);
        create(lab, &format!("{APPS}/deployments"), &node);
        let ports =
            json!([{"name": "metrics", "port": 80, "targetPort": 9100}, {"name": "other", "port": 81, "targetPort": 2222}]);
        create(lab, &format!("{CORE}/services"), &service("node", json!({"selector": {"app": "node"}, "ports": ports})));
        settle();
        let address = &pods(lab, "node")[0]["status"]["podIP"];
        assert!(is_routed(lab, address, 9100) && !is_routed(lab, address, 2222));
    });
}

#[test]
fn written_endpoints_follow_a_removed_selector_and_outlast_the_manager() {
    with_tiny(1, |lab| {
        create(lab, SETS, &stateful_set(1));
        let ports = json!([{"name": "sql", "port": 5432}]);
        create(lab, &format!("{CORE}/services"), &service("db", json!({"selector": {"app": "db"}, "ports": ports})));
        settle();
        edit(lab, 200, &format!("{CORE}/services/db"), |own| own["spec"]["selector"] = Value::Null);
        let subsets = json!([{"addresses": [{"ip": "192.0.2.7"}], "ports": [{"name": "sql", "port": 6000}]}]);
        create(lab, &format!("{CORE}/endpoints"), &json!({"metadata": {"name": "db"}, "subsets": subsets}));
        lab.server("s1").power_off();
        lab.server("s1").power_on();
        settle();
        assert!(ok(lab, "vservice show db -o json").stdout.contains("192.0.2.7"));
        assert_eq!(get(lab, &format!("{CORE}/endpoints/db"))["subsets"][0]["addresses"], subsets[0]["addresses"]);
    });
}

#[test]
fn taints_keep_pods_off_a_node_unless_they_tolerate_them() {
    with_tiny(2, |lab| {
        let deployments = format!("{APPS}/deployments");
        create(lab, &deployments, &deployment("early", 2, json!({})));
        let mut agent = deployment("agent", 1, json!({}));
        agent["spec"].as_object_mut().unwrap().remove("replicas");
        create(lab, &format!("{APPS}/daemonsets"), &agent);
        settle();
        taint(lab, "s2", "NoSchedule");
        create(lab, &deployments, &deployment("late", 2, json!({})));
        create(lab, &deployments, &deployment("db", 2, json!({"tolerations": [{"key": "dedicated", "value": "db"}]})));
        create(lab, &deployments, &deployment("stuck", 1, json!({"nodeSelector": {"kubernetes.io/hostname": "s2"}})));
        settle();
        let placed = || ["early", "agent", "late", "db"].map(|app| nodes(lab, app).join(" "));
        assert_eq!(placed(), ["s1 s2", "s1 s2", "s1 s1", "s1 s2"]);
        assert!(pods(lab, "stuck")[0]["status"].to_string().contains("tainted with dedicated=db:NoSchedule"));
        taint(lab, "s2", "NoExecute");
        assert_eq!(placed(), ["s1 s1", "s1", "s1 s1", "s1 s2"]);
        taint(lab, "s2", "PreferNoSchedule");
        create(lab, &deployments, &deployment("shy", 2, json!({})));
        settle();
        assert_eq!(["stuck", "agent", "shy"].map(|app| nodes(lab, app).join(" ")), ["s2", "s1 s2", "s1 s1"]);
        edit(lab, 422, "/api/v1/nodes/s2", |node| node["spec"]["taints"][0]["effect"] = json!("Never"));
    });
}

#[test]
fn an_ephemeral_container_uses_the_network_of_its_pod_and_ends_with_it() {
    with_tiny(2, |lab| {
        create(lab, SETS, &stateful_set(1));
        settle();
        let (pod, debugger) =
            (format!("{CORE}/pods/db-0"), json!({"name": "debugger", "image": "tiny", "command": ["sleep", "1"]}));
        edit(lab, 200, &format!("{pod}/ephemeralcontainers"), |own| own["spec"]["ephemeralContainers"] = json!([debugger]));
        settle();
        assert!(get(lab, &pod)["status"]["ephemeralContainerStatuses"][0]["state"]["running"].is_object());
        assert_eq!(get(lab, &format!("{CORE}/pods"))["items"].as_array().unwrap().len(), 1);
        let running = lab.pods(lab.container("db--sts/1").server.unwrap().as_str());
        assert!(running.len() == 2 && running[0].netns == running[1].netns, "{running:?}");
        edit(lab, 403, &format!("{pod}/ephemeralcontainers"), |own| own["spec"]["ephemeralContainers"] = json!([]));
        delete(lab, &pod);
        settle();
        assert_eq!(lab.containers().len(), 1);
    });
}

#[test]
fn a_deployer_reaches_neither_a_privileged_pod_nor_the_addresses_of_others() {
    with_tiny(1, |lab| {
        for line in ["image share tiny", "project add shop", "user add dev", "user grant dev deployer --project shop"] {
            ok(lab, line);
        }
        let shop = "/api/v1/namespaces/shop";
        let mut spec = stateful_set(1)["spec"]["template"]["spec"].clone();
        spec["hostPID"] = json!(true);
        create(lab, &format!("{shop}/pods"), &json!({"metadata": {"name": "root"}, "spec": spec}));
        settle();
        let client = block_on(lab.cluster.client_with_token(json!({"role": "user", "user": "dev"}))).unwrap();
        let send = |method: Method, path: &str, body: Value| {
            block_on(client.relay(method, &format!("{shop}/{path}"), body.to_string().into())).unwrap().0.as_u16()
        };
        let mut pod = get(lab, &format!("{shop}/pods/root"));
        pod["spec"]["ephemeralContainers"] = json!([{"name": "debugger", "image": "tiny", "command": ["sleep", "1"]}]);
        assert_eq!(send(Method::PUT, "pods/root/ephemeralcontainers", pod.clone()), 403);

        assert_eq!(send(Method::POST, "services", service("db", json!({"ports": [{"port": 5432}]}))), 201);
        let endpoints =
            |ip: &Value| json!({"metadata": {"name": "db"}, "subsets": [{"addresses": [{"ip": ip}], "ports": [{"port": 5432}]}]});
        let plain = stateful_set(1)["spec"]["template"]["spec"].clone();
        create(lab, &format!("{CORE}/pods"), &json!({"metadata": {"name": "foreign"}, "spec": plain}));
        settle();
        let foreign = get(lab, &format!("{CORE}/pods/foreign"));
        let addresses = [&foreign["status"]["podIP"], &pod["status"]["hostIP"], &json!("127.0.0.1"), &json!("192.0.2.7")];
        assert_eq!(addresses.map(|ip| send(Method::POST, "endpoints", endpoints(ip))), [403, 403, 422, 201]);
        let listed = || lab.json(&["--project", "shop", "vservice", "show", "db"]).to_string().contains("192.0.2.7");
        assert!(listed());
        delete(lab, &format!("{shop}/endpoints/db"));
        assert!(!listed());

        let own = &pod["status"]["podIP"];
        assert_eq!(send(Method::POST, "endpoints", endpoints(own)), 201);
        assert!(is_routed(lab, own, 5432));
        delete(lab, &format!("{shop}/pods/root"));
        assert!(!is_routed(lab, own, 5432));
        assert_eq!(send(Method::PUT, "endpoints/db", endpoints(own)), 200);
    });
}

#[test]
fn a_pending_load_balancer_has_an_event_with_the_cause() {
    with_tiny(1, |lab| {
        for name in ["first", "second"] {
            create(lab, &format!("{CORE}/services"), &service(name, json!({"type": "LoadBalancer", "ports": [{"port": 80}]})));
        }
        settle();
        let events = get(lab, &format!("{CORE}/events?fieldSelector=type%3DWarning"))["items"].clone();
        assert_eq!((events.as_array().unwrap().len(), &events[0]["involvedObject"]["name"]), (1, &json!("second")), "{events}");
        assert!(events[0]["message"].as_str().unwrap().contains("port 80 is published by another Service"));
        expect(lab, 200, (Method::DELETE, &format!("{CORE}/services/second")), &json!({}));
    });
}

#[test]
fn shared_memory_is_not_mounted_on_the_real_machine() {
    with_tiny(1, |lab| {
        let container =
            |name: &str| json!({"name": name, "image": "tiny", "imagePullPolicy": "Never", "command": ["sleep", "1"]});
        let pod = json!({"metadata": {"name": "pair"}, "spec": {"containers": [container("one"), container("two")]}});
        create(lab, &format!("{CORE}/pods"), &pod);
        settle();
        let running = lab.pods("s1").remove(0);
        let shared = running.containers[0].mounts.iter().find(|mount| mount.target == "/dev/shm").unwrap();
        assert!(shared.source.is_dir());
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
        assert!(!mounts.contains(sim::os::directory().to_str().unwrap()), "{mounts}");
    });
}
