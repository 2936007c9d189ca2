//! Tests a server with many networks. When a container starts, the server applies only the network change that the container
//! needs, and repairs the other networks afterwards.

use crate::custom_networks::run_httpd;
use lab::{Lab, eventually};
use std::time::Duration;

/// A timeout that is generous on a loaded machine, but shorter than the resync interval of an idle server.
const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn among_many_networks_one_is_set_up_and_a_damaged_one_is_repaired() {
    let lab = Lab::with_tiny(1);
    let names: Vec<String> = (1..=50).map(|number| format!("n{number}")).collect();
    names.iter().for_each(|name| drop(lab.ok(&["network", "add", name, "--type", "bridge"])));
    for (number, some) in names[..49].chunks(7).enumerate() {
        run_httpd(&lab, &format!("c{number}"), &some.iter().flat_map(|name| ["--network", name]).collect::<Vec<_>>());
    }
    let reached = |container: &str| {
        let address = lab.container(container).leases[0].address.to_string();
        lab.exec_on("s1", &["ping", "-c1", "-W1", &address]).run().code == 0
    };
    let bridges = || lab.exec_on("s1", &["ip", "-br", "link", "show", "type", "bridge"]).run().stdout.lines().count();
    let before = bridges();
    lab.exec_on("s1", &["ip", "link", "delete", "rn1"]).run().assert_code(0);
    run_httpd(&lab, "last", &["--network", "n50"]);
    assert!(reached("last"));
    eventually(TIMEOUT, "the deleted bridge is back", || reached("c0"));
    lab.ok(&["rm", "-f", "last"]);
    eventually(TIMEOUT, "the last network's bridge is gone", || bridges() == before);
}
