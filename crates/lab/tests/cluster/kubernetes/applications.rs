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
