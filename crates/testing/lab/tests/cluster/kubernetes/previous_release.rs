//! Upgrades a cluster with StatefulSets and claims from release 972971a0, which ignored PersistentVolumes and storage classes.

use super::client::{Cluster, conda_tools};
use super::transcript::check;
use lab::release::{LAST_OF_0_1, switch_to};

#[test]
#[ignore = "long: needs a build of the release"]
fn pods_keep_the_data_that_release_0_1_gave_them() {
    let cluster = Cluster::up(1, conda_tools());
    let lab = &cluster.lab;
    lab.command_on("s1", &["down", "-y"]).run().assert_code(0);
    switch_to(lab, LAST_OF_0_1.binary(), &format!("--name s1 --advertise {}", lab.address("s1")));
    cluster.import("app:1");
    std::fs::write(cluster.home.join("kubeconfig"), lab.ok(&["kubeconfig"]).stdout).unwrap();
    check(&cluster, "applications/earlier.txt");
    switch_to(lab, lab::binary(), "");
    check(&cluster, "applications/earlier-upgraded.txt");
}
