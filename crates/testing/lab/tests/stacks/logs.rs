//! Tests the logs of real programs whose instances have been replaced.

use lab::{
    Lab,
    command_line::{ok, words},
    eventually,
};
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_line_of_the_first_version_is_found_after_five_upgrades() {
    let lab = &Lab::with_tiny(2);
    let deploy = |flags: &str, version: u32| {
        let script = format!("echo this is version-{version}; exec sleep 600");
        lab.ok(&[&words(flags)[..], &["--", "/bin/sh", "-c", &script]].concat());
        eventually(TIMEOUT, "the program has started", || ok(lab, "logs web").stdout.contains(&format!("version-{version}")));
    };
    deploy("job add tiny 1 --name web --stop-timeout 0", 1);
    let first = lab.container("web/1").server.unwrap();
    ok(lab, &format!("drain {first}"));
    (2..=6).for_each(|version| deploy("job upgrade web --monitor 0s", version));
    assert!(lab.instances_on("web", first.as_str()).is_empty());
    assert_eq!(ok(lab, "logs web --since 1h --grep version-1 --tail 1").stdout, "this is version-1\n");
    assert_eq!(ok(lab, &format!("logs {first}:web")).stdout, "this is version-1\n");
    ok(lab, "job delete web");
    assert_eq!(ok(lab, "logs web --tail 2").stdout, "this is version-5\nthis is version-6\n");
}
