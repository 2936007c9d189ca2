//! Tests of the web console in Chromium. Each prepares a sandbox and runs a script from `scenarios`, which needs no compiling.

use lab::{Lab, TestCommand, binary};
use std::{path::Path, process::Command, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(900);

/// Runs a scenario in an empty network namespace. There the browser reaches only the forwarded console, and sees no containers'
/// interfaces come and go, which would make it abort its requests.
fn run(lab: &Lab, scenario: &str) {
    let mut isolated = Command::new("unshare");
    isolated.args(["--net", "sh", "-c", "ip link set lo up && exec node \"$0\""]);
    run_with(lab, scenario, isolated);
}

/// Runs a scenario by passing its path to `node`.
fn run_with(lab: &Lab, scenario: &str, mut node: Command) {
    let (source, packages) = (Path::new(env!("CARGO_MANIFEST_DIR")), lab::cached("npm", &["browser"]));
    node.arg(source.join(format!("tests/cluster/console/scenarios/{scenario}.mjs")))
        .current_dir(lab.files())
        .env("NODE_PATH", packages.join("node_modules"))
        .env("ROOST", binary())
        .env("SANDBOX", lab.name())
        .env("MANAGER_PID", lab.roost_process("s1", "manager").unwrap().pid.to_string());
    let node = TestCommand::new(node).env("ROOST_SOCKET", &lab.socket("s1").display().to_string());
    eprintln!("{}", node.timeout(TIMEOUT).run().assert_code(0).text());
}

/// Returns a sandbox whose scenario finds these Debian packages unpacked in `packages`.
fn with_packages(servers: u16, packages: &[&str]) -> Lab {
    let (root, lab) = (lab::unpack_debs("host", packages), Lab::with_tiny(servers));
    std::os::unix::fs::symlink(root, lab.files().join("packages")).unwrap();
    lab
}

fn with_apps(servers: u16, apps: &[&str]) -> Lab {
    let lab = Lab::with_tiny(servers);
    for app in apps {
        lab.import_app_image(app);
    }
    lab
}

#[test]
fn a_link_signs_in_once_and_a_job_is_scaled() {
    run(&Lab::with_tiny(3), "sign_in");
}

#[test]
#[ignore = "long: waits for an election"]
fn a_page_stays_live_when_the_leader_is_killed() {
    let lab = Lab::up_with(3, &["--managers", "3"]);
    lab.import("tiny", lab::RootFs::tiny());
    run(&lab, "leader");
}

#[test]
#[ignore = "long: waits for replacements"]
fn a_lost_server_is_shown_and_announced_once() {
    run(&Lab::with_tiny(3), "lost_server");
}

#[test]
#[ignore = "long: waits for a rollback"]
fn a_failed_upgrade_is_explained() {
    run(&Lab::with_tiny(1), "rollback");
}

#[test]
#[ignore = "long: follows 200,000 lines"]
fn logs_keep_their_position_and_are_searched_whole() {
    run(&Lab::with_tiny(1), "logs");
}

#[test]
#[ignore = "long: idles for 90 s"]
fn a_terminal_works_behind_a_proxy() {
    run(&Lab::with_tiny(1), "terminal");
}

#[test]
fn untrusted_text_stays_text_and_other_sites_are_refused() {
    run(&Lab::with_tiny(1), "untrusted");
}

#[test]
#[ignore = "long: checks every page in both themes"]
fn pages_are_accessible() {
    run(&with_apps(3, &["nginx", "haproxy", "postgresql"]), "accessibility");
}

#[test]
#[ignore = "long: tries many situations"]
fn pages_cope_with_everyday_use() {
    run(&Lab::with_tiny(1), "everyday_pages");
}

#[test]
#[ignore = "long: tries many situations"]
fn logs_and_terminals_cope_with_everyday_use() {
    run(&Lab::with_tiny(1), "everyday_streams");
}

#[test]
#[ignore = "long: restarts the manager"]
fn a_page_reconnects_and_keeps_typed_text() {
    run(&Lab::with_tiny(1), "restart");
}

#[test]
#[ignore = "long: previews every action"]
fn previews_change_nothing_and_agree_with_their_commands() {
    run(&with_apps(3, &["nginx", "haproxy", "postgresql"]), "commands");
}

#[test]
#[ignore = "long: builds Nginx from packages"]
fn a_newcomer_needs_only_the_console() {
    run(&with_apps(1, &["nginx"]), "newcomer");
}

#[test]
fn a_viewer_only_reads_their_own_project() {
    run(&Lab::with_tiny(1), "viewer");
}

#[test]
#[ignore = "long: saves screenshots of every page in ROOST_SCREENSHOTS"]
fn tour() {
    run(&with_apps(3, &["nginx", "haproxy", "postgresql"]), "tour");
}

#[test]
#[ignore = "long: downloads certutil"]
fn the_exposed_console_serves_other_machines_but_no_containers() {
    let lab = with_packages(2, &["libnss3-tools"]);
    let mut node = Command::new(binary());
    node.args(["sandbox", "enter", "--name", lab.name(), lab::OUTSIDE, "--", "env", "-C"]).arg(lab.files());
    node.arg(format!("ROOST_SOCKET={}", lab.socket("s1").display())).arg("node");
    run_with(&lab, "exposed", node);
}

#[test]
#[ignore = "long: fails hundreds of sign-ins"]
fn sessions_begin_and_end_and_links_reach_their_pages() {
    run(&Lab::with_tiny(1), "sessions");
}

#[test]
#[ignore = "long: downloads Glewlwyd"]
fn single_sign_on_leads_to_the_requested_page() {
    run(&with_packages(1, &["dbconfig-no-thanks", "glewlwyd"]), "single_sign_on");
}

#[test]
#[ignore = "long: watches a crash loop, and waits for a scheduled run"]
fn failures_stay_on_the_overview() {
    let lab = Lab::up_with(3, &["--managers", "3"]);
    lab.import("tiny", lab::RootFs::tiny());
    run(&lab, "problems");
}

#[test]
#[ignore = "long: waits for a rollback"]
fn forms_lose_no_work_after_a_rollback() {
    run(&Lab::with_tiny(1), "forms");
}

#[test]
#[ignore = "long: waits for a certificate to expire"]
fn the_overview_shows_expiring_certificates_and_broken_databases() {
    run(&with_apps(2, &["nginx", "postgresql"]), "alerts");
}

#[test]
#[ignore = "long: builds an image twice"]
fn a_form_follows_a_real_build() {
    run(&with_apps(1, &["haproxy"]), "build");
}

#[test]
#[ignore = "long: builds an application, and waits for its history"]
fn a_deployer_runs_an_application_from_git_without_a_terminal() {
    run(&with_apps(1, &["nginx"]), "application");
}

#[test]
#[ignore = "long: tries many situations"]
fn variables_and_files_are_edited_without_loss() {
    run(&Lab::with_tiny(1), "editing");
}

#[test]
#[ignore = "long: waits for an alert"]
fn an_administrator_sees_and_manages_all_projects() {
    run(&Lab::with_tiny(1), "administration");
}
