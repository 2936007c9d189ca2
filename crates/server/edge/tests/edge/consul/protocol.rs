//! Tests the details of Consul's HTTP API: parameters, fields, filters, blocking queries and health status codes.

use super::{endpoint, http_request};
use base::supervise::Scope;
use futures_util::future::{join, join_all};
use serde_json::{Value, json};
use std::{net::IpAddr, time::Duration};
use tokio::time::{sleep, timeout};

const RULE: &str = "traefik.http.routers.a.rule=Host(`a.example`, `b.example`) && Header(\"X\", 'y z')";

struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Response {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("{} {}", self.status, self.body))
    }

    fn header(&self, name: &str) -> &str {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap()
    }
}

async fn send(at: IpAddr, method: &str, path: &str, body: &str) -> Response {
    let text = http_request(at, &format!("{method} /v1/{path}"), body).await;
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    Response { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
}

async fn get(at: IpAddr, path: &str) -> Response {
    send(at, "GET", path, "").await
}

async fn put(at: IpAddr, path: &str, body: &Value) {
    let response = send(at, "PUT", path, &body.to_string()).await;
    assert_eq!(response.status, 200, "{path} {body}: {}", response.body);
}

fn encoded(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

fn web(address: &str) -> Value {
    let check = json!({"TTL": "1h", "Status": "passing"});
    json!({"ID": "web/1", "Name": "web", "Address": address, "Port": 80, "Tags": [RULE], "Meta": {"a-b": "c"}, "Check": check})
}

/// Starts an endpoint, and registers the services `web` and `db` with it.
async fn start(number: u8, scope: &Scope) -> IpAddr {
    let (_, at) = endpoint(number, scope).await;
    put(at, "agent/service/register", &web("10.9.0.1")).await;
    put(at, "agent/service/register", &json!({"Name": "db", "Tags": ["Größe"], "Check": {}})).await;
    at
}

#[tokio::test]
async fn every_route_refuses_unknown_parameters_and_takes_those_that_clients_always_send() {
    let scope = Scope::new();
    let at = start(20, &scope).await;
    let reads = "agent/self agent/members agent/services agent/checks agent/service/db agent/health/service/name/web \
        agent/health/service/id/db catalog/datacenters catalog/nodes catalog/services catalog/service/web catalog/node/agent \
        catalog/node-services/agent health/service/web health/node/agent health/checks/web health/state/any kv/a session/list \
        session/info/a session/node/agent event/list status/leader status/peers";
    let writes = "agent/service/register agent/service/deregister/db agent/service/maintenance/db agent/maintenance \
        agent/check/register agent/check/deregister/a agent/check/pass/a agent/check/update/a catalog/register \
        catalog/deregister kv/a txn session/create session/destroy/a session/renew/a event/fire/a";
    let usual = "dc=dc1&token=&wait=5s&stale=&cached&ns=default&partition=&peer=&index=0&filter=&near=&pretty";
    put(at, "kv/a", &json!(1)).await;
    for (method, paths) in [("GET", reads), ("PUT", writes), ("DELETE", "kv/a")] {
        for path in paths.split_whitespace() {
            for name in ["limit", "ns", "peer", "merge-central-config"] {
                let response = send(at, method, &format!("{path}?{name}=1"), "").await;
                assert!(response.status == 400 && response.body.contains(&format!("{name:?}")), "{path}: {}", response.body);
            }
        }
    }
    for path in reads.split_whitespace() {
        let response = get(at, &format!("{path}?{usual}")).await;
        assert_eq!(response.status, 200, "{path}: {}", response.body);
    }
    for (method, path, status) in [
        ("GET", "catalog/services?tag=a", 400),
        ("GET", "catalog/service/web?passing", 400),
        ("GET", "health/service/web?passing=maybe", 400),
        ("GET", "health/service/web?stale&consistent", 400),
        ("GET", "kv/a?filter=a", 400),
        ("DELETE", "kv/a?recurse&cas=0", 400),
        ("DELETE", "agent/service/db", 405),
        ("PUT", "catalog/services", 405),
        ("GET", "kv/a", 200),
    ] {
        assert_eq!(send(at, method, path, "").await.status, status, "{method} {path}");
    }
    scope.stop();
}

#[tokio::test]
async fn unsupported_fields_are_refused_unless_they_have_their_default_value() {
    let scope = Scope::new();
    let at = start(21, &scope).await;
    let register = "agent/service/register";
    for (path, body, why) in [
        (register, json!({"Name": "x", "Connect": {"SidecarService": {"Port": 1}}}), "\"Connect\""),
        (register, json!({"Name": "x", "Namespace": "team"}), "\"Namespace\""),
        (register, json!({"Name": "x", "Prot": 80}), "\"Prot\""),
        (register, json!({"Name": "x", "Checks": [{"H2PING": "127.0.0.1:1", "Interval": "1s"}]}), "\"H2PING\""),
        (register, json!({"Name": "x", "Check": {"TCP": "127.0.0.1:1", "tcp_use_tls": true}}), "\"tcp_use_tls\""),
        (register, json!({"Name": "x", "Check": {"ScriptArgs": ["true"], "Interval": "1s"}}), "runs a program"),
        (register, json!({"Name": "x", "Check": {"Interval": "1s"}}), "exactly one"),
        (register, json!({"Name": "x", "Check": {"HTTP": "ftp://127.0.0.1/"}}), "URL"),
        (register, json!({"Name": "x", "Check": {"GRPC": "127.0.0.1"}}), "host:port"),
        (register, json!({"Name": "x", "Tags": ["a".repeat(5000)]}), "limit is 4096"),
        ("catalog/register", json!({"Node": "n", "Address": "10.9.0.9", "Locality": {"Zone": "a"}}), "\"Locality\""),
        ("catalog/deregister", json!({"Node": "agent", "Service": "db"}), "\"Service\""),
        ("session/create", json!({"Partition": "a"}), "\"Partition\""),
    ] {
        let response = send(at, "PUT", path, &body.to_string()).await;
        assert!(response.status == 400 && response.body.contains(why), "{body}: {}", response.body);
    }
    assert_eq!(get(at, "catalog/service/x").await.json(), json!([]));
    let service = json!({
        "Service": "go", "Weights": {"Passing": 0, "Warning": 0}, "EnableTagOverride": true, "Proxy": {"MeshGateway": {}, "Expose": {}},
        "TaggedAddresses": {"wan_ipv4": {"Address": "192.0.2.1", "Port": 1}}, "CreateIndex": 7, "Namespace": "default",
    });
    let check =
        json!({"CheckID": "c", "Node": "n", "Type": "", "ExposedPort": 0, "Definition": {"Interval": "0s", "TCPUseTLS": false}});
    put(at, "catalog/register", &json!({"Node": "n", "Address": "10.9.0.9", "Service": service, "Check": check})).await;
    put(at, "catalog/register", &json!({"Node": "n", "Address": "10.9.0.8", "SkipNodeUpdate": true})).await;
    let found = &get(at, "catalog/service/go").await.json()[0];
    assert_eq!([&found["Address"], &found["ServiceTaggedAddresses"]["wan_ipv4"]["Address"]], ["10.9.0.9", "192.0.2.1"]);
    assert_eq!((&found["ServiceEnableTagOverride"], &found["ServiceWeights"]["Passing"]), (&json!(true), &json!(1)));
    scope.stop();
}

#[tokio::test]
async fn services_are_selected_by_tags_and_filters() {
    let scope = Scope::new();
    let at = start(22, &scope).await;
    for (filter, expected) in [
        (format!("{RULE:?} in ServiceTags"), json!({"web": [RULE]})),
        ("ServiceMeta[\"a-b\"] == c and ServiceKind == \"\"".to_owned(), json!({"web": [RULE]})),
        ("ServiceName matches `^d` and Node == agent".to_owned(), json!({"db": ["Größe"]})),
        ("NodeMeta.zone == a".to_owned(), json!({})),
    ] {
        assert_eq!(get(at, &format!("catalog/services?filter={}", encoded(&filter))).await.json(), expected, "{filter}");
    }
    let misspelt = get(at, &format!("catalog/services?index=999&filter={}", encoded("a in Tags"))).await;
    assert!(misspelt.status == 400 && misspelt.body.contains("\"Tags\" is not known"), "{}", misspelt.body);
    let services = get(at, &format!("catalog/node-services/agent?filter={}", encoded("Port == 80"))).await.json();
    assert_eq!(services["Services"].as_array().unwrap().len(), 1);
    for (service, tag, count) in [("web", RULE, 1), ("web", &RULE.to_uppercase(), 1), ("web", "traefik", 0), ("db", "GRÖßE", 1)]
    {
        let found = get(at, &format!("health/service/{service}?passing&tag={}", encoded(tag))).await.json();
        assert_eq!(found.as_array().unwrap().len(), count, "{tag}");
    }
    assert_eq!(get(at, "agent/self").await.json()["Config"]["Version"], "1.16.0");
    scope.stop();
}

#[tokio::test]
async fn blocking_queries_return_a_different_answer_when_only_an_address_changes() {
    let scope = Scope::new();
    let at = start(23, &scope).await;
    let paths = "health/state/any health/checks/web health/node/agent health/service/web catalog/service/web catalog/node/agent \
        agent/services agent/checks agent/service/web/1 agent/health/service/name/web agent/health/service/id/web/1";
    let watch = |path: &'static str| async move {
        let before = get(at, path).await;
        let query = match path {
            "agent/service/web/1" => format!("hash={}", before.header("x-consul-contenthash")),
            _ => format!("index={}", before.header("x-consul-index")),
        };
        let after = timeout(Duration::from_secs(20), get(at, &format!("{path}?{query}"))).await.unwrap();
        assert_ne!(before.body, after.body, "{path}");
    };
    let change = async {
        sleep(Duration::from_millis(500)).await;
        put(at, "agent/service/register", &web("10.9.0.2")).await;
    };
    join(join_all(paths.split_whitespace().map(watch)), change).await;
    scope.stop();
}

#[tokio::test]
async fn the_health_of_a_service_is_a_status_code() {
    let scope = Scope::new();
    let at = start(24, &scope).await;
    put(at, "agent/service/register", &json!({"ID": "web2", "Name": "web"})).await;
    for (change, status, word) in [
        ("agent/check/pass/service:web/1", 200, "passing"),
        ("agent/check/warn/service:web/1", 429, "warning"),
        ("agent/check/fail/service:web/1", 503, "critical"),
        ("agent/service/maintenance/web/1?enable=true", 503, "maintenance"),
    ] {
        put(at, change, &Value::Null).await;
        for (path, pointer) in [("name/web", "/0/AggregatedStatus"), ("id/web/1", "/AggregatedStatus")] {
            let text = get(at, &format!("agent/health/service/{path}?format=text")).await;
            assert_eq!((text.status, text.body.as_str()), (status, word));
            let whole = get(at, &format!("agent/health/service/{path}")).await;
            assert_eq!((whole.status, whole.json().pointer(pointer)), (status, Some(&json!(word))));
        }
    }
    for (path, status) in [("id/web2", 200), ("id/web", 404), ("name/web2", 404), ("name/", 400), ("name/web?format=xml", 400)] {
        assert_eq!(get(at, &format!("agent/health/service/{path}")).await.status, status, "{path}");
    }
    scope.stop();
}
