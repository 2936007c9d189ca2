//! Takes three applications with Nginx, Python, PostgreSQL and Redis through ten edits each. `edits.sh` has the steps.

use lab::{Lab, TestCommand, binary, command_line::words};
use std::{process::Command, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(600);
const PACKAGES: &str = "nginx-light,postgresql,redis-server,python3-psycopg2,python3-redis";

fn run(servers: u16) {
    let lab = Lab::up(servers);
    let bootstrap = format!("image bootstrap debian bookworm --name programs --include {PACKAGES}");
    lab.command(&words(&bootstrap)).timeout(TIMEOUT).run().assert_code(0);
    for application in ["ledger", "queue", "shop"] {
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stacks/compose_edits/edits.sh"));
        command.arg(application).arg(lab.address("s1").to_string()).current_dir(lab.files());
        command.env("ROOST", binary()).env("SANDBOX", lab.name());
        let socket = lab.socket("s1").display().to_string();
        TestCommand::new(command).env("ROOST_SOCKET", &socket).timeout(TIMEOUT).run().assert_code(0);
    }
}

#[test]
#[ignore = "long: installs four programs and deploys 33 times"]
fn edits_lose_no_request_and_no_row_on_one_server() {
    run(1);
}

#[test]
#[ignore = "long: installs four programs and deploys 33 times"]
fn edits_lose_no_request_and_no_row_on_three_servers() {
    run(3);
}
