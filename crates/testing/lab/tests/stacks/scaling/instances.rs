//! Tests that a job follows real load through HAProxy.

use api::resource::autoscaler::AutoscalerView;
use lab::{Client, Lab, OUTSIDE, RequestLoop, Requests, RootFs, command_line::ok, eventually};
use std::{fs, net::SocketAddr, thread, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(90);

/// A page that uses CPU for the host `heavy`. For any other host it takes a second, so a stop without draining would cut it off.
const PAGE: &str = "#!/bin/sh\n\
    if [ \"$HTTP_HOST\" = heavy ]; then i=0; while [ $i -lt 1000 ]; do i=$((i+1)); done; sleep 0.5; else sleep 1; fi\n\
    printf 'Content-Type: text/plain\\r\\n\\r\\n%s %s' \"$VERSION\" \"$(hostname)\"\n";

/// The stack, whose instances are killed as soon as they are stopped.
const STACK: &str = "
stack: shop
jobs:
  web:
    image: app
    count: 2
    command: [httpd, -f, -p, 8000, -h, /srv]
    health: {tcp: 8000}
    stop_grace: 0s
    update: {monitor: 0s}
    env: {VERSION: NUMBER}
";

fn apply(lab: &Lab, version: &str) {
    let path = lab.files().join("stack.yaml");
    fs::write(&path, STACK.replace("NUMBER", version)).unwrap();
    lab.command(&["apply", "-f", path.to_str().unwrap(), "-y"]).timeout(TIMEOUT).run().assert_code(0);
}

/// Starts a client that sends one request after the other.
fn client(lab: &Lab, to: SocketAddr, host: &'static str) -> RequestLoop {
    Requests::start_with(&lab.netns(OUTSIDE), move |_| {
        Client::get_with_host(to, host).map(Some).map_err(|error| error.to_string())
    })
}

#[test]
#[ignore = "long: keeps up a load for several rounds of scaling"]
fn load_through_haproxy_takes_a_job_up_and_down_again_without_a_failed_request() {
    let lab = &Lab::up(3);
    lab.import_app_image("haproxy");
    lab.import("app", RootFs::tiny().dir("srv/cgi-bin").program("srv/cgi-bin/index.cgi", PAGE.as_bytes()));
    apply(lab, "1");
    ok(lab, "lb add haproxy s1 -n ha -p 81:80 -b job:web:8000");
    let to = SocketAddr::from((lab.address("s1"), 81));
    eventually(TIMEOUT, "the balancer answers", || lab.netns(OUTSIDE).run(|| Client::get(to).is_ok()));
    // A daemon has four times the CPU weight of its pods. While it copies images, the overloaded instances would answer too slowly.
    eventually(TIMEOUT, "HAProxy's image is on the other servers", || {
        ok(lab, "events").stdout.lines().filter(|line| line.contains("haproxy") && line.contains("copied to")).count() >= 2
    });
    // On a busy machine the instances get little CPU, so the connections must be enough to reach the maximum.
    ok(lab, "autoscale add web --min 2 --max 5 --cpu 10% --connections 3 --warmup 1s --down-after 10s");

    let light: Vec<_> = (0..5).map(|_| client(lab, to, "light")).collect();
    let heavy: Vec<_> = (0..16).map(|_| client(lab, to, "heavy")).collect();
    eventually(TIMEOUT, "five instances are healthy", || lab.job("web").running == 5);
    eventually(TIMEOUT, "both metrics are measured", || {
        let view: AutoscalerView = lab.get(&["autoscale", "show", "web"]);
        view.status.load.iter().filter(|load| load.current > 0).count() == 2
    });
    apply(lab, "2");
    assert_eq!(lab.job("web").spec.count, 5);
    thread::sleep(Duration::from_secs(2));
    let heavy: Vec<Requests> = heavy.into_iter().map(RequestLoop::stop).collect();

    eventually(TIMEOUT, "two instances are left", || {
        let job = lab.job("web");
        (job.spec.count, job.instances.len()) == (2, 2)
    });
    let events = ok(lab, "events").stdout;
    events.lines().filter(|line| line.contains("the load") || line.contains("highest load")).for_each(|line| println!("{line}"));
    assert!(events.contains("to 5: the load per instance is") && events.contains("to 2: the highest load"), "{events}");
    let light: Vec<Requests> = light.into_iter().map(RequestLoop::stop).collect();
    heavy.iter().chain(&light).for_each(|requests| requests.assert_none_lost(2));
    let upgraded = heavy.iter().flat_map(|requests| &requests.bodies).filter(|body| body.starts_with("2 "));
    assert_eq!(upgraded.collect::<std::collections::BTreeSet<_>>().len(), 5, "every instance got requests");
}
