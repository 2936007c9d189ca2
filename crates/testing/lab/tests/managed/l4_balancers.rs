//! Tests `l4` load balancers, which run in the kernel.

use crate::{assert_rejected, balancers::external_address, cluster, curl, ok, pages, start_backend};
use lab::is_long;

#[test]
fn connections_are_spread_by_weight_or_source_and_keep_their_address() {
    let lab = &cluster(2, &[]);
    start_backend(lab, "run -d --name s1:a tiny");
    start_backend(lab, "run -d --name s2:b tiny");
    ok(lab, &format!("addlb l4 s1 -n k --port 8000 -b {}:80=3 b.app:80", lab.container("a").address.unwrap()));
    let (url, count) = ("http://10.200.0.1:8000/", if is_long() { 10_000 } else { 400 });
    let all: String = (0..count / 400).map(|_| curl(lab, &format!("{url}?[1-400]")) + "\n").collect();
    assert_eq!(["a", "b"].map(|page| all.lines().filter(|line| *line == page).count()), [count / 4 * 3, count / 4]);
    assert_eq!(
        curl(lab, &format!("{url}cgi-bin/env?[1-4]")).matches(&format!("REMOTE_ADDR={}", external_address(lab))).count(),
        4
    );
    assert!(curl(lab, "http://10.200.0.2:8000/").contains("connect"));
    assert_rejected(
        lab,
        &[
            ("addbackends k 192.0.2.1:80", 2, "not a container"),
            ("setlb k mode leastconn", 2, "use one of roundrobin, source"),
            ("addlb l4 --port 8000", 4, "taken by load balancer k"),
            ("pub a 8000:80", 4, "taken by load balancer k"),
            ("addlb l4 --port 7443", 4, "Roost's own"),
            ("create --name k tiny sleep 9", 4, "there is an lb k already"),
        ],
    );
    ok(lab, "setlb k mode source");
    assert_eq!(pages(lab, url, 12).len(), 1);
    ok(lab, "setlb k mode roundrobin");
    ok(lab, "stop a");
    assert_eq!(pages(lab, url, 12), ["b"]);
    assert!(ok(lab, "listlbs").stdout.contains("1/2"));
    ok(lab, "setlb k servers s2");
    assert_eq!((curl(lab, "http://10.200.0.2:8000/").as_str(), curl(lab, url).contains("connect")), ("b", true));
    ok(lab, "setlb k servers none");
    assert_eq!(curl(lab, url), "b");
    ok(lab, "dellb k");
    assert!(curl(lab, url).contains("connect"));
}
