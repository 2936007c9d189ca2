//! Tests for the namespaces that a pod can share with its server, and for its host name and `/etc/hosts`.

use crate::test_bed::{TestBed, until};
use model::spec::HostNamespaces;

/// Returns the ids of a process's PID, IPC, UTS, network and mount namespaces, in that order.
fn namespaces(pid: &str) -> Vec<String> {
    ["pid", "ipc", "uts", "net", "mnt"]
        .map(|kind| std::fs::read_link(format!("/proc/{pid}/ns/{kind}")).unwrap().display().to_string())
        .into()
}

#[test]
fn only_the_requested_namespaces_are_shared_with_the_server() {
    let ours = namespaces("self");
    for (shared, netns, same) in [
        (HostNamespaces::default(), None, [false; 5]),
        (HostNamespaces { pid: true, ..HostNamespaces::default() }, None, [true, false, false, false, false]),
        (HostNamespaces { ipc: true, uts: true, ..HostNamespaces::default() }, None, [false, true, true, false, false]),
        (HostNamespaces::default(), Some(driver::network::OWN_NAMESPACE), [false, false, false, true, false]),
    ] {
        let bed = TestBed::app();
        let mut pod = bed.pod("echo ready; sleep 600 & wait");
        pod.shared = shared;
        if let Some(netns) = netns {
            pod.netns = netns.into();
        }
        bed.rt().ensure(&pod).unwrap();
        bed.until_logged(pod.id, "ready");
        let theirs = namespaces(&bed.status(pod.id).pid.unwrap().to_string());
        let found: Vec<bool> = ours.iter().zip(&theirs).map(|(ours, theirs)| ours == theirs).collect();
        assert_eq!(found, same, "{shared:?} {netns:?}");
        // An exec command runs in the same namespaces as the program.
        let shown = bed.exec(pod.id, &["sh", "-c", "for kind in pid ipc uts net mnt; do readlink /proc/self/ns/$kind; done"]).1;
        assert_eq!(shown.lines().collect::<Vec<_>>(), theirs, "{shared:?}");
        // Stopping the pod kills all its processes, even if it has no PID namespace of its own to contain them.
        let stopped = bed.rt().stop(pod.id, model::primitives::quantity::Span(200)).unwrap();
        assert!(stopped.exit_code.is_some());
        let left = || {
            std::fs::read_dir("/proc").unwrap().flatten().any(|entry| {
                std::fs::read_to_string(entry.path().join("cgroup"))
                    .is_ok_and(|text| text.contains(&pod.id.to_string()) && text.contains(&bed.options.cgroup_parent))
            })
        };
        until("nothing of it is left", || !left());
    }
}

#[test]
fn shared_memory_and_the_host_name_are_the_servers() {
    let bed = TestBed::app();
    let name = format!("/dev/shm/roost-test-{}", std::process::id());
    std::fs::write(&name, "here").unwrap();
    let mut pod = bed.pod("sleep 600");
    pod.shared = HostNamespaces { ipc: true, uts: true, ..HostNamespaces::default() };
    bed.rt().ensure(&pod).unwrap();
    let said = bed.exec(pod.id, &["sh", "-c", &format!("cat {name}; echo; hostname")]).1;
    std::fs::remove_file(&name).unwrap();
    let own = nix::unistd::gethostname().unwrap().into_string().unwrap();
    assert_eq!(said, format!("here\n{own}\n"));
}

pub fn extra_hosts_are_in_etc_hosts(bed: &mut TestBed) {
    let mut pod = bed.pod("echo ready; sleep 600");
    pod.hosts = vec![("db".to_owned(), "10.0.0.7".parse().unwrap()), ("six".to_owned(), "2001:db8::1".parse().unwrap())];
    pod.hostname = "web.example.org".to_owned();
    bed.rt().ensure(&pod).unwrap();
    bed.until_logged(pod.id, "ready");
    let hosts = bed.exec(pod.id, &["cat", "/etc/hosts"]).1;
    for line in ["10.9.8.7\tweb.example.org web", "10.0.0.7\tdb", "2001:db8::1\tsix"] {
        assert!(hosts.lines().any(|known| known == line), "{line}: {hosts}");
    }
    assert_eq!(bed.exec(pod.id, &["hostname"]).1, "web.example.org\n");
}
