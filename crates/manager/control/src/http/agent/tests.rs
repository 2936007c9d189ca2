//! Tests of the agents' routes, with the released protocol and with deltas.

use crate::http::{ApiState, router};
use api::{
    assignment::{Assignment, Peer, delta::AssignmentUpdate},
    network::wireguard::PublicKey,
    path,
    report::{HeldPort, Report},
    spec::{Protocol, limits::REQUEST_BODY},
};
use axum::{
    Router,
    body::{Body, BodyDataStream},
    extract::FromRef as _,
    http::Request,
};
use cluster::{Cluster, sample};
use futures_util::StreamExt as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use tower::ServiceExt as _;
use wire::identity::Principal;

/// A manager of the sample cluster, which is called as the server s1.
struct Manager {
    cluster: Cluster,
    router: Router,
}

impl Manager {
    async fn new() -> Self {
        let state = ApiState::sample().await;
        state.assignments.start(&state.scope);
        Self { cluster: Cluster::from_ref(&state), router: router(state) }
    }

    async fn call(&self, method: &str, path: &str, body: Body) -> BodyDataStream {
        let mut request = Request::builder().method(method).uri(path).body(body).unwrap();
        request.extensions_mut().insert(Principal::Server { name: "s1".parse().unwrap(), fingerprint: "00".to_owned() });
        self.router.clone().oneshot(request).await.unwrap().into_body().into_data_stream()
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        next(&mut self.call("POST", path, body.to_string().into()).await).await
    }

    /// Sends a report update. Returns whether a full report is needed, and the generation of the cached report.
    async fn update(&self, session: u64, sequence: u64, content: Value) -> (bool, u64) {
        let update = json!({"session": session, "sequence": sequence, "content": content});
        (self.post(path::AGENT_REPORT_UPDATES, update).await["needs_full"].as_bool().unwrap(), self.report().generation)
    }

    fn report(&self) -> Arc<Report> {
        Arc::clone(&self.cluster.state().reports["s1"])
    }
}

/// Returns the next value of a response, and skips keep-alives.
async fn next<T: DeserializeOwned>(body: &mut BodyDataStream) -> T {
    loop {
        let chunk = body.next().await.unwrap().unwrap();
        if !chunk.trim_ascii().is_empty() {
            return serde_json::from_slice(&chunk).unwrap();
        }
    }
}

fn full(generation: u64) -> Value {
    let mut report = sample::report();
    report["generation"] = generation.into();
    json!({"full": report})
}

fn delta(generation: u64) -> Value {
    json!({"delta": {"changes": {"generation": {"to": generation}}}})
}

#[tokio::test(start_paused = true)]
async fn a_released_agent_exchanges_full_copies() {
    let manager = Manager::new().await;
    let hello = manager.post("/v1/agent/hello?", json!(manager.cluster.state().servers["s1"].facts)).await;
    assert!(hello["revision"].is_u64() && hello["deltas"] == true, "{hello}");
    let mut stream = manager.call("GET", "/v1/agent/assignment?generation=0", Body::empty()).await;
    let first: Value = next(&mut stream).await;
    let report = json!({"server": "s1", "generation": first["generation"], "instances": {}});
    assert_eq!(manager.post("/v1/agent/report", report).await, Value::Null);
    assert!(manager.report().instances.is_empty());
    let second: Value = next(&mut stream).await;
    assert!(second["generation"].as_u64() > first["generation"].as_u64() && second["names"] != first["names"]);
    for assignment in [first, second] {
        assert_eq!(assignment["network"]["peers"][0]["name"], "s2");
        assert!(assignment["names"]["names"].is_object() && assignment["names"].get("covered").is_none());
        assert!(!assignment["pods"].as_object().unwrap().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn deltas_lead_to_the_assignment_that_a_new_stream_starts_with() {
    let manager = Manager::new().await;
    let open = || manager.call("GET", path::AGENT_ASSIGNMENT_UPDATES, Body::empty());
    let mut stream = open().await;
    let first = next::<AssignmentUpdate>(&mut stream).await.resolve(None).unwrap();
    manager.update(1, 1, json!({"full": {"server": "s1", "generation": first.generation, "instances": {}}})).await;
    let AssignmentUpdate::Delta(delta) = next(&mut stream).await else { panic!("a second full copy") };
    assert!(!delta.is_empty());
    let fresh = next::<AssignmentUpdate>(&mut open().await).await.resolve(None).unwrap();
    let mut patched = delta.apply(&first).unwrap();
    patched.copy_generations(&fresh);
    assert_eq!(patched, *fresh);
}

#[tokio::test]
async fn report_deltas_are_taken_only_in_sequence() {
    let manager = Manager::new().await;
    assert!(manager.update(1, 5, delta(10)).await.0, "a new manager has no base");
    assert_eq!(manager.update(1, 6, full(10)).await, (false, 10));
    assert_eq!(manager.update(1, 7, delta(11)).await, (false, 11));
    assert_eq!(manager.update(1, 6, full(10)).await, (false, 11), "a late duplicate");
    assert_eq!(manager.update(1, 9, delta(12)).await, (true, 11), "a gap");
    assert_eq!(manager.update(2, 7, full(13)).await, (false, 13));
    assert_eq!(manager.update(1, 8, delta(12)).await, (true, 13), "a late delta of the previous session");
    assert_eq!(manager.update(2, 8, delta(14)).await, (false, 14));
    let foreign = json!({"session": 2, "sequence": 9, "content": {"delta": {"changes": {"server": {"to": "s2"}}}}});
    assert!(manager.post(path::AGENT_REPORT_UPDATES, foreign).await.to_string().contains("may not report for s2"));
}

#[tokio::test]
async fn a_report_delta_applies_to_what_the_agent_sent_and_shares_its_instances() {
    let manager = Manager::new().await;
    manager.update(1, 1, full(10)).await;
    let sent = manager.report();
    let held = HeldPort { port: 9, protocol: Protocol::Tcp, program: "discard".to_owned() };
    manager.cluster.cache().set_ports(&sent.server, vec![held]);
    manager.update(1, 2, json!({"delta": {}})).await;
    assert_eq!(manager.report(), sent);
    assert!(manager.report().instances.ptr_eq(&sent.instances));
}

#[tokio::test(start_paused = true)]
async fn full_copies_for_5000_peers_and_1000_instances_fit_the_size_limits() {
    let manager = Manager::new().await;
    let mut assignment: Assignment = next(&mut manager.call("GET", path::AGENT_ASSIGNMENT, Body::empty()).await).await;
    let peer = Peer { key: Some(PublicKey([1; 32])), ..assignment.network.peers.iter().next().unwrap().clone() };
    assignment.network.peers = (0..5_000).map(|n| Peer { name: format!("s{n:040}").parse().unwrap(), ..peer.clone() }).collect();
    assignment.network.mesh.members = Arc::new((0..5_000).map(|n| format!("{n:064}")).collect());
    assert!(serde_json::to_vec(&assignment).unwrap().len() < wire::client::LINE_MAX / 32);
    let mut report = Report::clone(&manager.report());
    let instance = report.instances.values().next().unwrap().clone();
    report.instances.extend((0..1_000).map(|id| (api::InstanceId(id), instance.clone())));
    assert!(serde_json::to_vec(&report).unwrap().len() < REQUEST_BODY / 4);
}
