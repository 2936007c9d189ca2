//! Tests fleets with real providers: `sandbox`, `spare`, and the example for Hetzner Cloud.

mod hetzner;
mod spare;

use api::resource::fleet::{FleetStatus, Phase};
use lab::{Client, Lab, OUTSIDE, Requests, command_line::ok, eventually};
use std::{
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(120);

fn status(lab: &Lab) -> FleetStatus {
    lab.get(&["fleet", "show", "burst"])
}

/// Waits until the fleet has exactly this many machines, all of them in one phase.
#[track_caller]
fn wait_for(lab: &Lab, count: usize, phase: Phase) {
    eventually(TIMEOUT, &format!("the fleet has {count} machines that are {}", phase.as_str()), || {
        let servers = status(lab).servers;
        servers.len() == count && servers.iter().all(|server| server.phase == phase)
    });
}

/// Returns the number of servers that the sandbox has, whether they have joined or not.
fn machines(lab: &Lab) -> usize {
    let all = lab.json(&["sandbox", "list"]);
    let own = all.as_array().unwrap().iter().find(|sandbox| sandbox["name"] == lab.name()).unwrap();
    own["servers"].as_array().unwrap().len()
}

#[test]
#[ignore = "long: keeps up a load while six servers run"]
fn a_sandbox_grows_from_three_to_six_servers_under_load_and_shrinks_again() {
    let lab = Lab::with_tiny(3);
    // Each instance reserves more than half of a server.
    let cpu = lab.server_views()[0].spec.facts.cpu.0 * 6 / 10;
    let job = format!("job add tiny 3 --name web --cpus {cpu}m -p 8080:80 --health-http 80/ --stop-timeout 0");
    ok(&lab, &format!("{job} -- httpd -f -p 80 -h /www"));
    ok(&lab, "fleet add burst --provider sandbox --max 3 --up-after 1s --down-after 2s");
    ok(&lab, "autoscale add web --min 3 --max 6 --connections 5 --warmup 1s --down-after 3s");
    let outside = lab.netns(OUTSIDE);
    let targets: Vec<SocketAddr> = lab.servers().iter().map(|server| (lab.address(server), 8080).into()).collect();
    for target in &targets {
        eventually(TIMEOUT, "the port is open", || outside.run(|| Client::get(*target)).is_ok());
    }
    let requests = Requests::start(&outside, targets.clone());

    // A burst could overflow the short listen queue of BusyBox's httpd, which drops the connections of `requests` too.
    let connect = |n: usize| {
        std::thread::sleep(std::time::Duration::from_millis(20));
        TcpStream::connect(targets[n % targets.len()]).unwrap()
    };
    let load: Vec<TcpStream> = outside.run(|| (0..60).map(connect).collect());
    eventually(TIMEOUT, "six instances are healthy", || lab.job("web").healthy == 6);
    wait_for(&lab, 3, Phase::Running);
    assert_eq!((lab.server_views().len(), machines(&lab)), (6, 6));
    let added = status(&lab).servers;
    assert!(added.iter().all(|server| server.needed && lab.instances_on("web", server.name.as_str()).len() == 1), "{added:?}");

    drop(load);
    wait_for(&lab, 0, Phase::Running);
    assert_eq!((lab.server_views().len(), machines(&lab), lab.job("web").healthy), (3, 3, 3));
    assert!(added.iter().all(|server| !lab.server_dir(server.name.as_str()).exists()));

    // A new server has the number of a deleted one, and its instance then moves away under the same requests.
    ok(&lab, "server drain s3");
    let newest = lab.server_views().into_iter().find(|server| server.spec.labels.contains_key("roost-fleet")).unwrap();
    assert_eq!((newest.spec.number, newest.instances), (4, 1));
    ok(&lab, "server undrain s3");
    ok(&lab, "fleet delete burst");
    assert_eq!((machines(&lab), lab.instances_on("web", "s3").len()), (3, 1));
    requests.stop().assert_none_lost(200);
}
