//! Tests HTTPS and gRPC health checks against real servers. The checks are registered through the Consul API,
//! `roost check publish` and `roost check add`.

use super::{Endpoint, TIMEOUT};
use lab::{Lab, eventually};
use serde_json::{Value, json};

/// A check's name, with its expected status and a substring of its expected output.
type Expected = (String, &'static str, &'static str);

const UNTRUSTED: &str = "not trusted";

#[test]
fn https_and_grpc_checks_work_through_the_api_and_both_commands() {
    let lab = Lab::with_tiny(1);
    let folder = lab.files().display().to_string();
    let certify = "cd $0; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a \
        -addext subjectAltName=DNS:shop.example -keyout key -out cert; cat key cert >both";
    lab.exec_on("s1", &["sh", "-ec", certify, &folder]).run().assert_code(0);
    let _servers = lab.exec_on("s1", &["/usr/bin/python3", "-c", include_str!("servers.py"), &folder]).start();
    let endpoint = Endpoint::start(&lab, "127.0.0.2");
    let ready = ["curl", "-kf", "--noproxy", "*", "-o", "/dev/null", "https://127.0.0.1:7003/up"];
    eventually(TIMEOUT, "the servers listen", || lab.exec_on("s1", &ready).run().code == 0);
    let expected = [register_checks(&endpoint), publish_checks(&lab, &format!("{folder}/both")), add_checks(&lab)].concat();
    for (name, status, output) in expected {
        eventually(TIMEOUT, &format!("{name} is {status} with {output:?}"), || {
            let rows: Vec<Value> = serde_json::from_str(&lab.ok(&["check", "list", "-o", "json"]).stdout).unwrap();
            let row = rows.iter().find(|row| row["name"] == name).unwrap();
            eprintln!("{row}");
            row["state"] == status && row["output"].as_str().unwrap_or_default().contains(output)
        });
    }
    for (line, why) in [
        ("check publish a tcp 127.0.0.1:7001 --tls", "only http and grpc"),
        ("check publish a grpc 127.0.0.1:7001 -X POST", "only http checks"),
        ("check publish a http 127.0.0.1:7001 --tls-skip-verify", "need TLS"),
        (&format!("check publish a http https://127.0.0.1 --ca-file {folder}/key"), "no certificate"),
        ("check add c1 a grpc shop.Cart", "PORT/SERVICE"),
    ] {
        let out = lab.fails(&line.split(' ').collect::<Vec<_>>(), 2);
        assert!(out.stderr.contains(why), "{line}: {out}");
    }
}

fn register_checks(endpoint: &Endpoint) -> Vec<Expected> {
    let https = |path: &str| json!({"HTTP": format!("https://127.0.0.1:7003/{path}"), "TLSSkipVerify": true});
    let with = |mut check: Value, more: Value| {
        check.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        check
    };
    let checks = [
        (https("up"), "passing", "200 OK"),
        (https("busy"), "warning", "429"),
        (https("moved"), "passing", "200 OK"),
        (https("loop"), "critical", "10 redirects"),
        (with(https("moved"), json!({"DisableRedirects": true})), "critical", "302"),
        (with(https("up"), json!({"TLSSkipVerify": false, "TLSServerName": "shop.example"})), "critical", UNTRUSTED),
        (with(https(""), json!({"Method": "POST", "Body": "ping", "Header": {"X-Key": ["a b"]}})), "passing", "200 OK"),
        (json!({"GRPC": "127.0.0.1:7001", "Timeout": "0s"}), "passing", "success"),
        (json!({"GRPC": "127.0.0.1:7001/shop.Down"}), "critical", "does not serve"),
        (json!({"GRPC": "127.0.0.1:7001/shop.None"}), "critical", "knows no service"),
        (json!({"GRPC": "127.0.0.1:7002/shop.Cart", "GRPCUseTLS": true, "TLSSkipVerify": true}), "passing", "success"),
        (json!({"GRPC": "127.0.0.1:7002", "GRPCUseTLS": true}), "critical", UNTRUSTED),
    ];
    let register = |(number, (check, status, output))| {
        let name = format!("registered-{number}");
        endpoint.put("/v1/agent/check/register", &with(check, json!({"Name": name, "Interval": "3s"})));
        (name, status, output)
    };
    checks.into_iter().enumerate().map(register).collect()
}

fn publish_checks(lab: &Lab, ca_file: &str) -> Vec<Expected> {
    let verified = ["--ca-file", ca_file, "--tls-server-name", "shop.example"];
    let post = ["--tls-skip-verify", "--data", "ping", "-H", "X-Key: a b"];
    let checks: [(&str, &[&str], _, _); 6] = [
        ("http https://127.0.0.1:7003/up", &verified, "passing", "200 OK"),
        ("http https://127.0.0.1:7003/up", &verified[..2], "critical", "not valid for name"),
        ("http https://127.0.0.1:7003/up", &[], "critical", UNTRUSTED),
        ("https 127.0.0.1:7003", &post, "passing", "POST"),
        ("grpc 127.0.0.1:7001/shop.Cart", &[], "passing", "success"),
        ("grpc 127.0.0.1:7002 --tls", &verified, "passing", "success"),
    ];
    run_each(lab, &["check", "publish"], &checks)
}

fn add_checks(lab: &Lab) -> Vec<Expected> {
    // The container uses the host's network, in which the test's HTTPS and gRPC servers listen.
    lab.ok(&["run", "-d", "--name", "c1", "--network", "host", "--stop-timeout", "1", "tiny", "/bin/sleep", "600"]);
    let checks: [(&str, &[&str], _, _); 5] = [
        ("grpc 7001", &[], "passing", ""),
        ("grpc 7001/shop.Down", &[], "critical", "does not serve"),
        ("grpc 7002/shop.Cart --tls", &[], "passing", ""),
        ("https :7003/ -X post --data ping", &["-H", "X-Key: a b"], "passing", ""),
        ("https :7003/ --data pong", &[], "critical", "status 400"),
    ];
    run_each(lab, &["check", "add", "--interval", "1s", "c1"], &checks)
}

fn run_each(lab: &Lab, command: &[&str], checks: &[(&str, &[&str], &'static str, &'static str)]) -> Vec<Expected> {
    let mut expected = Vec::new();
    for (number, (line, flags, status, output)) in checks.iter().enumerate() {
        let name = format!("{}-{number}", command[1]);
        let words: Vec<&str> = line.split(' ').collect();
        lab.ok(&[command, &[name.as_str()], words.as_slice(), flags].concat());
        expected.push((name, *status, *output));
    }
    expected
}
