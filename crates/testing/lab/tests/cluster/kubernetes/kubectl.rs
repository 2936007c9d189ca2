//! Everyday commands with kubectl 1.20 and 1.34.

use super::client::{Cluster, conda_tools, debian_tools};
use super::transcript::check;
use lab::Window;
use lab::command_line::words;
use std::path::PathBuf;

#[test]
fn the_manifests_and_commands_of_an_old_tutorial_work() {
    let cluster = Cluster::up(1, debian_tools());
    cluster.import("hello-world:latest");
    check(&cluster, "tutorial/commands.txt");
}

fn objects(tools: PathBuf) {
    check(&Cluster::up(1, tools), "kubectl/objects.txt");
}

fn workloads(tools: PathBuf) {
    check(&Cluster::up(2, tools), "kubectl/workloads.txt");
}

fn streams(tools: PathBuf) {
    check(&Cluster::up(2, tools), "kubectl/streams.txt");
}

fn nodes(tools: PathBuf) {
    let cluster = Cluster::up(2, tools);
    cluster.lab.ok(&words("job add app:1 1 --name native"));
    check(&cluster, "kubectl/nodes.txt");
}

fn terminal(tools: PathBuf) {
    let cluster = Cluster::up(1, tools);
    cluster.start_pod();
    let mut terminal = cluster.command(&words("kubectl exec -it solo -- sh")).on_terminal(Window { columns: 91, rows: 27 });
    terminal.wait_for("# ");
    terminal.send_keys("sh -c 'while sleep 0.1; do stty size; done'\r");
    terminal.wait_for("27 91");
    terminal.resize(Window { columns: 120, rows: 40 });
    terminal.wait_for("40 120");
    terminal.send_keys("\x03");
    terminal.wait_for("^C");
    terminal.send_keys("exit 7\r");
    terminal.wait(7);
}

/// Makes each function a module with one test for each version of kubectl.
macro_rules! with_both_versions {
    ($($subject:ident),*) => {$(
        mod $subject {
            #[test]
            #[ignore = "long: runs kubectl many times"]
            fn with_kubectl_1_20() {
                super::$subject(super::debian_tools());
            }

            #[test]
            #[ignore = "long: needs kubectl from conda-forge"]
            fn with_kubectl_1_34() {
                super::$subject(super::conda_tools());
            }
        }
    )*};
}

with_both_versions!(objects, workloads, streams, nodes, terminal);
