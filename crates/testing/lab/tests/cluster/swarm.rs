//! Builds a cluster and runs a service with Docker Swarm's command lines.

use lab::{
    Lab, RootFs,
    command_line::{ok, words},
    eventually,
};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

#[track_caller]
fn run_on(lab: &Lab, server: &str, line: &str) -> String {
    lab.command_on(server, &words(line.trim_start_matches("roost "))).run().assert_code(0).text().to_owned()
}

#[test]
fn swarms_command_lines_build_a_cluster_and_run_a_service() {
    let lab = Lab::up(3);
    for server in ["s3", "s2", "s1"] {
        run_on(&lab, server, "down");
    }
    let address = format!("{}:2377", lab.address("s1"));
    let printed = run_on(&lab, "s1", &format!("swarm init --advertise-addr {address} --listen-addr {address}"));
    run_on(&lab, "s3", &printed);
    run_on(&lab, "s3", "swarm leave");
    let worker = run_on(&lab, "s1", "swarm join-token worker");
    run_on(&lab, "s3", &format!("swarm join --advertise-addr eth0 --token {} {address}", words(&worker)[4]));
    run_on(&lab, "s2", &run_on(&lab, "s1", "swarm join-token manager"));
    assert_eq!(ok(&lab, "node ls -q --sort name -f role=manager").text(), "s1\ns2");
    assert_eq!(ok(&lab, "node ls -q -f role=worker").text(), "s3");

    lab.import("tiny", RootFs::tiny());
    let dockerfile = "FROM tiny\nCMD /bin/httpd -f -p 8080 -h /www\n";
    lab.command(&words("build - -t example/hello-world")).stdin(dockerfile).run().assert_code(0);
    ok(&lab, "service create --name example1 -p 8080:8080  --replicas 5 example/hello-world");
    assert_eq!(lab.job("example1").healthy, 5);
    ok(&lab, "service scale example1=7");
    assert_eq!(ok(&lab, "service ps -q example1").stdout.lines().count(), 7);
    for server in lab.servers() {
        let url = format!("http://{}:8080", lab.address(&server));
        eventually(TIMEOUT, "every server publishes the port", || lab.curl(&url).text() == "tiny");
    }
}
