//! Tests a rotation of the CA under load, while one manager is switched off.

use super::{
    fixture::{Cluster, MANAGERS, TIMEOUT},
    lost_server::{add_context, laptop, push, start_load},
};
use lab::{command_line::words, eventually};
use wire::identity::Identity;

#[test]
fn a_rotation_fails_no_request_and_a_manager_that_was_off_returns() {
    let (cluster, living) = (&Cluster::up(3), ["s1", "s2"]);
    let (token, old) = (add_context(cluster), cluster.ok("s1", "context ca").stdout);
    cluster.sandbox("kill", "s3");
    cluster.leader(&living);
    eventually(TIMEOUT, "s3 is lost", || cluster.run("s1", "cluster rotate-ca --dry-run").code == 2);
    cluster.add_site("2");
    cluster.wait_for_page("s2", 8090);
    let (before, contexts) = (cluster.instances("s1", "site"), laptop(cluster, "context list -o wide").stdout);

    let load = start_load(cluster, &living);
    let _rotation = cluster.lab.command_on("s2", &words("cluster rotate-ca")).start();
    eventually(TIMEOUT, "the rotation ends", || {
        laptop(cluster, "exec site/1 true").assert_code(0);
        cluster.ok("s2", "context ca").stdout != old && cluster.status("s1").rotation.is_none()
    });
    load.stop().assert_none_lost(2);
    assert_eq!(cluster.instances("s1", "site"), before);
    assert_ne!(laptop(cluster, "context list -o wide").stdout, contexts);
    let new = cluster.ok("s1", "context ca").stdout;
    std::fs::write(cluster.lab.files().join("ca.crt"), &new).unwrap();
    push(cluster, "s2", &token, "rotated");

    cluster.sandbox("start", "s3");
    cluster.leader(&MANAGERS);
    for directory in ["lib/identity", "lib/authority"] {
        let path = cluster.lab.server_dir("s3").join(directory);
        eventually(TIMEOUT, directory, || Identity::load(&path).unwrap().authority.trim() == new.trim());
    }
    cluster.wait_until_tolerates("s3", 1);
}
