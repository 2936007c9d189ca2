//! Upgrades a cluster with StatefulSets and claims from the previous release.

use super::client::{Cluster, conda_tools};
use super::transcript::check;
use lab::release::{PREVIOUS, switch_to};

#[test]
#[ignore = "long: needs a build of the release"]
fn pods_keep_the_data_that_the_previous_release_gave_them() {
    let cluster = Cluster::up(1, conda_tools());
    let lab = &cluster.lab;
    lab.command_on("s1", &["down", "-y"]).run().assert_code(0);
    switch_to(lab, PREVIOUS.binary(), &format!("--name s1 --advertise {}", lab.address("s1")));
    cluster.import("app:1");
    std::fs::write(cluster.home.join("kubeconfig"), lab.ok(&["kubeconfig"]).stdout).unwrap();
    check(&cluster, "applications/earlier.txt");
    switch_to(lab, lab::binary(), "");
    check(&cluster, "applications/earlier-upgraded.txt");
}
