//! Runs `bench/scale.sh` at a toy size. The script fails if a step does not finish, or if a healthy server is declared lost.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::{path::Path, process::Command};

#[test]
fn hollow_servers_run_jobs_through_a_paused_manager_and_the_loss_of_servers() {
    let hollow = Path::new(env!("CARGO_BIN_EXE_roost-hollow"));
    let roost = std::env::var_os("ROOST_BIN").map_or_else(|| hollow.with_file_name("roost"), Into::into);
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../bench/scale.sh"));
    script.arg("large").env("ROOST", roost).env("HOLLOW", hollow);
    script.envs([
        ("LARGE", "60"),
        ("PER_SERVER", "10"),
        ("JOBS", "2"),
        ("LOSE", "2"),
        ("PAUSE", "2"),
        ("RESTART", "1"),
        ("IDLE", "0"),
        ("TIMEOUT", "60"),
    ]);
    let output = script.output().unwrap();
    let (figures, progress) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{figures}{progress}");
    for expected in [
        "60 instances on 6 servers",
        "paused for 2 s: 0 servers",
        " 0 instances stopped",
        "2 servers lost at once",
        "0 other servers",
    ] {
        assert!(figures.contains(expected), "{figures}");
    }
}
