//! Admission webhooks and the proxy, with a TLS server in a pod on another server than the manager's.

use super::client::{Cluster, conda_tools};
use super::transcript::check;
use lab::RootFs;
use lab::command_line::{fails, ok, words};

#[test]
#[ignore = "long: waits for slow webhooks, and needs kubectl from conda-forge"]
fn the_manager_reaches_a_pod_as_a_webhook_and_through_the_proxy() {
    let cluster = Cluster::up(2, conda_tools());
    let lab = &cluster.lab;
    // The pod runs the host's Python.
    lab.import("hook:1", RootFs::tiny().link("lib", "usr/lib").link("lib64", "usr/lib64"));
    check(&cluster, "webhooks/admission.txt");
    check(&cluster, "webhooks/proxy.txt");

    let apply = |mode: &str| {
        let map = |n| format!("--- {{apiVersion: v1, kind: ConfigMap, metadata: {{name: m{n}, labels: {{mode: {mode}}}}}}}\n");
        lab.command(&words("apply --stack shop -f -")).stdin((0..120).map(map).collect::<String>()).run()
    };
    let applied = apply("warn").assert_code(0);
    assert!(applied.stderr.contains("CREATE ConfigMap"), "{applied}");
    assert_eq!(cluster.ok("kubectl get configmap m119 -o jsonpath={.metadata.labels.mutated}").text(), "yes");
    assert!(apply("deny").stderr.contains("denied the request"));
    ok(lab, "stack rm shop");
    fails(lab, "job scale hook 2", 4, "kubectl scale");
}
