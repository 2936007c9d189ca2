//! Tests sleeping jobs and the counting of requests, behind a real HAProxy and a real Nginx.

use lab::{
    Client, Lab, OUTSIDE, Requests,
    command_line::{ok, words},
    eventually,
};
use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A web server that starts to listen after a moment. `/cgi-bin/size` answers with the length of the request's body.
const SERVER: &str = r#"mkdir -p /www/cgi-bin
    printf '#!/bin/sh\nsize=$(head -c $CONTENT_LENGTH | wc -c); echo "Content-Type: text/plain"; echo; echo $size' > /www/cgi-bin/size
    chmod +x /www/cgi-bin/size; sleep 0.5; exec httpd -f -p 0.0.0.0:80 -h /www"#;
/// The size of a request's body, which exceeds the buffers of both proxies.
const BODY_BYTES: usize = 2_000_000;
const HOST: &str = "web.example";

/// Starts a cluster with the job `web`.
fn cluster(apps: &[&str], flags: &str) -> Lab {
    let lab = Lab::with_tiny(2);
    apps.iter().for_each(|app| lab.import_app_image(app));
    let line = format!("job add tiny 1 --name web --stop-timeout 0 {flags} -- /bin/sh -c");
    lab.ok(&[&words(&line)[..], &[SERVER]].concat());
    lab
}

#[track_caller]
fn wait_until_asleep(lab: &Lab) {
    eventually(TIMEOUT, "the job sleeps", || lab.job("web").instances.is_empty());
}

/// Sends a hundred requests at once to port 80 of `s1`. Every tenth is a POST.
fn assert_first_requests_succeed(lab: &Lab) {
    let to = SocketAddr::from((lab.address("s1"), 80));
    let streams: Vec<_> = lab.netns(OUTSIDE).run(|| (0..100).map(|_| TcpStream::connect(to).unwrap()).collect());
    thread::scope(|scope| {
        for (number, mut stream) in streams.into_iter().enumerate() {
            scope.spawn(move || {
                let (line, body, expected) = match number % 10 {
                    0 => ("POST /cgi-bin/size", "x".repeat(BODY_BYTES), format!("{BODY_BYTES}\n")),
                    _ => ("GET /", String::new(), "tiny\n".to_owned()),
                };
                let request = format!("{line} HTTP/1.0\r\nHost: {HOST}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                stream.set_read_timeout(Some(TIMEOUT)).unwrap();
                stream.set_write_timeout(Some(TIMEOUT)).unwrap();
                stream.write_all(request.as_bytes()).unwrap();
                let mut response = String::new();
                stream.read_to_string(&mut response).unwrap();
                assert!(response.split(' ').nth(1) == Some("200") && response.ends_with(&expected), "{line}: {response}");
            });
        }
    });
}

/// Sends requests one after the other until the job has two instances. It sends at least ten, because earlier requests may
/// already have scaled the job.
fn assert_requests_scale_the_job(lab: &Lab) {
    let to = SocketAddr::from((lab.address("s1"), 80));
    let (report, finished) = std::sync::mpsc::channel();
    let asking = Requests::start_with(&lab.netns(OUTSIDE), move |earlier| {
        report.send(earlier).map_err(|error| error.to_string())?;
        thread::sleep(Duration::from_millis(10));
        Client::get_with_host(to, HOST).map(Some).map_err(|error| error.to_string())
    });
    eventually(TIMEOUT, "the job grows", || lab.job("web").healthy == 2);
    eventually(TIMEOUT, "ten requests have finished", || finished.try_iter().any(|count| count >= 10));
    asking.stop().assert_none_lost(10);
}

/// Returns the `srv_check_state` of each server that the balancer `lb` has. It is 0 for a server without a check.
fn check_states(lab: &Lab) -> Vec<String> {
    let ask = "{ echo 'show servers state' >&3 && cat <&3; } 3<> /dev/tcp/127.0.0.1/8405";
    let out = lab.ok(&["exec", "lb", "--", "bash", "-c", ask]).stdout;
    let mut rows = out.lines().skip(1).map(|line| line.trim_start_matches("# ").split(' '));
    let column = rows.next().and_then(|mut names| names.position(|name| name == "srv_check_state")).unwrap();
    rows.filter_map(|mut row| row.nth(column).map(str::to_owned)).collect()
}

#[test]
#[ignore = "long: repeats the test of a site with HAProxy"]
fn a_hundred_first_requests_through_haproxy_wake_a_job_and_more_scale_it() {
    let lab = &cluster(&["haproxy"], "--health-tcp 80");
    ok(lab, "lb add haproxy s1 -n lb -b job:web:80 -p 80 --check /");
    ok(lab, "autoscale add web --min 1 --max 2 --requests 2 --warmup 1s --zero-after 5s");
    wait_until_asleep(lab);
    // Neither `why` nor HAProxy wakes the job. HAProxy's only servers are holders, and it has no check for them.
    assert!(ok(lab, "why lb").stdout.contains("asleep"));
    eventually(TIMEOUT, "HAProxy checks no server", || {
        let states = check_states(lab);
        !states.is_empty() && states.iter().all(|state| state == "0")
    });
    assert!(lab.job("web").instances.is_empty());
    // The holder listens only inside the balancer.
    let listens = |place: &str| lab.exec_on(place, &["cat", "/proc/net/tcp"]).run().assert_code(0).stdout.contains(":20D6 ");
    assert!(!listens("s1"));
    assert_first_requests_succeed(lab);
    assert_requests_scale_the_job(lab);
}

/// The job has no health check, so it is ready before it listens.
#[test]
fn a_hundred_first_requests_through_a_site_wake_a_job_and_more_scale_it() {
    let lab = &cluster(&["nginx"], "");
    ok(lab, "webserver add s1 -n ws");
    ok(lab, &format!("site add ws {HOST} job:web:80"));
    ok(lab, "autoscale add web --min 1 --max 2 --requests 2 --warmup 1s --zero-after 5s");
    wait_until_asleep(lab);
    assert_first_requests_succeed(lab);
    assert_requests_scale_the_job(lab);
}

#[test]
#[ignore = "long: lets a job go to sleep many times"]
fn no_request_is_lost_while_a_job_goes_to_sleep() {
    let lab = &cluster(&["haproxy", "nginx"], "--health-tcp 80");
    ok(lab, "lb add haproxy s1 -n lb --tcp --port 80 -b job:web:80 -p 80");
    ok(lab, &format!("lb add nginx s2 -n ngx -u {HOST} -b job:web:80 -p 80"));
    ok(lab, "autoscale add web --min 1 --max 1 --zero-after 5s");
    for (round, delay) in [0, 0, 50, 50, 200, 200, 600, 600].into_iter().enumerate() {
        eventually(TIMEOUT, "the job goes to sleep", || lab.json(&["job", "show", "web"])["count"] == 0);
        thread::sleep(Duration::from_millis(delay));
        let to = SocketAddr::from((lab.address(["s1", "s2"][round % 2]), 80));
        assert_eq!(lab.netns(OUTSIDE).run(|| Client::get_with_host(to, HOST)).unwrap(), "tiny\n");
    }
}
