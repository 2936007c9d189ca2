//! Checks `roost compose` against recordings of docker-compose. `make conformance` runs all the scripts, and on Docker as well.

use lab::{Lab, in_parallel};
use std::time::Duration;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.ci/compose/behaviour");
/// Longer than a script's own timeout, so that the script reports what it was waiting for.
const TIMEOUT: Duration = Duration::from_secs(400);
/// The number of scripts that run at once, as in `make conformance`.
const JOBS: usize = 3;

/// The results of these scripts do not depend on the machine's speed.
const SCRIPTS: [&str; 10] = [
    "addresses/address-after-upgrade",
    "addresses/docker-resolver",
    "directories/down-keeps-directory",
    "directories/existing-files",
    "lifecycle/files-survive",
    "lifecycle/unchanged",
    "removal/down-one-service",
    "removal/similar-projects",
    "run/current-files",
    "volumes/empty-driver-options",
];

#[test]
fn compose_projects_behave_as_on_docker() {
    let lab = Lab::up(1);
    let (roost, image) = (lab::binary(), lab.files().join("bb.tar"));
    let (roost, image) = (roost.to_str().unwrap(), image.to_str().unwrap());
    let (make_image, check) = (format!("{DIRECTORY}/make-image"), format!("{DIRECTORY}/check"));
    lab.exec_on("s1", &[make_image.as_str(), image]).run().assert_code(0);
    lab.ok(&["image", "import", image, "--name", "bb"]);
    in_parallel(0..JOBS, |job| {
        for script in SCRIPTS.into_iter().skip(job).step_by(JOBS) {
            lab.exec_on("s1", &[check.as_str(), "roost", script]).env("ROOST", roost).timeout(TIMEOUT).run().assert_code(0);
        }
    });
}
