//! Checks that only root on a member, and the other members, reach etcd. Each probe is also made by a client that must succeed.

use super::fixture::Cluster;
use api::path::STORE_PORT;
use lab::{OUTSIDE, Process, command_line::script};

/// etcd takes HTTP/2 for gRPC.
const CURL: &str = "curl -sfk --http1.1 --noproxy * --max-time 10";

/// Probes the store of a cluster whose members are s1, s2 and s3.
pub fn assert_store_is_private(cluster: &Cluster) {
    let etcd = cluster.lab.processes("s1").into_iter().find(Process::is_store).unwrap();
    let listeners = cluster.exec("s1", "ss -Hltnp").assert_code(0).stdout;
    let ports: Vec<&str> = listeners.lines().filter(|line| line.contains("\"etcd\"")).collect();
    assert!(ports.len() == 1 && ports[0].contains(&format!(":{STORE_PORT} ")), "{listeners}");
    containers_cannot_connect(cluster);
    only_a_members_certificate_is_accepted(cluster, &etcd);

    let directory = std::fs::read_link(format!("/proc/{}/cwd", etcd.pid)).unwrap();
    let socket = directory.join(flag(&etcd, "--listen-client-urls=unix://"));
    let request = format!("{CURL} --unix-socket {} http://localhost/version", socket.display());
    cluster.exec("s1", &request).assert_code(0);
    // 7 is curl's exit code for a failed connection.
    cluster.exec("s1", &format!("setpriv --reuid 65534 --regid 65534 --clear-groups {request}")).assert_code(7);
}

/// Returns the rest of the argument that starts with `prefix`.
pub fn flag<'a>(etcd: &'a Process, prefix: &str) -> &'a str {
    etcd.argv.iter().find_map(|word| word.strip_prefix(prefix)).unwrap()
}

fn containers_cannot_connect(cluster: &Cluster) {
    let connect = format!("/bin/busybox nc -w 2 $a {STORE_PORT} </dev/null >/dev/null 2>&1 && echo $a");
    let probe = format!("for a in 10.200.0.1 10.200.0.2 10.200.0.3 10.0.1.1 10.0.2.1; do ({connect}) & done; wait");
    let from_server = cluster.lab.exec_on("s1", &["sh", "-c", &probe]).run();
    assert_eq!(from_server.stdout.matches("10.200.0.").count(), 3, "{from_server}");
    assert_eq!(script(&cluster.lab, "run --rm --server s1 tiny", &probe), "");
}

fn only_a_members_certificate_is_accepted(cluster: &Cluster, etcd: &Process) {
    let url = format!("https://{}:{STORE_PORT}/version", cluster.lab.address("s2"));
    let request = |from: &str, credentials: &str| cluster.exec(from, &format!("{CURL} {credentials} {url}"));
    request("s1", &format!("--cert {} --key {}", flag(etcd, "--peer-cert-file="), flag(etcd, "--peer-key-file="))).assert_code(0);
    assert_ne!(request("s1", "--cert /var/lib/roost/identity/identity.pem").code, 0);
    let token = cluster.ok("s1", "token create --role admin");
    assert_ne!(request(OUTSIDE, &format!("--oauth2-bearer {}", token.text())).code, 0);
}
