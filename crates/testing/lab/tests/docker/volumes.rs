//! Tests named volumes as Docker's documentation uses them.

use crate::{shell, with_images};

#[test]
fn volumes_are_listed_and_deleted_only_when_unused() {
    let lab = with_images(&[]);
    let ok = |line: &str| shell(&lab, line).run().assert_code(0).stdout.trim().to_owned();
    assert_eq!(ok("docker volume create data"), "data");
    ok("docker run -d --name one -v data:/data stand-in && docker exec one sh -c 'echo kept > /data/f'");
    assert!(ok("docker volume ls").contains("one"));
    let refused = shell(&lab, "docker volume rm data").run().assert_code(4).stderr;
    assert!(refused.contains("volume data is used by one"), "{refused}");
    ok("docker rm -f one");
    assert_eq!(ok("docker run --rm -v data:/data stand-in cat /data/f"), "kept");
    assert_eq!(ok("docker volume ls -q"), "data");
    ok("docker volume rm data");
    assert_eq!(ok("docker volume ls -q"), "");
    shell(&lab, "docker volume rm data").run().assert_code(3);
}
