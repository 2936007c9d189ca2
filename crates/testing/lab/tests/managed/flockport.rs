//! Runs the command lines from Flockport's description of its managed services in order, and checks their documented effects.

use crate::{Login, TIMEOUT, certificate, cluster, curl, curl_on, file, ok, pages, start_backend, words};
use lab::{Lab, OUTSIDE, eventually};
use std::{collections::BTreeMap, fs};

const TEXT: &str = include_str!("flockport/managed.txt");
const HOSTS: &str = "127.0.0.1\tlocalhost";

/// Starts a cluster with servers and containers at the addresses that Flockport's text uses.
fn start_example_cluster() -> Lab {
    let lab = cluster(3, &["keepalived", "haproxy", "nginx", "postgresql", "mariadb"]);
    for (server, third) in [("s1", 4), ("s2", 5), ("s3", 7)] {
        ok(&lab, &format!("setsubnet {server} 10.0.{third}.0/24"));
    }
    for (server, last, link) in [("s1", 11, "eth0"), ("s2", 12, "eth0"), (OUTSIDE, 1, "ul0")] {
        lab.exec_on(server, &words(&format!("ip address add 192.168.122.{last}/24 dev {link}"))).run().assert_code(0);
    }
    for (name, end) in
        [("wordpress", "4.10"), ("c2", "5.10"), ("c3", "4.20"), ("minio", "5.20"), ("c5", "7.20"), ("mattermost", "7.40")]
    {
        start_backend(&lab, &format!("run -d --name {name} --ip 10.0.{end} tiny"));
    }
    ok(&lab, "addservice minio minio 9000");
    fs::write(file(&lab, "hosts"), HOSTS).unwrap();
    lab
}

#[test]
#[ignore = "long: builds five images from packages"]
fn every_flockport_command_line_works_as_documented() {
    let lab = &start_example_cluster();
    let [cert, key] = certificate(lab, "own", "DNS:mywordpress.org,DNS:myminio.org");
    // Map the placeholders in Flockport's text to real values: certificate files, and generated names that are read from the list
    // commands.
    let mut real = BTreeMap::from([("cert", cert), ("key", key)]);
    let lines: Vec<&str> = TEXT.lines().filter_map(|line| line.strip_prefix("flockport ")).collect();
    assert_eq!(lines.len(), 29);
    for line in lines {
        if line.ends_with("-n ha1") {
            // Flockport's text starts a new example here, whose web server needs port 80 of s1.
            ok(lab, &format!("dellb {}", real.remove("ha1").unwrap()));
        }
        let meant =
            |word: &str| word.split(':').map(|part| real.get(part).map_or(part, String::as_str)).collect::<Vec<_>>().join(":");
        let typed = words(line).into_iter().map(meant).collect::<Vec<_>>().join(" ");
        let out =
            lab.command(&words(&typed)).env("ROOST_HOSTS_FILE", &file(lab, "hosts")).timeout(TIMEOUT * 3).run().assert_code(0);
        let listed = |list: &str| ok(lab, list).text().to_owned();
        match words(line)[..] {
            ["addlb", "haproxy", "s1"] => drop(real.insert("ha1", listed("listlbs -q"))),
            ["addlb", "nginx", ..] => drop(real.insert("nginxlb-10", listed("listlbs -q -f engine=nginx"))),
            ["addws", "s1"] => drop(real.insert("nginx11", listed("listws -q"))),
            ["addvip", ..] => drop(real.insert("vipname", listed("listvips -q"))),
            [list] => assert!(out.stdout.contains("s1"), "{list}: {out}"),
            _ => {}
        }
        check_documented_effect(lab, &words(&typed));
    }
}

fn check_documented_effect(lab: &Lab, args: &[&str]) {
    let site = |url: &str| curl(lab, &format!("--cacert {} --connect-to ::192.168.122.11: {url}", file(lab, "own.crt")));
    let balanced = |name| {
        let to = format!("--cacert {} --connect-to ::{}:", file(lab, "own.crt"), lab.container(name).address.unwrap());
        curl_on(lab, "s3", &format!("{to} https://mywordpress.org/?[1-6]"))
    };
    match *args {
        ["pub", name, "80"] if name.contains("haproxy") => {
            assert_eq!(pages(lab, "http://192.168.122.11/", 9), ["c3", "c5", "minio"])
        }
        ["addbackends", name, "10.0.4.10:80", ..] => {
            assert_eq!(["wordpress", "c2"].map(|page| balanced(name).matches(page).count()), [3, 3])
        }
        ["delbackends", name, _] => assert_eq!(words(&balanced(name)), ["c2"; 6]),
        ["setlb", ..] => assert_eq!(ok(lab, "listlbs -q -f mode=leastconn").text(), "ha1"),
        ["pubapp", _, "myminio.org", _] | ["pub", ..] => assert_eq!(site("http://myminio.org"), "minio"),
        ["pubapp", _, "mymattermost.app", _] => assert_eq!(site("http://mymattermost.app"), "mattermost"),
        ["pubapp", _, "mywordpress.org", _] => assert_eq!(site("http://mywordpress.org"), "wordpress"),
        ["pubapp", .., "-s"] => {
            assert!(site("-k https://myminio.org") == "c3" && site("https://myminio.org").contains("self-signed"))
        }
        ["pubapp", ..] => assert_eq!(site("-L http://myminio.org"), "c3"),
        ["delapp", ..] => assert!(site("http://myminio.org").contains("404")),
        ["addhosts", host, _] => {
            assert!(fs::read_to_string(file(lab, "hosts")).unwrap().contains("\n10.0.4.100 myminio.org\n"));
            ok(lab, &format!("delhosts {host} --file {}", file(lab, "hosts")));
            assert_eq!(fs::read_to_string(file(lab, "hosts")).unwrap(), HOSTS);
        }
        ["adddb" | "addb", engine, server, user, database, ..] => {
            let listed = ok(lab, &format!("listdbs -q -f engine={engine}"));
            let instance = args.get(6).copied().unwrap_or(listed.text());
            let password = ok(lab, &format!("db show {instance} --password"));
            let login = Login { engine, instance, user, password: password.text(), database };
            assert_eq!(login.query(lab, server, "CREATE TABLE t (n INT); INSERT INTO t VALUES (7); SELECT n FROM t"), "7");
            assert_ne!(login.client(lab, "s3", "SELECT 1").run().code, 0);
        }
        ["listvips"] => check_failover(lab),
        ["delvip", _] => assert!(!lab.exec_on("s2", &["ip", "address"]).run().stdout.contains("192.168.122.100")),
        _ => {}
    }
}

fn check_failover(lab: &Lab) {
    ["wordpress", "c2"].iter().for_each(|name| drop(ok(lab, &format!("pub {name} 8080:80"))));
    let page = || curl(lab, "--connect-timeout 1 http://192.168.122.100:8080/");
    assert_eq!(page(), "wordpress");
    // Killing s1 also kills the manager, so the failover must work without it.
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    eventually(TIMEOUT, "s2 answers", || page() == "c2");
    lab.sandbox(&["start", "s1"]).run().assert_code(0);
    lab.exec_on("s1", &words("ip address add 192.168.122.11/24 dev eth0")).run().assert_code(0);
    eventually(TIMEOUT, "s1 answers again", || page() == "wordpress");
}
