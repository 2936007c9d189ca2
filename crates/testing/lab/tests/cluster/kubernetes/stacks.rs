//! Tests a stack of Kubernetes manifests with real containers.

use lab::Lab;

const FILES: &str = "
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - {name: web, image: tiny, command: [/bin/sleep, '600'], envFrom: [{secretRef: {name: login}}]}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {WORD: '${HOME}'}
";

#[test]
fn a_pod_of_a_stack_sees_its_secret() {
    let lab = Lab::with_tiny(1);
    lab.command(&["apply", "--stack", "shop", "-f", "-"]).stdin(FILES).run().assert_code(0);
    assert_eq!(lab.ok(&["exec", "web--pod/1", "sh", "-c", "echo $WORD"]).text(), "${HOME}");
    lab.command(&["plan", "-f", "-"]).stdin(lab.ok(&["stack", "export", "shop"]).stdout).run().assert_code(0);
    lab.ok(&["stack", "rm", "shop"]);
    assert_eq!(lab.json(&["secret", "list"]), serde_json::json!([]));
}
