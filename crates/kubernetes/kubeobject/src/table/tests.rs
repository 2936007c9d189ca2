//! Tests of the tables' cells.

use super::*;

fn row(kind: Kind, spec: &Value, status: &Value) -> String {
    let object = json!({"metadata": {"name": "a", "creationTimestamp": "1970-01-01T00:00:00Z"}, "spec": spec, "status": status});
    cells(kind, &object, 200).iter().map(format::text).collect::<Vec<_>>().join("|")
}

#[test]
fn every_column_of_every_kind_has_a_cell() {
    for kind in Kind::ALL {
        let row = cells(*kind, &json!({}), 0);
        assert!(row.len() == columns(*kind).as_array().unwrap().len() && !row.contains(&Value::Null), "{kind:?}: {row:?}");
    }
}

#[test]
fn longer_durations_are_less_precise() {
    assert_eq!([-1, 119, 120, 601, 11_000, 180_000].map(format::duration), ["0s", "119s", "2m", "10m", "3h3m", "2d2h"]);
}

#[test]
fn a_pod_shows_why_it_does_not_run() {
    let spec = json!({"containers": [{}], "initContainers": [{}]});
    let last = json!({"terminated": {"finishedAt": "1970-01-01T00:03:00Z"}});
    let crashed = json!([{"restartCount": 2, "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": last}]);
    for (status, start) in [
        (json!({"phase": "Running", "containerStatuses": [{"ready": true}]}), "a|1/1|Running|0|3m20s|<none>"),
        (json!({"containerStatuses": crashed}), "a|0/1|CrashLoopBackOff|2 (20s ago)"),
        (json!({"initContainerStatuses": crashed}), "a|0/1|Init:CrashLoopBackOff|2"),
        (json!({"initContainerStatuses": [{}]}), "a|0/1|Init:0/1|0"),
    ] {
        assert!(row(Kind::Pod, &spec, &status).starts_with(start), "{start}");
    }
}

#[test]
fn a_service_shows_its_ports_and_selector() {
    let spec =
        json!({"type": "LoadBalancer", "ports": [{"port": 80, "nodePort": 30_001, "protocol": "TCP"}], "selector": {"a": "b"}});
    assert_eq!(row(Kind::Service, &spec, &Value::Null), "a|LoadBalancer|<none>|<pending>|80:30001/TCP|3m20s|a=b");
}
