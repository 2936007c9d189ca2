//! Applications whose services call each other, with BusyBox in place of their programs.

use super::client::{Cluster, conda_tools, debian_tools};
use super::transcript::check;
use lab::command_line::ok;

#[test]
fn a_stateful_set_keeps_its_names_and_data_when_its_pods_are_deleted() {
    check(&Cluster::up(2, debian_tools()), "applications/store.txt");
}

#[test]
fn the_containers_of_a_pod_end_and_restart_one_at_a_time() {
    check(&Cluster::up(1, debian_tools()), "applications/sidecars.txt");
}

#[test]
#[ignore = "long: three servers, and kubectl from conda-forge"]
fn a_guestbook_reads_from_a_replica_and_follows_its_config_map() {
    check(&Cluster::up(3, conda_tools()), "applications/guestbook.txt");
}

#[test]
#[ignore = "long: three servers, and kubectl from conda-forge"]
fn a_blog_in_a_namespace_logs_in_to_its_database() {
    let cluster = Cluster::up(3, conda_tools());
    ok(&cluster.lab, "image share app:1");
    check(&cluster, "applications/blog.txt");
}

#[test]
#[ignore = "long: builds Nginx from packages"]
fn a_shop_is_served_through_an_ingress() {
    let cluster = Cluster::up(3, conda_tools());
    cluster.lab.import_app_image("nginx");
    ok(&cluster.lab, "webserver add s1");
    check(&cluster, "applications/shop.txt");
}

#[test]
#[ignore = "long: three servers, and kubectl from conda-forge"]
fn agents_on_all_servers_register_with_a_collector() {
    check(&Cluster::up(3, conda_tools()), "applications/monitoring.txt");
}

#[test]
#[ignore = "long: waits for a CronJob"]
fn jobs_fill_a_store_and_a_cron_job_reports_on_it() {
    check(&Cluster::up(3, conda_tools()), "applications/pipeline.txt");
}

#[test]
#[ignore = "long: waits for restarts, and needs kubectl from conda-forge"]
fn pods_run_without_root_and_restart_with_the_files_of_their_image() {
    check(&Cluster::up(2, conda_tools()), "applications/restarts.txt");
}

#[test]
fn claims_mount_the_directories_of_persistent_volumes_and_shares() {
    let cluster = Cluster::up(2, debian_tools());
    let prepare = "mkdir -p /run/disks/local && echo prepared >/run/disks/local/list";
    cluster.lab.exec_on("s2", &["sh", "-c", prepare]).run().assert_code(0);
    check(&cluster, "applications/disks.txt");
    let kept = cluster.lab.exec_on("s2", &["cat", "/run/disks/local/list"]).run().assert_code(0);
    assert_eq!(kept.stdout, "prepared\nlater\n");
    lab::eventually(std::time::Duration::from_secs(30), "the directories are unmounted", || {
        ["s1", "s2"].iter().all(|server| !cluster.lab.exec_on(server, &["cat", "/proc/mounts"]).run().stdout.contains("external"))
    });
}

#[test]
fn services_follow_labels_and_endpoints_and_cross_namespaces_once_isolation_is_off() {
    let cluster = Cluster::up(2, debian_tools());
    ok(&cluster.lab, "image share app:1");
    check(&cluster, "applications/services.txt");
    ok(&cluster.lab, "project isolation off");
    check(&cluster, "applications/services-open.txt");
    ok(&cluster.lab, "project isolation on");
    check(&cluster, "applications/services-closed.txt");
}

#[test]
#[ignore = "long: needs kubectl from conda-forge"]
fn kubectl_debug_enters_pods_and_nodes() {
    check(&Cluster::up(2, conda_tools()), "applications/debug.txt");
}

#[test]
#[ignore = "long: runs a GlusterFS pool"]
fn a_claim_in_a_pool_is_written_from_several_servers() {
    let cluster = Cluster::up(3, debian_tools());
    ok(&cluster.lab, "image share app:1");
    let parts = ["s1", "s2", "s3"].map(|server| format!("{server}:{}/part-{server}", cluster.lab.files().display()));
    let line = format!("pool add media gluster {}", parts.join(" "));
    let pool = lab::command_line::words(&line);
    cluster.lab.command(&pool).timeout(std::time::Duration::from_secs(180)).run().assert_code(0);
    check(&cluster, "applications/pool.txt");
}
