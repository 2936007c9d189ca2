//! Tests that policies limit connections on one server, between servers and through a virtual address.

use super::{TIMEOUT, run_httpd};
use lab::{Lab, command_line, eventually, in_parallel};

#[test]
fn a_policy_admits_only_its_peers() {
    let lab = &Lab::with_tiny(2);
    let ok = |line: &str| command_line::ok(lab, line);
    command_line::fails(lab, "policy add db --port 90-80", 2, "ascending");
    ok("policy add db --select app=db --peer app=web --port 80");
    ok("vservice add db --select app=db --port 81:80");
    for (name, label) in [("s1:db", "app=db"), ("s1:near", "app=web"), ("s2:far", "app=web"), ("s1:other", "app=other")] {
        run_httpd(lab, name, &["--label", label]);
    }
    let address = lab.container("db").address.unwrap();
    let script = format!(
        "for to in {address} db.default.svc.cluster.local:81; do wget -qO- http://$to/ & p=\"$p $!\"; done; sleep 1; kill $p; true"
    );
    let answers = |from: &str| lab.ok(&["exec", from, "--", "/bin/sh", "-c", &script]).stdout.matches("tiny").count();
    in_parallel(["near", "far", "db"], |peer| eventually(TIMEOUT, "both answers for a peer", || answers(peer) == 2));
    assert_eq!(answers("other"), 0);

    ok("policy add closed --select app=web --egress");
    eventually(TIMEOUT, "no outgoing connections", || in_parallel(["near", "far"], answers) == [0, 0]);
    ok("policy delete db closed");
    eventually(TIMEOUT, "the removal of the rules", || {
        !lab.exec_on("s1", &["nft", "list", "tables"]).run().stdout.contains("roost-projects")
    });
    assert_eq!(answers("other"), 2);
}
