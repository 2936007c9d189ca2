//! Tests that no request fails or stalls while jobs are upgraded, rolled back and scaled down under load.

use crate::{TIMEOUT, cluster, ok};
use lab::{Client, Lab, OUTSIDE, Requests, RootFs, eventually};
use std::{net::SocketAddr, sync::mpsc, time::Duration};

const HOST: &str = "shop.example";
/// The number of concurrent clients for each port.
const CLIENTS: usize = 4;
/// The load balancers' connect timeout. A request that was sent to a removed instance takes at least this long.
const STALL: Duration = Duration::from_secs(2);

/// Adds the job `web`, whose three instances each take `seconds` to answer a request. Stopping an instance kills it at once, so
/// any request in flight would fail.
fn add_job(lab: &Lab, seconds: &str, options: &str) {
    let page = format!("#!/bin/sh\nsleep {seconds}\nprintf 'Content-Type: text/plain\\r\\n\\r\\n%s' \"$VERSION\"\n");
    lab.import("app", RootFs::tiny().dir("srv/cgi-bin").program("srv/cgi-bin/index.cgi", page.as_bytes()));
    ok(
        lab,
        &format!(
            "job add app 3 --name web -e VERSION=1 --stop-timeout 0 --health-tcp 8000 {options} -- httpd -f -p 8000 -h /srv"
        ),
    );
}

/// What clients have seen.
struct Load {
    /// The versions that responded.
    versions: Vec<String>,
    /// The port and duration of each request.
    times: Vec<(u16, Duration)>,
}

/// Runs the commands while clients send requests to these ports of s1. Asserts that no request fails.
fn send_requests_during(lab: &Lab, ports: &[u16], commands: &[&str]) -> Load {
    let (sender, receiver) = mpsc::channel();
    let start = |port: u16| {
        let (to, sender) = (SocketAddr::from((lab.address("s1"), port)), sender.clone());
        eventually(TIMEOUT, "the frontend answers", || lab.netns(OUTSIDE).run(|| Client::get_with_host(to, HOST).is_ok()));
        Requests::start_with(&lab.netns(OUTSIDE), move |_| {
            let begun = base::env::instant();
            let page = Client::get_with_host(to, HOST).map_err(|error| format!("{to}: {error}"))?;
            sender.send((port, begun.elapsed())).unwrap();
            Ok(Some(page))
        })
    };
    let clients: Vec<_> = ports.iter().flat_map(|port| [*port; CLIENTS]).map(start).collect();
    for command in commands {
        ok(lab, command);
        wait_until_drained(lab);
    }
    let results: Vec<Requests> = clients.into_iter().map(lab::RequestLoop::stop).collect();
    results.iter().for_each(|requests| requests.assert_none_lost(2));
    let versions: std::collections::BTreeSet<String> = results.into_iter().flat_map(|requests| requests.bodies).collect();
    Load { versions: versions.into_iter().collect(), times: receiver.try_iter().collect() }
}

/// Like [`send_requests_during`], and also asserts that no request takes more than ten times its port's median. Returns the
/// versions that responded.
fn run_under_load(lab: &Lab, ports: &[u16], commands: &[&str]) -> Vec<String> {
    let Load { versions, times } = send_requests_during(lab, ports, commands);
    for port in ports {
        let mut own: Vec<Duration> = times.iter().filter(|(at, _)| at == port).map(|(_, time)| *time).collect();
        own.sort();
        let (median, slowest) = (own[own.len() / 2], own[own.len() - 1]);
        let figures = format!("port {port}: {} requests, median {median:?}, slowest {slowest:?}", own.len());
        println!("{figures}");
        assert!(slowest <= median * 10 && slowest < median + STALL, "{figures}");
    }
    versions
}

fn wait_until_drained(lab: &Lab) {
    eventually(TIMEOUT, "the old instances are gone", || {
        let job = lab.job("web");
        job.instances.len() == job.spec.count as usize
    });
}

/// Asserts that Nginx logged no upstream error. Nginx retries a failed GET on another backend, so only its log shows that it
/// still used a stopped instance.
fn assert_no_upstream_error(lab: &Lab, container: &str) {
    let log = ok(lab, &format!("logs {container}"));
    let errors: Vec<&str> = log.stdout.lines().chain(log.stderr.lines()).filter(|line| line.contains("upstream")).collect();
    assert_eq!(errors, Vec::<&str>::new());
}

fn add_site(lab: &Lab, backend: &str) {
    ok(lab, "webserver add s1 -n ws --no-log");
    ok(lab, &format!("site add ws {HOST} {backend}"));
}

#[test]
fn an_upgrade_behind_a_site_fails_no_request() {
    let lab = &cluster(2, &["nginx"]);
    add_job(lab, "0.15", "");
    add_site(lab, "job:web:8000");
    assert_eq!(send_requests_during(lab, &[80], &["job upgrade web -e VERSION=2 --monitor 0"]).versions, ["1", "2"]);
    assert_no_upstream_error(lab, "ws");
}

#[test]
#[ignore = "long: builds an image of Nginx without Lua, and upgrades under load"]
fn a_web_server_without_lua_follows_an_upgrade() {
    let lab = &cluster(1, &["nginx"]);
    let (folder, images) = (crate::file(lab, "plain"), ok(lab, "images -q").stdout);
    let nginx = images.lines().find(|image| image.starts_with("app/nginx:")).unwrap();
    let dockerfile = format!("FROM {nginx}\nRUN rm /usr/lib/nginx/modules/ngx_http_lua_module.so\n");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(format!("{folder}/Dockerfile"), dockerfile).unwrap();
    ok(lab, &format!("build {folder} -t plain"));
    add_job(lab, "0.15", "");
    ok(lab, "webserver add s1 -n ws --no-log --image plain");
    ok(lab, &format!("site add ws {HOST} job:web:8000"));
    assert_eq!(ok(lab, "exec ws cat /dev/shm/routes.sites").text(), "include plain.conf;");
    assert_eq!(send_requests_during(lab, &[80], &["job upgrade web -e VERSION=2 --monitor 0"]).versions, ["1", "2"]);
    assert_no_upstream_error(lab, "ws");
}

#[test]
#[ignore = "long: builds Nginx from packages, and upgrades under load"]
fn a_job_with_volumes_is_upgraded_under_load_behind_a_site() {
    let lab = &cluster(3, &["nginx"]);
    add_job(lab, "0.15", "-v data:/data");
    add_site(lab, "job:web:8000");
    assert_eq!(run_under_load(lab, &[80], &["job upgrade web -e VERSION=2 --monitor 0"]), ["1", "2"]);
    assert_no_upstream_error(lab, "ws");
}

#[test]
#[ignore = "long: four changes behind four frontends"]
fn every_frontend_removes_an_instance_before_it_stops() {
    let lab = &cluster(3, &["nginx", "haproxy"]);
    add_job(lab, "0.3", "-v /data -p 84:8000");
    for line in [
        "service add web shop 8000",
        "lb add haproxy s1 -n ha -p 81:80 -b service:shop",
        &format!("lb add nginx s1 -n ng -u {HOST} -p 82:80 -b web.app:8000"),
        "lb add l4 s1 -n kernel --port 83 -b job:web:8000",
    ] {
        ok(lab, line);
    }
    let commands = [
        "job upgrade web -e VERSION=2 --monitor 0",
        "job rollback web",
        "job scale web 2",
        "job upgrade web -e VERSION=3 --monitor 0",
    ];
    assert_eq!(run_under_load(lab, &[81, 82, 83, 84], &commands), ["1", "2", "3"]);
    assert_no_upstream_error(lab, "ng");
}

#[test]
#[ignore = "long: each request takes three seconds"]
fn slow_requests_finish_in_the_host_network() {
    let lab = &cluster(3, &["nginx"]);
    add_job(lab, "3", "--network host --init");
    add_site(lab, "job:web:8000");
    assert_eq!(run_under_load(lab, &[80], &["job upgrade web -e VERSION=2 --monitor 0"]), ["1", "2"]);
    assert_no_upstream_error(lab, "ws");
}

#[test]
#[ignore = "long: waits for the timeout of a balancer that hangs"]
fn a_slow_balancer_is_waited_for_and_one_that_hangs_blocks_no_rollout() {
    let lab = &cluster(3, &["nginx"]);
    add_job(lab, "0.15", "--drain-timeout 1m");
    add_site(lab, "job:web:8000");
    assert_eq!(run_under_load(lab, &[80], &["server drain s2", "server undrain s2"]), ["1"]);
    // The control script blocks when it writes the next table to this pipe, so the workers keep using the old backends.
    ok(lab, "exec ws mkfifo /dev/shm/routes.table.next");
    let begun = base::env::instant();
    ok(lab, "job scale web 2");
    wait_until_drained(lab);
    let took = begun.elapsed();
    ok(lab, "exec ws rm /dev/shm/routes.table.next");
    assert!((Duration::from_secs(6)..Duration::from_secs(25)).contains(&took), "{took:?}");
}
