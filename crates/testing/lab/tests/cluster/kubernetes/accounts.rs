//! Tests that pods reach the Kubernetes API with their service account, and nothing else at its address.

use super::client::{Cluster, conda_tools, debian_tools};
use lab::{Lab, RootFs, TestCommand, command_line::ok, eventually};
use nix::sys::signal::Signal;
use std::{fs, path::PathBuf, process::Command, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(40);
/// Defines `call`, which requests a URL with the pod's token, and `code`, which prints only the status.
const FUNCTIONS: &str = r#"cd /var/run/secrets/kubernetes.io/serviceaccount; api=https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT
    call() { curl -sSN --connect-timeout 5 --cacert ca.crt --oauth2-bearer "$(cat token)" "$@"; }
    code() { call -o /dev/null -w '%{http_code} ' "$@"; }"#;

/// Starts the pods of `accounts.yaml` in the project `shop`, with this machine's `curl` added to their image.
fn start(servers: u16, tools: PathBuf, root: RootFs) -> Cluster {
    let cluster = Cluster::up(servers, tools);
    let libraries = String::from_utf8(Command::new("ldd").arg("/usr/bin/curl").output().unwrap().stdout).unwrap();
    let files = libraries.split_whitespace().filter(|word| word.starts_with('/')).chain(["/usr/bin/curl"]);
    let root = files.fold(root, |root, file| root.program(&file[1..], &fs::read(file).unwrap()));
    cluster.lab.import("client", root.dir("run").dir("var").link("var/run", "/run"));
    ok(&cluster.lab, "image share client");
    ok(&cluster.lab, "project add shop");
    cluster.ok("kubectl -n shop apply --validate=false -f accounts.yaml");
    cluster.ok("kubectl -n shop wait --for=condition=Ready pod/client pod/host --timeout=40s");
    cluster
}

fn inside(lab: &Lab, pod: &str, script: &str) -> TestCommand {
    let (instance, script) = (format!("{pod}--pod/1"), format!("{FUNCTIONS}; {script}"));
    lab.command_on("s2", &["--project", "shop", "exec", &instance, "--", "/bin/sh", "-c", &script])
}

#[test]
fn pods_reach_only_the_kubernetes_api() {
    let cluster = start(2, debian_tools(), RootFs::tiny());
    let lab = &cluster.lab;
    let output = |pod: &str, script: &str| inside(lab, pod, script).run().assert_code(0).stdout;
    let own = "api/v1/namespaces/$(cat namespace)/pods";
    let by_name = format!("for end in '' .svc .svc.cluster.local; do code https://kubernetes.default$end/{own}; done");
    assert_eq!(output("client", &by_name), "200 200 200 ");
    assert_eq!(output("host", &format!("code $api/version; code $api/{own}")), "200 403 ");
    assert_eq!(output("client", "code $api/v1/version; code $api/.well-known/jwks.json"), "404 404 ");
    assert!(output("client", "cat /run/secrets/vault").starts_with("eyJ"));

    lab.roost_process("s2", "agent").unwrap().signal(Signal::SIGKILL);
    eventually(TIMEOUT, "the new agent relays", || inside(lab, "client", "code $api/version").run().stdout == "200 ");
    let mut watch = inside(lab, "client", &format!("call $api/{own}?watch=true")).start();
    eventually(TIMEOUT, "the watch has begun", || watch.stdout().contains("ADDED"));
    assert!(watch.is_running());
    cluster.ok("kubectl -n shop delete serviceaccount robot");
    watch.wait(Duration::from_secs(5));
    assert_eq!(output("client", "code $api/version"), "401 ");
    cluster.ok("kubectl delete services,configmaps --all --timeout=10s");
    cluster.ok("kubectl get service/kubernetes endpoints/kubernetes configmap/kube-root-ca.crt");
}

#[test]
#[ignore = "long: needs kubectl from conda-forge, and three managers"]
fn kubectl_in_a_pod_outlasts_the_leader() {
    let kubectl = fs::read(debian_tools().join("kubectl")).unwrap();
    let cluster = start(3, conda_tools(), RootFs::tiny().program("bin/kubectl", &kubectl));
    let lab = &cluster.lab;
    let token = cluster.ok("kubectl -n shop create token robot --bound-object-kind Pod --bound-object-name client");
    assert!(cluster.ok(&format!("kubectl --token {} auth whoami", token.text())).stdout.contains("serviceaccount:shop:robot"));
    assert_eq!(inside(lab, "client", "kubectl exec client -- echo upgraded").run().assert_code(0).text(), "upgraded");
    ok(lab, "server promote s2 s3");
    // The write starts only if the watch ends with its leader.
    let watch = "kubectl get configmaps --watch >/dev/shm/seen; for n in 1 2 3 4 5 6; do kubectl create configmap after && break; sleep 2; done";
    inside(lab, "client", &format!("busybox setsid sh -c '{watch}' </dev/null >/dev/null 2>&1 & sleep 1")).run().assert_code(0);
    eventually(TIMEOUT, "the watch has begun", || {
        inside(lab, "client", "cat /dev/shm/seen").run().stdout.contains("kube-root-ca")
    });
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    eventually(TIMEOUT, "the pod writes to the new leader", || {
        inside(lab, "client", "kubectl get configmap after").run().code == 0
    });
}
