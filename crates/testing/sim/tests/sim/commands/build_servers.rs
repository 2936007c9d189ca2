//! Tests of servers that are reserved for builds.

use super::harness::{Lab, ok, with_tiny};
use std::fs;

/// Builds an image, and returns how many builds each server has run so far.
fn build(lab: &Lab, flags: &str) -> [usize; 2] {
    let folder = lab.files().join("site");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), "FROM tiny\n").unwrap();
    ok(lab, &format!("build {} -t site {flags}", folder.display()));
    ["s1", "s2"].map(|server| lab.server(server).fakes.builder.faults.count("build"))
}

#[test]
fn a_label_reserves_a_server_for_builds() {
    with_tiny(2, |lab| {
        ok(lab, "server set s2 roost.builds=true");
        assert_eq!(build(lab, ""), [0, 1]);
        assert_eq!(build(lab, "--server s1"), [1, 1]);

        ok(lab, "addjob tiny 4 --name web -s spread");
        assert_eq!([lab.pods("s1").len(), lab.pods("s2").len()], [4, 0]);
        ok(lab, "addjob tiny 1 --name cache --on s2");
        assert_eq!(lab.pods("s2").len(), 1);

        ok(lab, "server cordon s1");
        let refused = lab.fails(&["addjob", "tiny", "1", "--name", "other"], 6);
        assert!(refused.stderr.contains("reserved for builds"), "{}", refused.stderr);

        ok(lab, "server cordon s2");
        assert_eq!(build(lab, ""), [2, 1]);
    });
}
