//! Helm, k9s and the Python client.

use super::client::{Cluster, all_conda_tools, conda_tools};
use super::transcript::check;
use lab::command_line::words;
use lab::{Terminal, Window};
use std::time::Duration;

const WINDOW: Window = Window { columns: 180, rows: 40 };
const DRAW_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn helm_manages_the_chart_that_it_creates() {
    let cluster = Cluster::up(1, conda_tools());
    // The chart's test runs this image.
    cluster.import("busybox:latest");
    check(&cluster, "helm/created.txt");
}

#[test]
#[ignore = "long: installs, upgrades and rolls back a chart"]
fn helm_manages_a_chart_with_hooks_and_a_stateful_set() {
    let cluster = Cluster::up(2, conda_tools());
    cluster.lab.ok(&words("image share app:1"));
    cluster.lab.ok(&words("image share app:2"));
    check(&cluster, "helm/hooks.txt");
}

/// Waits until a row of the screen has all the texts. k9s sends only the cells that change, so the raw output may lack them.
#[track_caller]
fn wait_for_row(terminal: &Terminal, texts: &[&str]) {
    let began = base::env::instant();
    loop {
        let mut parser = vt100::Parser::new(WINDOW.rows, WINDOW.columns, 0);
        parser.process(terminal.screen().as_bytes());
        if parser.screen().rows(0, WINDOW.columns).any(|row| texts.iter().all(|text| row.contains(text))) {
            return;
        }
        assert!(began.elapsed() < DRAW_TIMEOUT, "no row has {texts:?}\n{}", parser.screen().contents());
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
#[ignore = "long: needs k9s from conda-forge"]
fn k9s_shows_pods_logs_and_a_shell() {
    let cluster = Cluster::up(1, all_conda_tools());
    cluster.start_pod();
    let mut k9s = cluster.command(&words("env K9S_CONFIG_DIR=k9s k9s --splashless -n default -c pods")).on_terminal(WINDOW);
    let pod = ["solo", "1/1", "Running"];
    wait_for_row(&k9s, &pod);
    k9s.send_keys("l");
    wait_for_row(&k9s, &["app:1 serves on solo"]);
    k9s.send_keys("\x1b");
    wait_for_row(&k9s, &pod);
    k9s.send_keys("s");
    wait_for_row(&k9s, &[" # "]);
    k9s.send_keys("echo inside-$(hostname)\r");
    wait_for_row(&k9s, &["inside-solo"]);
    k9s.send_keys("exit\r");
    wait_for_row(&k9s, &pod);
}

#[test]
#[ignore = "long: needs the Python client from conda-forge"]
fn the_python_client_lists_watches_and_executes() {
    Cluster::up(1, all_conda_tools()).ok("python python_client.py");
}
